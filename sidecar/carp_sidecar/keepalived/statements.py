"""The blocks of a configuration of keepalived. No IO."""

__all__ = ["Statement", "parse"]

import re
import shlex
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from carp_sidecar.keepalived.expansion import Line

_WORD = re.compile(
    r"""(?P<brace>[{}])|"(?P<quoted>[^"]*)"?|(?P<plain>(?:\$\{\w*\}|'[^']*'|[^ \t"{}])+)"""
)


@dataclass(slots=True)
class Statement:
    """``interface eth0``, or a block with the statements in it."""

    line: Line
    words: list[str] = field(default_factory=list)
    text: str = ""
    """As it is in the file, with its quotes."""
    block: "list[Statement]" = field(default_factory=list)

    @property
    def keyword(self) -> str:
        return self.words[0]

    @property
    def value(self) -> str:
        """The first word after the keyword; empty if there is none."""
        return self.words[1] if len(self.words) > 1 else ""

    @property
    def is_on(self) -> bool:
        """Whether a switch is on, as it is without a word behind it."""
        return self.value not in ("off", "false", "no")

    def shell_words(self) -> list[str]:
        """The words as keepalived reads them if they are a command, which may have single quotes too. Raises ValueError."""
        return shlex.split(self.text)

    def entries(self) -> Iterator[str]:
        """The words of a block that is a list of names."""
        for statement in self.block:
            yield from statement.words


def parse(lines: Iterable[Line]) -> tuple[list[Statement], list[Line]]:
    """The statements at the top, and the lines whose braces have no partner. A brace may be on a line of its own."""
    root = Statement(Line("", 0, ""))
    open_blocks = [root]
    unmatched = []
    for line in lines:
        statement = None  # A statement ends with its line, or at a brace.
        start = 0
        for word in _WORD.finditer(line.text):
            if (
                word["brace"] == "{"
            ):  # The block belongs to the statement before it, which may be on an earlier line.
                siblings = open_blocks[-1].block
                if not siblings:  # There is none. A placeholder takes the block, so that its closing brace closes no other.
                    unmatched.append(line)
                    siblings.append(Statement(line, ["{"]))
                open_blocks.append(siblings[-1])
                statement = None
            elif word["brace"] == "}":
                if len(open_blocks) > 1:
                    open_blocks.pop()
                else:
                    unmatched.append(line)
                statement = None
            else:
                if statement is None:
                    statement = Statement(line)
                    start = word.start()
                    open_blocks[-1].block.append(statement)
                statement.words.append(word["plain"] or word["quoted"] or "")
                statement.text = line.text[start : word.end()]
    never_closed = [statement.line for statement in open_blocks[1:]]
    return root.block, unmatched + never_closed
