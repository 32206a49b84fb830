"""Decrypts and caches the authentication keys of this node's CARP groups.

The operator encrypts ("seals") the keys with the node's public key, and stores them in
``spec.keys.sealed`` of the node's CarpNode object. ``key_pair.py`` has the cryptography.
"""

from collections.abc import Mapping
from pathlib import Path

from carp_agent.apply.document import KeyName
from carp_agent.carpnode import CarpNode
from carp_common.documents.sealed_keys import sealing_context


class KeyChain:
    """Holds the decrypted keys in memory.

    The node's private key is in the file ``path``, which only the agent can read.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self.public_key = ""
        """The public key in Base64. Empty until ``open_untrusted`` has succeeded once."""
        self._sealed = ""
        self._keys: Mapping[KeyName, str] = {}

    def open_untrusted(self, node: CarpNode) -> Mapping[KeyName, str]:
        """Return the decrypted keys of ``node``. Raises OSError if the key pair cannot be used."""
        sealed = node.spec.keys.sealed
        if sealed != self._sealed or not self.public_key:
            self._decrypt_untrusted(node.name, sealed)
        return self._keys

    def forget(self) -> None:
        """Clear the cache, so that the next call decrypts the keys again."""
        self._sealed = ""
        self._keys = {}

    def _decrypt_untrusted(self, node: str, sealed: str) -> None:
        """Decrypt ``sealed`` into the cache. Raises OSError."""
        if not self._path.parent.is_dir():
            raise FileNotFoundError(
                f"{self._path.parent} does not exist; the sidecar makes it when it starts"
            )
        try:
            # Imported late, because `pip install kubecarp` installs the agent without cryptography.
            from carp_agent.apply import key_pair
        except ImportError as error:
            raise OSError(f"{error}; install kubecarp[operator]") from error
        private = key_pair.private_key(self._path)
        self._keys = key_pair.open_untrusted(private, sealing_context(node).decode(), sealed)
        self._sealed = sealed
        self.public_key = key_pair.public_key(private)
