"""What editors, Windows and web pages do to a text. No IO.

We undo what has only one meaning: the encoding, byte order marks and line ends. A typographic quote or an invisible character may be
meant, so it stays, and we point it out.
"""

__all__ = ["MAX_DEPTH", "odd_characters", "secret_bytes", "secret_warning", "to_text"]

import codecs
import contextlib
import re
from itertools import islice

MAX_DEPTH = 100
"""Lists and tables inside one another. A configuration has 6 levels, and a large CustomResourceDefinition a few dozen."""

_WIDE_ENCODINGS = {  # by the byte order mark, or else by the zeros of the first letters; UTF-32 first, because it begins like UTF-16
    "utf-32-le": rb"\xff\xfe\0\0|([^\0]\0\0\0){2}",
    "utf-32-be": rb"\0\0\xfe\xff|(\0\0\0[^\0]){2}",
    "utf-16-le": rb"\xff\xfe|([^\0]\0){2}",
    "utf-16-be": rb"\xfe\xff|(\0[^\0]){2}",
}
_BOM = "\ufeff"
_QUOTES = "\u2018-\u201f\xab\xbb\u2033\uff02"
_SPACES = "\u2000-\u200a\u205f\u3000"
_NON_BREAKING = "\xa0\u2007\u202f"
_DASHES = "\u2010-\u2015\u2212"
_INVISIBLE = "\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\xad\u200b-\u200f\u2028-\u202e\u2060-\u2069\ufeff"
_KINDS = (
    (_QUOTES, "typographic quotes", 'write plain quotes (")'),
    (_NON_BREAKING, "a non-breaking space", "write a plain space"),
    (_SPACES, "a typographic space", "write a plain space"),
    (_DASHES, "a typographic dash", "write a plain hyphen (-)"),
    (_INVISIBLE, "an invisible character", "remove it"),
)
_ODD = f"[{''.join(characters for characters, _, _ in _KINDS)}]"
_REPORTED, _LINES_EXAMINED, _LONGEST_LINE = 5, 1000, 10_000


def to_text(data: bytes, *, damaged: bool = False) -> str:
    """The text in UTF-8, UTF-16, UTF-32 or Windows-1252, with ``\\n`` at the end of each line. ValueError says what is wrong.

    ``damaged``: take what can be read. A log may have zeros and half a character where the power failed.
    """
    encoding = _wide_encoding(data)
    if damaged:
        text = data.decode(encoding or "utf-8", "replace")
    elif encoding:
        try:
            text = data.decode(encoding)
        except UnicodeDecodeError as error:
            raise ValueError(
                f"begins as {encoding[:6].upper()}, but is damaged at byte {error.start}; save it as UTF-8"
            ) from None
    else:
        text = _narrow_text(data)
    if "\0" in text and not damaged:
        raise ValueError("is not plain text, because it has zero bytes; save it as UTF-8 text")
    text = text.replace("\r\n", "\n").replace("\r", "\n")
    # Files that were joined with cat have a mark at each seam, and COPY on Windows adds a Ctrl-Z.
    return text.lstrip(_BOM).replace("\n" + _BOM, "\n").removesuffix("\x1a")


def _wide_encoding(data: bytes) -> str | None:
    return next(
        (encoding for encoding, start in _WIDE_ENCODINGS.items() if re.match(start, data)), None
    )


def _narrow_text(data: bytes) -> str:
    """UTF-8, and Windows-1252 for each byte that is not. So one pasted comment does not change how the rest is read."""
    with contextlib.suppress(UnicodeDecodeError):
        return data.decode()
    text = data.decode(errors="surrogateescape")
    for byte in range(128, 256):
        text = text.replace(chr(0xDC00 + byte), bytes([byte]).decode("cp1252", "replace"))
    return text


def odd_characters(text: str, *, comments: str = "#") -> list[tuple[int, str]]:
    """The first lines with a character that is not what it looks like: the number of each, and a sentence such as "has ...; remove it".

    ``comments``: the characters that begin one. Comments do not count, and neither do typographic quotes between plain ones.
    """
    string_or_comment = rf""""(?:[^"\\]|\\.|(?!))*+"?|'[^']*+'?|(?<!\S)[{re.escape(comments)}].*"""

    def without_prose(part: re.Match[str]) -> str:
        first, last = part[0][0], part[0][-1]
        if first in comments:
            return ""
        if first == last:
            return re.sub(f"[{_QUOTES}]", "", part[0])
        return part[0]

    found: list[tuple[int, str]] = []
    if text.startswith("```"):
        found.append(
            (1, "has the backticks of a code block in Markdown; remove them here and at the end")
        )
    for rest in islice(re.finditer(_ODD + ".*", text), _LINES_EXAMINED):
        line = text[text.rfind("\n", 0, rest.start()) + 1 : rest.end()]
        if sentence := _oddity(re.sub(string_or_comment, without_prose, line[:_LONGEST_LINE])):
            found.append((text.count("\n", 0, rest.start()) + 1, sentence))
        if len(found) == _REPORTED:
            break
    return found


def _oddity(line: str) -> str:
    for characters, name, remedy in _KINDS:
        if odd := re.search(f"[{characters}]", line):
            return f"has {name} (U+{ord(odd[0]):04X}); {remedy}"
    return ""


def secret_bytes(data: bytes) -> bytes:
    """A key file as if it had been saved without a byte order mark or UTF-16. All else stays, because a password may be any bytes."""
    if _wide_encoding(data):
        with contextlib.suppress(ValueError):
            return to_text(data).encode() or data
    return data.removeprefix(codecs.BOM_UTF8)


def secret_warning(secret: bytes) -> str:
    """What a key or a password has that was probably not meant, or empty. It names a kind of character, never the character."""
    text = _narrow_text(secret)
    for characters, name, _ in _KINDS:
        if re.search(f"[{characters}]", text):
            return name
    if text != text.strip():
        return "a space or a tab at one end"
    if not text.isprintable():
        return "an invisible character"
    if re.fullmatch(r"""(["']).*\1""", text):
        return "quotes around it"
    if not text.isascii():
        return "a letter whose bytes depend on the encoding of the file"
    return ""
