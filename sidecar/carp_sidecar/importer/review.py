"""Reviews the configuration that ``carp-sidecar import`` has written, as ``check`` would.

The file may be meant for another host, so we do not report what is merely missing on this one.
"""

import contextlib
import os
import tomllib
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from carp_common.runtime.output import shell_quote
from carp_protocol.errors import ConfigError
from carp_protocol.packets.auth import STRICT_KEY_LENGTH
from carp_protocol.settings.config import GroupConfig, Mode
from carp_protocol.settings.notes import group_notes
from carp_protocol.settings.reader import read_document
from carp_sidecar.check.access import access_problem, permission_problem
from carp_sidecar.check.programs import commands, sandbox_of
from carp_sidecar.runtime.sandbox import SHIPPED, Sandbox

_PLACEHOLDER_KEYS = {Mode.STRICT: b"00" * STRICT_KEY_LENGTH, Mode.COMPATIBLE: b"password"}
"""Stand in for the real keys, which may not exist yet."""


def review(text: str, mode: Mode) -> Iterator[str]:
    """Yield notes about settings without effect, and about unusable files.

    ``text`` is the new configuration, all of whose groups have this ``mode``.
    """
    key_files: set[Path] = set()

    def load_key(path: str) -> bytes:
        key_files.add(Path(path))
        return _PLACEHOLDER_KEYS[mode]

    try:
        config = read_document(tomllib.loads(text), load_key=load_key)
    except ConfigError as error:
        yield from (f"The sidecar will refuse {problem}" for problem in error.problems)
        return
    # The files of an ordinary user get another owner when they are installed.
    sandbox = replace(SHIPPED, obeys_permissions=os.name == "posix" and os.geteuid() == 0)
    for group in config.groups:
        yield from (f"{group.name}: {note}" for note in group_notes(config, group))
        yield from _program_notes(group, sandbox)
    # A key file with a relative name moves together with the configuration.
    for file in sorted(filter(Path.is_absolute, key_files)):
        yield from _key_notes(file, sandbox)


def _program_notes(group: GroupConfig, sandbox: Sandbox) -> Iterator[str]:
    for _, (program, *_arguments), user in commands(group):
        path = Path(program)
        own = sandbox_of(user, sandbox)
        if path.is_absolute() and (reason := permission_problem(path, os.X_OK, own)):
            yield f"{group.name}: the service cannot run {program}, because {reason}"


def _key_notes(file: Path, sandbox: Sandbox) -> Iterator[str]:
    if reason := access_problem(file, os.R_OK, sandbox, better_place="/etc/kubecarp"):
        yield f"The service cannot read {file}, because {reason}"
    with contextlib.suppress(OSError):
        if file.stat().st_mode & 0o077:
            remedy = f"run: chmod 600 {shell_quote(str(file))}"
            yield f"The sidecar will refuse {file}, because others can read it; {remedy}"
