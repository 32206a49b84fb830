"""Generates completion scripts for bash and zsh from the argparse parsers of the subcommands."""

import argparse

_BASH = """\
# bash completion for {program}; use it with: source <({program} completion bash)
_{function}() {{
    local current=${{COMP_WORDS[COMP_CWORD]}} previous=${{COMP_WORDS[COMP_CWORD-1]}} command= word
    for word in "${{COMP_WORDS[@]:1:$((COMP_CWORD-1))}}"; do
        case $word in {commands_or}) command=$word; break;; esac
    done
    case "$command $previous" in
{values}    esac
    case $command in
        "") COMPREPLY=($(compgen -W "{commands} --help --version" -- "$current"));;
{cases}    esac
}}
complete -o filenames -F _{function} {program}
"""
_ZSH = """\
#compdef {program}
# zsh completion for {program}; use it with: source <({program} completion zsh)
autoload -U +X bashcompinit && bashcompinit
{bash}"""
_COMPGEN_OPTIONS = {"FILE": "-f", "PATH": "-f", "DIR": "-d"}
"""The option of ``compgen`` that completes a value, by the value's metavar."""


def script(shell: str, program: str, parsers: dict[str, argparse.ArgumentParser]) -> str:
    """Return the script for ``bash`` or ``zsh``. zsh runs the bash script in an emulation."""
    cases = "".join(
        f'        {name}) COMPREPLY=($(compgen {_candidates(parser, program)} -- "$current"));;\n'
        for name, parser in parsers.items()
    )
    values = "".join(_value_cases(name, parser) for name, parser in parsers.items())
    bash = _BASH.format(
        program=program,
        function=program.replace("-", "_"),
        commands=" ".join(parsers),
        commands_or="|".join(parsers),
        cases=cases,
        values=values,
    )
    return bash if shell == "bash" else _ZSH.format(program=program, bash=bash)


def _actions(parser: argparse.ArgumentParser) -> list[argparse.Action]:
    """Return the arguments of a parser, for which argparse has no public interface."""
    return parser._actions  # noqa: SLF001


def _value_cases(command: str, parser: argparse.ArgumentParser) -> str:
    """Return a shell ``case`` branch for each option that takes a value.

    The branch offers the choices of the option, or file names, or nothing.
    """
    cases = []
    for action in _actions(parser):
        if not action.option_strings or action.nargs == 0:
            continue
        if action.choices:
            candidates = f'-W "{" ".join(action.choices)}"'
        else:
            candidates = _COMPGEN_OPTIONS.get(str(action.metavar), '-W ""')
        patterns = "|".join(f'"{command} {option}"' for option in action.option_strings)
        cases.append(
            f'        {patterns}) COMPREPLY=($(compgen {candidates} -- "$current")); return;;\n'
        )
    return "".join(cases)


def _candidates(parser: argparse.ArgumentParser, program: str) -> str:
    """Return the ``compgen`` arguments that offer a command's options and positional arguments."""
    words = []
    files = ""
    for action in _actions(parser):
        words += [option for option in action.option_strings if option.startswith("--")]
        if action.dest == "group":
            words.append(f"$({program} status -o name 2>/dev/null)")
        elif not action.option_strings and action.choices:
            words += map(str, action.choices)
        elif not action.option_strings and action.dest == "file":
            files = "-f "
    return f'{files}-W "{" ".join(words)}"'
