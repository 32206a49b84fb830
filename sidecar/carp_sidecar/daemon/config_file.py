"""Where a configuration comes from: a TOML or JSON file, and the key files it names. File access only; rules are elsewhere."""

__all__ = ["DEFAULT_PATH", "load", "load_from_agent"]

import contextlib
import json
import re
import tomllib
from array import array
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from functools import partial
from itertools import accumulate
from pathlib import Path
from typing import Any

from carp_common.output import shell_quote
from carp_common.user_files import MB, BadFile, read_bytes
from carp_protocol.config import GroupConfig, Mode, SidecarConfig
from carp_protocol.config_agent import AgentConfigResult, read_agent_document
from carp_protocol.config_reader import how_to_get_a_key, read_document, read_key
from carp_protocol.errors import ConfigError, Problem
from carp_protocol.interop import interop_warnings
from carp_protocol.user_text import MAX_DEPTH, odd_characters, secret_bytes, secret_warning, to_text

DEFAULT_PATH = "/etc/kubecarp/sidecar.toml"

_MAX_CONFIG_BYTES = 8 * MB
"""255 groups of 32 addresses are below 1 MB."""
_MAX_KEY_BYTES = MB
_MAX_STRINGS = 1_000_000
_MAX_TABLES = 500_000
"""Tables and lists. A group has about ten, and the parser needs up to 1 KB for each."""
_STRING_OR_COMMENT = (
    r'"""(?:[^"\\]++|\\[\s\S]|"(?!"")|(?!))*+"{0,5}'  # a string of several lines
    r"|'''(?:[^']++|'(?!'')|(?!))*+'{0,5}"  # the same without escapes
    r'|"(?:[^"\\\n]++|\\.|(?!))*+"?'  # a string of one line, also in JSON
    r"|'[^'\n]*+'?"  # the same without escapes
    r"|#.*"  # a comment
)
"""Each alternative begins with a plain character, so that ``re`` can skip the text in between."""
_DEPTH_STEPS = bytes.maketrans(b"[{]}", b"\x01\x01\xff\xff")  # +1 and -1
_CONVERTED = (
    "has a byte order mark or is UTF-16, which kubecarp 0.1 and other programs refuse or read as another key; "
    "if members still run with such a file, upgrade the master last; then save it as plain UTF-8"
)


def load(path: str, *, on_key_file: Callable[[str], None] = lambda _: None) -> SidecarConfig:
    """The configuration that a person wrote; JSON by its suffix, else TOML. Raises ConfigError with every problem.

    ``on_key_file`` is called with the path of each key file.
    """
    document, exposed, oddities = _open(path)
    converted: dict[str, bytes] = {}
    folder = Path(path).parent

    def load_key(name: str) -> bytes:
        on_key_file(str(folder / name))
        return _load_key(folder, converted, name)

    try:
        config = read_document(document, load_key=load_key)
    except ConfigError as error:
        raise ConfigError([*exposed, *oddities, *error.problems]) from error
    if exposed:
        raise ConfigError(exposed)
    notices = (
        *config.notices,
        *oddities,
        *(Problem(place, _CONVERTED) for place in converted),
        *_odd_passwords(config),
    )
    notices += tuple(_doubtful_beside_a_bsd(config))
    groups = tuple(_with_old_readings(group, converted.values()) for group in config.groups)
    return replace(config, groups=groups, notices=notices)


def load_from_agent(
    path: str, running: Iterable[GroupConfig] = (), *, allow_exec: bool = False
) -> AgentConfigResult:
    """The configuration that an agent wrote; see ``config_agent``. Raises ConfigError only if the file is no document at all."""
    document, exposed, _ = _open(path)
    if exposed:
        raise ConfigError(exposed)
    return read_agent_document(
        document,
        load_key=partial(_load_key, Path(path).parent, {}),
        running=running,
        allow_exec=allow_exec,
    )


def _open(path: str) -> tuple[dict[str, Any], list[Problem], list[Problem]]:
    """The document, a problem if others can read the keys in it, and the lines with characters that were probably not meant."""
    data, mode = read_bytes(path, _MAX_CONFIG_BYTES, if_missing="give the right path, or create it")
    oddities: list[Problem] = []
    try:
        text = to_text(data)
        _check_nesting(text)
        oddities = [
            Problem(path, f"line {number} {sentence}") for number, sentence in odd_characters(text)
        ]
        document = _parse(text, "JSON" if path.endswith(".json") else "TOML")
    except ValueError as error:
        raise ConfigError([*oddities, Problem(path, str(error))]) from error
    exposed = []
    if mode & 0o007 and _holds_keys(document):
        exposed.append(
            Problem(
                path,
                f"holds keys and can be read by everybody (mode {mode:04o}); run: chmod o= {shell_quote(path)}",
            )
        )
    return document, exposed, oddities


def _holds_keys(document: dict[str, Any]) -> bool:
    groups = document.get("group")
    tables = (
        [group.get("authentication") for group in groups if isinstance(group, dict)]
        if isinstance(groups, list)
        else []
    )
    return any(
        isinstance(table, dict) and not table.keys().isdisjoint(("key", "accept_keys"))
        for table in tables
    )


def _check_nesting(text: str) -> None:
    """Raises ValueError before the parser begins. For a key such as a.a.a with 30 000 parts, it would need gigabytes."""
    syntax, strings = re.subn(_STRING_OR_COMMENT, "", text, count=_MAX_STRINGS + 1)
    if strings > _MAX_STRINGS:
        raise ValueError(
            f"has more than {_MAX_STRINGS} strings and comments; check that it is the right file"
        )
    if max(sum(map(syntax.count, marks)) for marks in ("[{.", "]}")) > _MAX_TABLES:
        raise ValueError(
            f"has more than {_MAX_TABLES} tables and lists; check that it is the right file"
        )
    steps = array("b", _only(b"[{]}", syntax).translate(_DEPTH_STEPS))
    has_deep_key = b"." * (MAX_DEPTH + 1) in _only(b".=,\n", syntax)
    if has_deep_key or MAX_DEPTH + 1 in accumulate(steps):
        raise ValueError(
            f"is nested more than {MAX_DEPTH} levels deep; look for brackets that are not closed"
        )


def _only(marks: bytes, text: str) -> bytes:
    """The text without all other characters."""
    return text.encode().translate(None, bytes(byte for byte in range(256) if byte not in marks))


def _parse(text: str, language: str) -> dict[str, Any]:
    try:
        document = json.loads(text) if language == "JSON" else tomllib.loads(text)
    except (ValueError, RecursionError) as error:
        raise ValueError(f"is not valid {language}: {error}") from error
    if isinstance(document, dict):
        return document
    raise ValueError("holds no table at the top")


def _load_key(folder: Path, converted: dict[str, bytes], path: str) -> bytes:
    """The bytes of a key file, relative to the configuration; ValueError says what to do. ``converted`` collects the originals."""
    place = str(folder / path)
    try:
        data, mode = read_bytes(
            place, _MAX_KEY_BYTES, if_missing=how_to_get_a_key(shell_quote(place))
        )
    except BadFile as error:
        raise ValueError(f"{place} {error.sentence}") from error
    if mode & 0o077:
        raise ValueError(
            f"{place} can be read by others (mode {mode:04o}); run: chmod 600 {shell_quote(place)}"
        )
    key = secret_bytes(data)
    if key != data:
        converted[place] = data
    return key


def _with_old_readings(group: GroupConfig, converted: Iterable[bytes]) -> GroupConfig:
    """Also accept a password with its byte order mark. A master of version 0.1 with the same file signs with that."""
    keys = group.authentication
    for data in converted:
        with contextlib.suppress(
            ValueError
        ):  # Version 0.1 refused this file, or it is for another mode.
            if read_key(secret_bytes(data), keys.mode) in (keys.key, *keys.accept):
                keys = replace(keys, accept=(*keys.accept, read_key(data, keys.mode)))
    return replace(group, authentication=keys)


def _doubtful_beside_a_bsd(config: SidecarConfig) -> Iterator[Problem]:
    for index, group in enumerate(config.groups):
        for setting, sentence in interop_warnings(group):
            yield Problem(f"group[{index}].{setting}", sentence)


def _odd_passwords(config: SidecarConfig) -> Iterator[Problem]:
    """Each byte of a password counts, and members with different passwords all become master."""
    for index, group in enumerate(config.groups):
        keys = group.authentication
        if keys.mode is Mode.COMPATIBLE:
            for oddity in filter(None, map(secret_warning, (keys.key, *keys.accept))):
                yield Problem(
                    f"group[{index}].authentication",
                    f"a password has {oddity}; check that all members have the same bytes",
                )
