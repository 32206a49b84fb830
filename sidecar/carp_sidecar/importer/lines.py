"""The source location that ``carp-sidecar import`` attaches to each statement it reads."""

from typing import NamedTuple


class Line(NamedTuple):
    """One line of an imported file, with its file name and line number."""

    file: str
    number: int
    text: str
    """The content without comments. Empty where only the location is needed."""

    def with_text(self, text: str) -> "Line":
        """Return a line with the same location and another text."""
        return Line(self.file, self.number, text)

    @property
    def place(self) -> str:
        """The location as ``FILE:LINE``, for messages."""
        return f"{self.file}:{self.number}"
