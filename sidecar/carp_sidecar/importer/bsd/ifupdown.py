"""Splits Debian's ``/etc/network/interfaces`` into stanzas, by the rules of ifupdown.

The stanzas may contain the settings of ucarp.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from carp_sidecar.importer.bsd.host import BsdHost, UnreadableFile
from carp_sidecar.importer.lines import Line

_MAX_INHERITED = 100
"""The maximum number of entries in a template stanza.

Each stanza that inherits it gets a copy, so a small file could otherwise fill the memory.
"""


class Entry(NamedTuple):
    """One line of a stanza. The value keeps quotes and ``#``, which mean nothing to ifupdown."""

    line: Line
    keyword: str
    value: str


@dataclass
class Stanza:
    """An ``iface`` line with its entries. Inherited entries come first."""

    line: Line
    interface: str
    entries: list[Entry] = field(default_factory=list)
    is_manual: bool = False
    """Whether its method is ``manual``, with which ifupdown adds no address."""

    @property
    def options(self) -> dict[str, tuple[Line, str]]:
        """The line and value of each keyword. Like ifupdown, this joins repeated values."""
        repeated: dict[str, list[Entry]] = {}
        for entry in self.entries:
            repeated.setdefault(entry.keyword, []).append(entry)
        return {
            keyword: (entries[0].line, "\n".join(entry.value for entry in entries).strip())
            for keyword, entries in repeated.items()
        }

    @property
    def address(self) -> str:
        """The address with its netmask or prefix length, if any. Empty if there is no address."""
        first_words = {
            keyword: value.split()[0] for keyword, (_, value) in self.options.items() if value
        }
        address = first_words.get("address", "")
        if address and "/" not in address and "netmask" in first_words:
            return f"{address}/{first_words['netmask']}"
        return address


def read_stanzas(file: str, text: str, host: BsdHost) -> list[Stanza]:
    """Return the stanzas, except those that only serve as templates. Raises UnreadableFile."""
    stanzas: list[Stanza] = []
    by_name: dict[str, Stanza] = {}
    templates = set()
    for entry in _entries(file, text):
        if entry.keyword in ("source", "source-directory"):
            host.leave(
                entry.line,
                entry.keyword,
                "The other files are not read. If they have settings of ucarp, give them too",
            )
        elif entry.keyword == "iface" and entry.value:
            interface, *words = entry.value.split()
            stanza = Stanza(entry.line, interface, is_manual="manual" in words)
            if "inherits" in words[:-1]:
                template = words[words.index("inherits") + 1]
                templates.add(template)
                _inherit(stanza, by_name.get(template), host)
            stanzas.append(stanza)
            by_name.setdefault(interface, stanza)
        elif stanzas:
            stanzas[-1].entries.append(entry)
    return [stanza for stanza in stanzas if stanza.address or stanza.interface not in templates]


def _inherit(stanza: Stanza, template: Stanza | None, host: BsdHost) -> None:
    if template is None:
        host.leave(
            stanza.line,
            "inherits",
            "The template is not above it in this file. "
            "If it has settings of ucarp, copy them here",
        )
    elif len(template.entries) > _MAX_INHERITED:
        raise UnreadableFile(
            stanza.line.place,
            f"inherits more than {_MAX_INHERITED} lines; "
            "copy the settings of ucarp into the stanza",
        )
    else:
        stanza.entries += template.entries


def _entries(file: str, text: str) -> Iterator[Entry]:
    """Yield the entries of the file. A backslash continues any line except a comment."""
    number = 1
    for match in re.finditer(r"[ \t]*+#.*\n?|(?:\\\n|.|(?!))*+\n?", text):
        words = match[0].replace("\\\n", "").strip().split(maxsplit=1)
        keyword, value = [*words, "", ""][:2]
        if keyword and not keyword.startswith("#"):
            # ifupdown passes each option to its scripts as an environment variable, so case does
            # not matter, and "_" equals "-".
            yield Entry(Line(file, number, ""), keyword.lower().replace("_", "-"), value)
        number += match[0].count("\n")
