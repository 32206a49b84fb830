"""Applies a CarpNode to the sidecar.

To apply it, we decrypt the keys of the groups, write the sidecar's configuration file, and ask the
sidecar to reload it.

The sidecar also starts from this file, even while the API server is down. So the file must always
hold what the sidecar last accepted. If the sidecar rejects the new entry of a group, we write the
previous entry back.
"""

import errno
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from carp_agent import files
from carp_agent.apply.document import (
    KeyName,
    Settings,
    changed_groups,
    encode,
    groups_without_keys,
    keep_entries,
    render_untrusted,
)
from carp_agent.apply.sealed_keys import KeyChain
from carp_agent.carpnode import CarpNode
from carp_agent.errors import BadResponse, SidecarGone, SidecarRefused
from carp_agent.sidecar import client as sidecar
from carp_common.runtime.atomic_files import temp_path_of
from carp_common.runtime.times import read_time
from carp_common.status.sidecar import ConfigStatus
from carp_protocol.errors import group_place


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of one attempt to apply a configuration."""

    problems: tuple[str, ...] = ()
    """Error messages. If empty, the sidecar runs the configuration, or will when it starts."""
    reloaded: bool = False
    """Whether the running sidecar has loaded the file, even if it rejected some groups."""
    refused: bool = False
    """Whether the sidecar rejected the file or some groups.

    A retry with the same CarpNode helps only if a key has been corrected in the meantime.
    """
    unwritten: frozenset[str] = frozenset()
    """The groups whose changes are lost because the file could not be written."""
    without_keys: frozenset[str] = frozenset()
    """The groups for which the operator has sent no key."""


class Configurator:
    """Maintains the sidecar's configuration file at ``path``.

    The private key of the node is stored in the same directory.
    """

    def __init__(self, settings: Settings, path: str, control_socket: str) -> None:
        self._settings = settings
        self._path = path
        self._control_socket = control_socket
        self._private_key = Path(path).with_name("private.key")
        self.key_chain = KeyChain(self._private_key)

    def erase(self) -> None:
        """Delete the configuration and the private key from the node. Raises OSError."""
        for path in (Path(self._path), self._private_key):
            path.unlink(missing_ok=True)
            temp_path_of(path).unlink(missing_ok=True)
        files.sync_folder(self._path)

    def apply(self, node: CarpNode | None, running: ConfigStatus | None) -> Outcome:
        """Make one attempt to have the sidecar run ``node``, or no groups if ``node`` is None.

        ``running`` is the ``config`` section of the sidecar's status, or None if the sidecar is not
        running.
        """
        try:
            keys = self.key_chain.open_untrusted(node) if node else {}
        except OSError as error:
            return Outcome((f"the keys of this node cannot be used: {error}",))
        outcome = self._write(node, keys, running)
        return replace(outcome, without_keys=groups_without_keys(node, keys)) if node else outcome

    def _write(
        self, node: CarpNode | None, keys: Mapping[KeyName, str], running: ConfigStatus | None
    ) -> Outcome:
        """Bring the file up to date, and have the sidecar reload it if necessary."""
        old_content = files.read(self._path)
        document, refused = render_untrusted(node, keys, self._settings)
        if refused:
            keep_entries(document, refused, old_content)
        problems = tuple(f"{group_place(name)}: {reason}" for name, reason in refused.items())
        new_content = encode(document)
        has_changed = new_content != old_content
        if has_changed:
            try:
                files.replace(self._path, new_content)
            except OSError as error:
                is_full = error.errno in (errno.ENOSPC, errno.EDQUOT)
                hint = (
                    "free some space" if is_full else "the sidecar makes its folder when it starts"
                )
                problem = f"{self._path} cannot be written: {error.strerror}; {hint}"
                return Outcome((problem,), unwritten=changed_groups(old_content, new_content))
        elif running is None or not self._needs_reload(node, running):
            # The sidecar runs this file already, or will read it when it starts.
            return Outcome(problems)
        outcome = self._reload(document, old_content, problems)
        if has_changed:
            # Sync the directory last, so that the reload does not wait for the disk a second time.
            files.sync_folder(self._path)
        return outcome

    def _needs_reload(self, node: CarpNode | None, running: ConfigStatus) -> bool:
        """Return whether the sidecar has yet to load the configuration file for ``node``.

        That is so if the sidecar runs another generation of the CarpNode, or if the file was
        written after the sidecar loaded it.
        """
        loaded = read_time(running.get("loaded"))
        return (
            running.get("generation") != (node.generation if node else 0)
            or loaded is None
            or loaded < files.written_at(self._path)
        )

    def _reload(
        self, document: dict[str, Any], old_content: bytes | None, problems: tuple[str, ...]
    ) -> Outcome:
        """Ask the sidecar to reload the file, and roll back whatever it rejects."""
        try:
            refused, sidecar_problems = sidecar.reload(self._control_socket)
        except SidecarRefused as error:
            self.key_chain.forget()
            self._restore(old_content)
            return Outcome((*problems, *error.problems), refused=True)
        except (SidecarGone, BadResponse) as error:
            # The error has no message if the sidecar is simply not running, which is not a fault.
            return Outcome((*problems, str(error)) if str(error) else problems)
        if not refused:
            return Outcome(problems, reloaded=True)
        self.key_chain.forget()
        keep_entries(document, refused, old_content)
        self._restore(encode(document))
        return Outcome((*problems, *sidecar_problems), reloaded=True, refused=True)

    def _restore(self, content: bytes | None) -> None:
        """Write ``content`` back, so that the sidecar never starts from a rejected file."""
        try:
            if content is None:
                files.remove(self._path)
            else:
                files.replace(self._path, content)
        except OSError:
            return  # The running sidecar is not affected.
