"""Loads the daemon's configuration from a TOML or JSON file, and the key files that it refers to.

This module reads and parses the files, checks their permissions, and limits their size. The
settings themselves are validated by ``carp_protocol``.
"""

import json
import re
import tomllib
from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from carp_common.runtime.output import shell_quote
from carp_common.runtime.user_files import MB, BadFile, read_bytes
from carp_protocol.errors import ConfigError, Problem
from carp_protocol.interop import interop_warnings
from carp_protocol.settings.agent import AgentConfigResult, read_agent_document
from carp_protocol.settings.config import GroupConfig, Mode, SidecarConfig
from carp_protocol.settings.reader import how_to_get_a_key, read_document
from carp_protocol.settings.user_text import (
    MAX_DEPTH,
    odd_characters,
    secret_bytes,
    secret_warning,
    to_text,
)

DEFAULT_PATH = "/etc/kubecarp/sidecar.toml"

_MAX_CONFIG_BYTES = 8 * MB
"""The size limit of the file. For comparison, 255 groups of 32 addresses need less than 1 MB."""
_MAX_KEY_BYTES = MB
_MAX_TABLES = 500_000
"""The limit for tables and lists. A group has about ten, and a parser needs up to 1 KB for each."""
_KEY_PART = r"""(?:[\w-]++|"(?:[^"\\\n]|\\.|(?!))*+"|'[^'\n]*+')"""
_DEEP_KEY = rf"(?m)(?:^|[{{,])[ \t[]*+(?:{_KEY_PART}[ \t]*+\.[ \t]*+){{{MAX_DEPTH}}}"
"""Matches a key such as a.a.a with too many parts. For 30 000, tomllib would need gigabytes."""
_KEEPALIVED_BLOCK = re.compile(r"^[ \t]*+(?:vrrp_instance|global_defs)[ \t{]", re.MULTILINE)
_ERROR_IN_VALUE = re.compile(
    r"(?:Invalid value|Unclosed|Expected newline).*\(at line (\d+), column (\d+)\)"
)
"""Matches the errors of ``tomllib`` that a value without quotes causes."""
_BARE_WORD = re.compile(r"([\w.:/%-]++)([ \t]*+=)?")
"""Matches a word without quotes. The second group shows that it is a key."""
_CONVERTED_KEY_WARNING = (
    "has a byte order mark or is UTF-16, which other programs read as another key; "
    "save it as plain UTF-8"
)


def load(
    path: str,
    *,
    on_key_file: Callable[[str], None] = lambda _: None,
    on_text: Callable[[str], None] = lambda _: None,
) -> SidecarConfig:
    """Load a configuration that a user has written. Raises ConfigError with all its problems.

    The file is JSON if its name ends in .json, and TOML otherwise. ``on_key_file`` is called with
    the path of each key file, and ``on_text`` with the text, because a pipe can be read only once.
    """
    document, permission_errors, text_warnings = _read_document(path, on_text)
    converted: set[str] = set()
    folder = Path(path).parent

    def load_key(name: str) -> bytes:
        on_key_file(str(folder / name))
        return _load_key(folder, converted, name)

    try:
        config = read_document(document, load_key=load_key)
    except ConfigError as error:
        raise ConfigError([*permission_errors, *text_warnings, *error.problems]) from error
    if permission_errors:
        raise ConfigError(permission_errors)
    notices = (
        *config.notices,
        *text_warnings,
        *(Problem(key_path, _CONVERTED_KEY_WARNING) for key_path in sorted(converted)),
        *_password_warnings(config),
    )
    notices += tuple(_bsd_warnings(config))
    return replace(config, notices=notices)


def load_from_agent(
    path: str, running: Iterable[GroupConfig] = (), *, allow_exec: bool = False
) -> AgentConfigResult:
    """Load a configuration that the agent wrote.

    An invalid group does not keep the others from running (see ``carp_protocol.settings.agent``).
    So this raises ConfigError only if the file as a whole is unusable.
    """
    document, permission_errors, _ = _read_document(path)
    if permission_errors:
        raise ConfigError(permission_errors)
    return read_agent_document(
        document,
        load_key=partial(_load_key, Path(path).parent, set()),
        running=running,
        allow_exec=allow_exec,
    )


def _read_document(
    path: str, on_text: Callable[[str], None] = lambda _: None
) -> tuple[dict[str, Any], list[Problem], list[Problem]]:
    """Read and parse the file, and return the document with a list of errors and one of warnings.

    It is an error if the file contains keys and everybody can read it. The warnings are about lines
    with characters that were probably not intended.
    """
    data, mode = read_bytes(path, _MAX_CONFIG_BYTES, if_missing="give the right path, or create it")
    text_warnings: list[Problem] = []
    try:
        text = to_text(data)
        on_text(text)
        text_warnings = [
            Problem(path, f"line {number} {message}") for number, message in odd_characters(text)
        ]
        document = _parse(text, path)
    except ValueError as error:
        raise ConfigError([*text_warnings, Problem(path, str(error))]) from error
    permission_errors = []
    if mode & 0o007 and _has_inline_keys(document):
        remedy = f"run: chmod o= {shell_quote(path)}"
        message = f"holds keys and can be read by everybody (mode {mode:04o}); {remedy}"
        permission_errors.append(Problem(path, message))
    return document, permission_errors, text_warnings


def _has_inline_keys(document: dict[str, Any]) -> bool:
    groups = document.get("group")
    if not isinstance(groups, list):
        return False
    tables = [group.get("authentication") for group in groups if isinstance(group, dict)]
    return any(
        isinstance(table, dict) and not table.keys().isdisjoint(("key", "accept_keys"))
        for table in tables
    )


def _parse(text: str, path: str) -> dict[str, Any]:
    language = "JSON" if path.endswith(".json") else "TOML"
    too_deep = f"is nested more than {MAX_DEPTH} levels deep; look for brackets that are not closed"
    if language == "TOML" and re.search(_DEEP_KEY, text):
        raise ValueError(too_deep)
    if sum(map(text.count, "[{." if language == "TOML" else "[{")) > _MAX_TABLES:
        raise ValueError(
            f"has more than {_MAX_TABLES} tables and lists; check that it is the right file"
        )
    try:
        document = json.loads(text) if language == "JSON" else tomllib.loads(text)
    except RecursionError:
        raise ValueError(too_deep) from None
    except ValueError as error:
        message = f"is not valid {language}: {error}"
        if _KEEPALIVED_BLOCK.search(text):
            remedy = f"translate it with: carp-sidecar import {shell_quote(path)}"
            message += f"; it looks like a configuration of keepalived, so {remedy}"
        elif _lacks_quotes(text, str(error)):
            message += '; put text, addresses and durations in quotes, as in "192.0.2.10" or "1s"'
        raise ValueError(message) from error
    if isinstance(document, dict):
        return document
    raise ValueError("holds no table at the top")


def _lacks_quotes(text: str, error: str) -> bool:
    """Return whether the TOML parser has stopped at a value that needs quotes."""
    place = _ERROR_IN_VALUE.match(error)
    if not place:
        return False
    line = text.split("\n")[int(place[1]) - 1]
    # The parser reads 192.0 of an address as a number, so this may be only the rest of the value.
    word = _BARE_WORD.match(line, int(place[2]) - 1)
    if not word or word[2]:
        return False
    return not word[1].isdigit() and word[1].lower() not in ("true", "false")


def _load_key(folder: Path, converted: set[str], path: str) -> bytes:
    """Return the key in the file at ``path``, which is relative to ``folder``. Raises ValueError.

    If the file has a byte order mark or is UTF-16, its path is added to ``converted``.
    """
    key_path = str(folder / path)
    try:
        data, mode = read_bytes(
            key_path, _MAX_KEY_BYTES, if_missing=how_to_get_a_key(shell_quote(key_path))
        )
    except BadFile as error:
        raise ValueError(f"{key_path} {error.message}") from error
    if mode & 0o077:
        raise ValueError(
            f"{key_path} can be read by others (mode {mode:04o}); run: "
            f"chmod 600 {shell_quote(key_path)}"
        )
    key = secret_bytes(data)
    if key != data:
        converted.add(key_path)
    return key


def _bsd_warnings(config: SidecarConfig) -> Iterator[Problem]:
    for index, group in enumerate(config.groups):
        for setting, message in interop_warnings(group):
            yield Problem(f"group[{index}].{setting}", message)


def _password_warnings(config: SidecarConfig) -> Iterator[Problem]:
    """Warn of stray characters in passwords. Members whose passwords differ all become master."""
    for index, group in enumerate(config.groups):
        authentication = group.authentication
        if authentication.mode is Mode.COMPATIBLE:
            for warning in filter(
                None, map(secret_warning, (authentication.key, *authentication.accept))
            ):
                yield Problem(
                    f"group[{index}].authentication",
                    f"a password has {warning}; check that all members have the same bytes",
                )
