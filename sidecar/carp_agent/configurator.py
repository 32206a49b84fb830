"""Makes the sidecar run what the CarpNode says: decrypts keys, writes the file, and asks the sidecar to read it.

The sidecar starts from this file, even if the API server is down. So the file always has what the sidecar accepted last. For a group whose
newest entry was refused, that is the entry before.
"""

__all__ = ["Configurator", "Outcome"]

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from carp_agent import files, sidecar
from carp_agent.carpnode import CarpNode
from carp_agent.document import Settings, encode, keep_entries, render_untrusted
from carp_agent.errors import BadResponse, SidecarGone, SidecarRefused
from carp_agent.sealed_keys import KeyChain
from carp_common.times import read_time


@dataclass(frozen=True, slots=True)
class Outcome:
    """What came of one attempt. Without problems the sidecar runs the version, or will from its start on."""

    problems: tuple[str, ...] = ()
    reloaded: bool = False
    refused: bool = False
    """The sidecar refused everything or some groups. It would refuse them again, unless a key is corrected."""


class Configurator:
    """``path``: the configuration file of the sidecar. The private key of the node is beside it."""

    def __init__(self, settings: Settings, path: str, control_socket: str) -> None:
        self._settings = settings
        self._path = path
        self._control_socket = control_socket
        self.key_chain = KeyChain(Path(path).with_name("private.key"))

    def apply(self, node: CarpNode | None, running: Mapping[str, Any] | None) -> Outcome:
        """Try once. ``node`` None: no group should run. ``running``: ``config`` of the sidecar's status, None if there is no sidecar."""
        try:
            keys = self.key_chain.open_untrusted(node) if node else {}
        except OSError as error:
            return Outcome((f"the keys of this node cannot be used: {error}",))
        before = files.read(self._path)
        document, refused = render_untrusted(node, keys, self._settings)
        if refused:
            keep_entries(document, refused, before)
        problems = tuple(f"group[{name}]: {sentence}" for name, sentence in refused.items())
        data = encode(document)
        has_changed = data != before
        if has_changed:
            try:
                files.replace(self._path, data)
            except OSError as error:
                return Outcome(
                    (
                        f"{self._path} cannot be written: {error.strerror}; the sidecar makes its folder when it starts",
                    )
                )
        elif running is None or not self._is_behind(node, running):
            return Outcome(
                problems
            )  # The sidecar runs this file already, or will read it when it starts.
        outcome = self._reload(document, before, problems)
        if has_changed:
            files.sync_folder(
                self._path
            )  # Only now, so that the reload does not wait for the disk once more.
        return outcome

    def _is_behind(self, node: CarpNode | None, running: Mapping[str, Any]) -> bool:
        """Whether the sidecar runs something else than the file: another generation, or what it read before the file was replaced."""
        loaded = read_time(running.get("loaded"))
        return (
            running.get("generation") != (node.generation if node else 0)
            or loaded is None
            or loaded < files.written_at(self._path)
        )

    def _reload(
        self, document: dict[str, Any], before: bytes | None, problems: tuple[str, ...]
    ) -> Outcome:
        """Have the sidecar read the file; what it refuses is put back."""
        try:
            refused, sentences = sidecar.reload(self._control_socket)
        except SidecarRefused as error:
            self.key_chain.forget()
            self._put_back(before)
            return Outcome((*problems, *error.problems), refused=True)
        except (SidecarGone, BadResponse) as error:
            return Outcome((*problems, *filter(None, [str(error)])))
        if not refused:
            return Outcome(problems, reloaded=True)
        self.key_chain.forget()
        keep_entries(document, refused, before)
        self._put_back(encode(document))
        return Outcome((*problems, *sentences), reloaded=True, refused=True)

    def _put_back(self, before: bytes | None) -> None:
        """What was refused must not be what the sidecar starts from."""
        try:
            if before is None:
                files.remove(self._path)
            else:
                files.replace(self._path, before)
        except OSError:
            return  # the sidecar that runs is not touched by it
