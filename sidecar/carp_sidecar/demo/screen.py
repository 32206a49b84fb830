"""Shows the progress of ``carp-sidecar demo``, which is recorded in a ``Story``.

On a terminal, the display is redrawn in place. Anywhere else, such as in a pipe, it is a log with
one line for each event.
"""

import os
import shutil
from typing import Protocol, TextIO

from carp_sidecar.demo.frame import COLUMNS, ROWS, paint, render_frame
from carp_sidecar.demo.story import Story

_ENTER_SCREEN = "\x1b[?1049h\x1b[?25l\x1b[?7l"
"""Switch to the alternate screen, which preserves the scrollback.

Also hide the cursor, and turn off line wrapping.
"""
_LEAVE_SCREEN = "\x1b[?7h\x1b[?25h\x1b[?1049l"
_BEGIN_FRAME = "\x1b[?2026h\x1b[H"
_END_FRAME = "\x1b[J\x1b[?2026l"
"""The escape codes around a frame, which draw it from the top of the screen.

With synchronized output (mode 2026), a terminal shows only whole frames.
"""
_CLEAR_TO_END_OF_LINE = "\x1b[K"


class Display(Protocol):
    """The interface of both displays."""

    def show(self, story: Story) -> None:
        """Show what has changed since the last call."""

    def close(self) -> None:
        """Restore the terminal."""


class TerminalDisplay:
    """A full-screen display that is redrawn in place."""

    def __init__(self, out: TextIO, *, colour: bool) -> None:
        self._out = out
        self._colour = colour
        self._last_frame = ""
        self._write(_ENTER_SCREEN)

    def show(self, story: Story) -> None:
        """Draw the frame if it has changed."""
        columns, rows = shutil.get_terminal_size((COLUMNS, ROWS))
        lines = render_frame(story, columns)[:rows]
        painted = (paint(line, columns, colour=self._colour) for line in lines)
        frame = "\r\n".join(text + _CLEAR_TO_END_OF_LINE for text in painted)
        if frame != self._last_frame:
            self._last_frame = frame
            self._write(_BEGIN_FRAME + frame + _END_FRAME)

    def close(self) -> None:
        """Return to the normal screen."""
        self._write(_LEAVE_SCREEN)

    def _write(self, text: str) -> None:
        self._out.write(text)
        self._out.flush()


class LogDisplay:
    """A display that prints one line for each event."""

    def __init__(self, out: TextIO) -> None:
        self._out = out
        self._events_written = 0

    def show(self, story: Story) -> None:
        """Print the new events."""
        new_events = story.events[self._events_written :]
        self._events_written += len(new_events)
        self._out.write(
            "".join(f"{event.at_s:7.3f} s  {event.who:<6}  {event.what}\n" for event in new_events)
        )
        self._out.flush()

    def close(self) -> None:
        """Do nothing, because there is nothing to restore."""


def choose_display(out: TextIO) -> Display:
    """Return the full-screen display for a capable UTF-8 terminal, and the log otherwise."""
    if not _supports_escape_codes(out) or out.encoding.lower() != "utf-8":
        return LogDisplay(out)
    return TerminalDisplay(out, colour=wants_colour(out))


def wants_colour(out: TextIO) -> bool:
    """Return whether ``out`` can show colours, and the user has not turned them off."""
    return _supports_escape_codes(out) and not os.environ.get("NO_COLOR")


def _supports_escape_codes(out: TextIO) -> bool:
    return out.isatty() and os.environ.get("TERM", "dumb") != "dumb"
