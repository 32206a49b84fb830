"""Encrypts the keys of a node's groups, so that only this node can read them.

The keys authenticate CARP packets. They travel in the node's CarpNode object, which all nodes may
read. So they are sealed (encrypted with HPKE, RFC 9180) for the public key that the node's agent
has reported there. ``carp_common.documents.sealed_keys`` describes the format.
"""

import base64
import binascii
import json
import logging

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PublicKey
from cryptography.hazmat.primitives.hpke import AEAD, KDF, KEM, Suite

from carp_common.documents.sealed_keys import sealing_context
from carp_common.objects.node import SealedKeys
from carp_operator.groups.plan.keys import NodeKeys

_SUITE = Suite(KEM.X25519, KDF.HKDF_SHA256, AEAD.CHACHA20_POLY1305)

_log = logging.getLogger(__name__)


def seal(node: str, keys: NodeKeys, known: SealedKeys) -> SealedKeys:
    """Return ``keys``, encrypted for the node. ``known`` is what its CarpNode has now.

    If the keys have not changed, ``known`` is returned. Every encryption gives another ciphertext,
    which would cause a needless write.
    """
    if keys.version == known.version:
        return known
    return SealedKeys(keys.version, _seal_untrusted(node, keys))


def _seal_untrusted(node: str, keys: NodeKeys) -> str:
    """Return the ciphertext in base64, or "" if the key that the node reported is invalid."""
    by_owner: dict[str, dict[str, str]] = {}
    for (owner, name), key in keys.keys.items():
        # A key that is not UTF-8 is passed on with replacement characters, and the node rejects it
        # with an error.
        by_owner.setdefault(owner, {})[name] = key.decode(errors="replace")
    plaintext = json.dumps(by_owner).encode()
    try:
        public_key = base64.b64decode(keys.public_key, validate=True)
        recipient = X25519PublicKey.from_public_bytes(public_key)
        ciphertext = _SUITE.encrypt(plaintext, recipient, sealing_context(node))
    except (ValueError, binascii.Error):
        _log.error("the agent of node %s reports an invalid public key, so it gets no keys", node)
        return ""
    return base64.b64encode(ciphertext).decode()
