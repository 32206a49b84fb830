"""Completion: scripts for shells that call ``kubectl-carp`` itself, and ``kubectl_complete-carp``, which kubectl asks for its plugin.

kubectl's protocol: the words behind ``carp``, the last one unfinished, come as arguments; candidates go out, one on a line, with a
description behind a tab; the last line says what else the shell may offer, as a number of cobra's.
"""

__all__ = ["COMPLETE_COMMAND", "COMPLETE_VARIABLE", "command", "complete"]

import sys
from collections.abc import Sequence

import click
from click.shell_completion import CompletionItem, ShellComplete, get_completion_class

from .session import DONE

COMPLETE_VARIABLE = "_KUBECTL_CARP_COMPLETE"
COMPLETE_COMMAND = "__complete"
"""What ``kubectl_complete-carp`` calls if the plugin is a single file."""
_EXECUTABLE, _KUBECTL = "kubectl-carp", "kubectl"
_NO_FILES, _DEFAULT = 4, 0
"""cobra's ShellCompDirectiveNoFileComp, and ShellCompDirectiveDefault: the shell offers files."""

_HELP = f"""Prints a script that completes commands, options, and names of groups and nodes of `{_EXECUTABLE}`.

For `kubectl carp`, kubectl's own completion has to be installed, and a program `kubectl_complete-carp` has to be in the PATH. pip
installs it. For the single file, write it with `kubectl carp completion kubectl`.

\b
examples:
  source <(kubectl carp completion bash)
  kubectl carp completion zsh > "${{fpath[1]}}/_kubectl-carp"
  kubectl carp completion fish > ~/.config/fish/completions/kubectl-carp.fish
  kubectl carp completion kubectl > /usr/local/bin/kubectl_complete-carp && chmod +x /usr/local/bin/kubectl_complete-carp
"""


@click.command("completion", help=_HELP, short_help="print a completion script for a shell")
@click.argument("shell", type=click.Choice(["bash", "zsh", "fish", _KUBECTL]))
def command(shell: str) -> int:
    """The command."""
    if shell == _KUBECTL:
        click.echo(f'#!/bin/sh\nexec {_EXECUTABLE} {COMPLETE_COMMAND} "$@"')
        return DONE
    kind = get_completion_class(shell)
    assert kind is not None
    program = click.get_current_context().find_root().command
    click.echo(kind(program, {}, _EXECUTABLE, COMPLETE_VARIABLE).source())
    return DONE


def complete(program: click.Command, typed: Sequence[str]) -> int:
    """``kubectl_complete-carp``. Whatever goes wrong, nothing is offered and nothing is said: the reader is typing."""
    *words, unfinished = typed or [""]
    try:
        items = ShellComplete(program, {}, _EXECUTABLE, COMPLETE_VARIABLE).get_completions(
            words, unfinished
        )
    except Exception:  # noqa: BLE001
        return 1
    files = any(item.type in {"file", "dir"} for item in items)
    lines = [_line(item) for item in items if item.type == "plain"]
    sys.stdout.write(
        "".join(f"{line}\n" for line in [*lines, f":{_DEFAULT if files else _NO_FILES}"])
    )
    return 0


def _line(item: CompletionItem) -> str:
    return f"{item.value}\t{item.help}" if item.help else str(item.value)
