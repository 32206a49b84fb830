"""Encrypts the keys of groups for single nodes, so that no node can read those of other groups. See ``carp_common.sealed_keys``."""

__all__ = ["seal"]

import base64
import binascii
import json
import logging

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PublicKey
from cryptography.hazmat.primitives.hpke import AEAD, KDF, KEM, Suite

from carp_common.sealed_keys import sealing_context
from carp_operator.api.node import SealedKeys
from carp_operator.plan.keys import NodeKeys

_SUITE = Suite(KEM.X25519, KDF.HKDF_SHA256, AEAD.CHACHA20_POLY1305)

_log = logging.getLogger(__name__)


def seal(node: str, keys: NodeKeys, known: SealedKeys) -> SealedKeys:
    """The keys, encrypted for the node. They stay as ``known`` if they have not changed, because every encryption gives another text."""
    return (
        known
        if keys.version == known.version
        else SealedKeys(keys.version, _seal_untrusted(node, keys))
    )


def _seal_untrusted(node: str, keys: NodeKeys) -> str:
    by_owner: dict[str, dict[str, str]] = {}
    for (owner, name), key in keys.keys.items():
        by_owner.setdefault(owner, {})[name] = key.decode(
            errors="replace"
        )  # the sidecar refuses a key that is no text
    try:
        recipient = X25519PublicKey.from_public_bytes(
            base64.b64decode(keys.public_key, validate=True)
        )
        return base64.b64encode(
            _SUITE.encrypt(json.dumps(by_owner).encode(), recipient, sealing_context(node))
        ).decode()
    except (ValueError, binascii.Error):
        _log.error(
            "the agent of node %s reports a public key that is none, so it gets no keys", node
        )
        return ""
