"""The node's key pair, with which the agent decrypts the authentication keys of its groups.

The agent publishes the public key in the status of the node's CarpNode object. The operator
encrypts the keys of the node's CARP groups for that public key with HPKE (RFC 9180). So the agent
needs no access to Secrets.
"""

import base64
import json
from pathlib import Path

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from cryptography.hazmat.primitives.hpke import AEAD, KDF, KEM, Suite

from carp_common.runtime.atomic_files import replace_file

_SUITE = Suite(KEM.X25519, KDF.HKDF_SHA256, AEAD.CHACHA20_POLY1305)
_PRIVATE_KEY_BYTES = 32
_MAX_KEY_CHARS = 4096


def private_key(path: Path) -> X25519PrivateKey:
    """Load the private key from ``path``, or create it there. Raises OSError.

    Losing the file does no harm, because the operator encrypts all keys again for a new key pair.
    """
    stored = path.read_bytes() if path.exists() else b""
    if len(stored) == _PRIVATE_KEY_BYTES:
        return X25519PrivateKey.from_private_bytes(stored)
    new_key = X25519PrivateKey.generate()
    replace_file(path, new_key.private_bytes_raw())
    return new_key


def public_key(private: X25519PrivateKey) -> str:
    """Return the matching public key in Base64."""
    return base64.b64encode(private.public_key().public_bytes_raw()).decode()


def open_untrusted(
    private: X25519PrivateKey, context: str, text: str
) -> dict[tuple[str, str], str]:
    """Decrypt the Base64 ``text``, and return the keys by CarpGroup UID and key name.

    The result is empty if the text was not encrypted for this private key and ``context``.
    """
    try:
        groups = json.loads(
            _SUITE.decrypt(base64.b64decode(text, validate=True), private, context.encode())
        )
        return {
            (str(owner), str(name)): str(key)[:_MAX_KEY_CHARS]
            for owner, keys in groups.items()
            for name, key in keys.items()
        }
    except (InvalidTag, ValueError, AttributeError, RecursionError):
        return {}
