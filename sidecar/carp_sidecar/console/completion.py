"""Generates the completion scripts for bash and zsh from the argparse parsers, with shtab."""

import argparse
from collections.abc import Mapping

import shtab


def script(
    shell: str, parser: argparse.ArgumentParser, commands: Mapping[str, argparse.ArgumentParser]
) -> str:
    """Return the script for ``bash`` or ``zsh``. ``commands`` are the subparsers of ``parser``."""
    by_metavar = {
        "FILE": shtab.FILE,
        "PATH": shtab.FILE,
        "LOG": shtab.FILE,
        "DIR": shtab.DIRECTORY,
        "GROUP": shtab.cmd(f"{parser.prog} status -o name 2>/dev/null"),
    }
    for command in commands.values():
        for action in command._actions:  # noqa: SLF001  argparse has no public list of them
            if completer := by_metavar.get(str(action.metavar)):
                action.complete = completer  # type: ignore[attr-defined]
    for one in parser, *commands.values():
        vars(one)["color"] = False  # From Python 3.14 on, the descriptions would be colored.
    return shtab.complete(parser, shell)
