"""``kubectl carp completion``, and the completion protocol of kubectl plugins.

A shell can complete ``kubectl-carp`` directly, with a script that click generates. To complete
``kubectl carp``, kubectl runs the program ``kubectl_complete-carp``. It passes the words after
``carp`` as arguments, and the last one may be incomplete. The program prints one candidate on each
line, with a description after a tab. The last line is a directive for cobra, kubectl's CLI library,
which says whether the shell should also offer file names.
"""

import sys
from collections.abc import Sequence

import click
from click.shell_completion import CompletionItem, ShellComplete, get_completion_class

from carp_operator.cli.access.session import DONE

COMPLETE_VARIABLE = "_KUBECTL_CARP_COMPLETE"
COMPLETE_COMMAND = "__complete"
"""The hidden command that ``kubectl_complete-carp`` calls."""
_EXECUTABLE = "kubectl-carp"
_KUBECTL = "kubectl"
_NO_FILES = 4
"""cobra's ShellCompDirectiveNoFileComp."""
_OFFER_FILES = 0
"""cobra's ShellCompDirectiveDefault."""

_HELP = f"""Prints a script that completes commands, options, and names of groups and nodes of
`{_EXECUTABLE}`.

For `kubectl carp`, kubectl's own completion has to be installed, and a program
`kubectl_complete-carp` has to be in the PATH. pip installs it. For the single file, write it with
`kubectl carp completion kubectl`.

\b
examples:
  source <(kubectl carp completion bash)
  kubectl carp completion zsh > "${{fpath[1]}}/_kubectl-carp"
  kubectl carp completion fish > ~/.config/fish/completions/kubectl-carp.fish
  kubectl carp completion kubectl > /usr/local/bin/kubectl_complete-carp
  chmod +x /usr/local/bin/kubectl_complete-carp
"""


@click.command("completion", help=_HELP, short_help="print a completion script for a shell")
@click.argument("shell", type=click.Choice(["bash", "zsh", "fish", _KUBECTL]))
def command(shell: str) -> int:
    """Run ``kubectl carp completion``, and return the exit code."""
    if shell == _KUBECTL:
        click.echo(f'#!/bin/sh\nexec {_EXECUTABLE} {COMPLETE_COMMAND} "$@"')
        return DONE
    completion_class = get_completion_class(shell)
    assert completion_class is not None
    program = click.get_current_context().find_root().command
    click.echo(completion_class(program, {}, _EXECUTABLE, COMPLETE_VARIABLE).source())
    return DONE


def complete(program: click.Command, typed: Sequence[str]) -> int:
    """Print the candidates for kubectl, and return the exit code.

    After an error nothing is printed, because a message would garble the line that is being typed.
    """
    *words, incomplete = typed or [""]
    try:
        completer = ShellComplete(program, {}, _EXECUTABLE, COMPLETE_VARIABLE)
        items = completer.get_completions(words, incomplete)
    except Exception:  # noqa: BLE001
        return 1
    wants_files = any(item.type in {"file", "dir"} for item in items)
    lines = [_line(item) for item in items if item.type == "plain"]
    lines.append(f":{_OFFER_FILES if wants_files else _NO_FILES}")
    sys.stdout.write("".join(f"{line}\n" for line in lines))
    return 0


def _line(item: CompletionItem) -> str:
    return f"{item.value}\t{item.help}" if item.help else str(item.value)
