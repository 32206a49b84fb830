"""The keys that the operator has encrypted for this node, and the key pair that they were encrypted with."""

__all__ = ["KeyChain"]

from collections.abc import Mapping
from pathlib import Path

from carp_agent.carpnode import CarpNode
from carp_agent.document import KeyName
from carp_common.sealed_keys import sealing_context


class KeyChain:
    """Keeps the decrypted keys in memory only. The private key is in the file ``path``, which only the agent can read."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self.public_key = ""
        """Base64; empty until ``open_untrusted`` has worked once."""
        self._sealed = ""
        self._keys: Mapping[KeyName, str] = {}

    def open_untrusted(self, node: CarpNode) -> Mapping[KeyName, str]:
        """The keys that the operator has sent. Raises OSError if the key pair cannot be used."""
        keys = node.spec.get("keys")
        sealed = keys.get("sealed") if isinstance(keys, dict) else None
        sealed = sealed if isinstance(sealed, str) else ""
        if sealed != self._sealed or not self.public_key:
            self._decrypt_untrusted(node.name, sealed)
        return self._keys

    def forget(self) -> None:
        """Decrypt the keys again when they are needed next."""
        self._sealed = ""
        self._keys = {}

    def _decrypt_untrusted(self, node: str, sealed: str) -> None:
        """Raises OSError."""
        if not self._path.parent.is_dir():
            raise FileNotFoundError(
                f"{self._path.parent} does not exist; the sidecar makes it when it starts"
            )
        try:
            from carp_agent import (
                key_pair,
            )  # `pip install kubecarp` installs the agent too, but not cryptography.
        except ImportError as error:
            raise OSError(f"{error}; install kubecarp[operator]") from error
        private = key_pair.private_key(self._path)
        self._keys = key_pair.open_untrusted(private, sealing_context(node).decode(), sealed)
        self._sealed = sealed
        self.public_key = key_pair.public_key(private)
