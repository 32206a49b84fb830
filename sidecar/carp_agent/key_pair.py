"""The key pair of this node, which decrypts the keys that the operator has encrypted for it."""

__all__ = ["open_untrusted", "private_key", "public_key"]

import base64
import json
from pathlib import Path

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from cryptography.hazmat.primitives.hpke import AEAD, KDF, KEM, Suite

from carp_common.atomic_files import replace_file

_SUITE = Suite(KEM.X25519, KDF.HKDF_SHA256, AEAD.CHACHA20_POLY1305)
_LENGTH = 32
_MAX_KEY_CHARS = 4096


def private_key(path: Path) -> X25519PrivateKey:
    """The one in the file, which is made if there is none. With another one the operator encrypts all keys again. Raises OSError."""
    if path.exists() and len(found := path.read_bytes()) == _LENGTH:
        return X25519PrivateKey.from_private_bytes(found)
    made = X25519PrivateKey.generate()
    replace_file(path, made.private_bytes_raw())
    return made


def public_key(private: X25519PrivateKey) -> str:
    """In Base64."""
    return base64.b64encode(private.public_key().public_bytes_raw()).decode()


def open_untrusted(
    private: X25519PrivateKey, context: str, text: str
) -> dict[tuple[str, str], str]:
    """The keys, by the UID of the CarpGroup and their name there. Empty if they were not encrypted for this private key and context."""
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
