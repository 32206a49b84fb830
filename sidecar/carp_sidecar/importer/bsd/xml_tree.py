"""Parses selected sections of a large XML file into a tree with line numbers.

``carp-sidecar import`` reads the ``config.xml`` of OPNsense and pfSense with it. We do not use
ElementTree, because our warnings need line numbers, and because we limit the memory that a file can
use.
"""

import html
import re
from collections.abc import Collection
from dataclasses import dataclass, field
from xml.parsers import expat

from carp_protocol.settings.user_text import MAX_DEPTH
from carp_sidecar.importer.bsd.host import UnreadableFile
from carp_sidecar.importer.lines import Line

_MAX_ELEMENTS = 2_000_000
_MAX_KEPT_ELEMENTS = 100_000
_ENTITIES = (
    "declares XML entities, which no firewall writes and which can fill the memory; "
    "download the configuration again"
)
_UNDEFINED_ENTITY = expat.errors.codes[expat.errors.XML_ERROR_UNDEFINED_ENTITY]


@dataclass(slots=True)
class Element:
    """An XML element without its attributes. ``pieces`` are the chunks of its text."""

    tag: str
    line: Line
    children: "list[Element]" = field(default_factory=list)
    pieces: list[str] = field(default_factory=list, repr=False)

    def child(self, tag: str) -> "Element | None":
        """Return the first child with this tag, or None."""
        return next((child for child in self.children if child.tag == tag), None)

    def all_in(self, tag: str) -> "list[Element]":
        """Return the children of the child with this tag."""
        child = self.child(tag)
        return child.children if child else []

    def text_of(self, tag: str) -> str:
        """Return the text of the child with this tag, or an empty string if there is none."""
        child = self.child(tag)
        return "".join(child.pieces).strip(" \t\n") if child else ""

    def line_of(self, tag: str) -> Line:
        """Return the line of the child with this tag, or else the line of this element."""
        return (self.child(tag) or self).line


def read_xml(file: str, text: str, sections: Collection[str]) -> Element:
    """Return the root element, with only the children named in ``sections``.

    Raises UnreadableFile.
    """
    document = text.lstrip()
    reader = _Reader(file, text.count("\n", 0, len(text) - len(document)), sections)
    try:
        reader.parser.Parse(document, True)
    except expat.ExpatError as error:
        if error.code == _UNDEFINED_ENTITY:
            raise UnreadableFile(
                reader.line.place,
                "has an entity such as &uuml; that XML does not know; write the letter itself",
            ) from None
        message = (
            f"is not valid XML: {expat.ErrorString(error.code)}; "
            "if it was cut off or edited, download the configuration again"
        )
        raise UnreadableFile(reader.line.place, message) from None
    return reader.top.children[0]


class _Reader:
    """Builds the tree from the callbacks of expat."""

    def __init__(self, file: str, skipped_lines: int, sections: Collection[str]) -> None:
        self._file = file
        self._skipped_lines = skipped_lines
        self._sections = sections
        self.top = Element("", Line(file, 0, ""))
        self._open_elements: list[Element | None] = [self.top]
        """The stack of open elements. None stands for an element that is skipped."""
        self._elements = self._kept = 0
        self._cdata_start = 0
        self.parser = expat.ParserCreate()
        self.parser.StartElementHandler = self._start
        self.parser.EndElementHandler = lambda _: self._open_elements.pop()
        self.parser.CharacterDataHandler = self._text
        self.parser.StartCdataSectionHandler = self._start_cdata
        self.parser.EndCdataSectionHandler = self._end_cdata
        self.parser.StartDoctypeDeclHandler = self._doctype

    @property
    def line(self) -> Line:
        return Line(self._file, self.parser.CurrentLineNumber + self._skipped_lines, "")

    def _doctype(
        self, _name: str, system_id: str | None, _public_id: str | None, has_declarations: int
    ) -> None:
        if has_declarations or system_id:
            raise UnreadableFile(self.line.place, f"has a DOCTYPE that {_ENTITIES}")

    def _start(self, tag: str, _attributes: object) -> None:
        parent = self._open_elements[-1]
        element = None
        is_child_of_root = len(self._open_elements) == 2
        if parent and (not is_child_of_root or tag in self._sections):
            element = Element(tag, self.line)
            parent.children.append(element)
            self._kept += 1
        self._open_elements.append(element)
        self._elements += 1
        if len(self._open_elements) > MAX_DEPTH + 1:
            raise UnreadableFile(
                self.line.place,
                f"is nested more than {MAX_DEPTH} levels deep; check that it is the right file",
            )
        if self._elements > _MAX_ELEMENTS or self._kept > _MAX_KEPT_ELEMENTS:
            raise UnreadableFile(
                self.line.place,
                "has more XML elements than any firewall; check that it is the right file",
            )

    def _text(self, text: str) -> None:
        if element := self._open_elements[-1]:
            element.pieces.append(text)

    def _start_cdata(self) -> None:
        if element := self._open_elements[-1]:
            self._cdata_start = len(element.pieces)

    def _end_cdata(self) -> None:
        """Decode the HTML entities that pfSense writes into CDATA, as pfSense itself does."""
        element = self._open_elements[-1]
        if element and self.top.children[0].tag != "opnsense":
            text = "".join(element.pieces[self._cdata_start :])
            element.pieces[self._cdata_start :] = [
                re.sub(r"&#?\w{1,10};", lambda entity: html.unescape(entity[0]), text)
            ]
