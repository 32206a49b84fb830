"""Encrypted keys, for tests that write CarpNodes themselves."""

import base64
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from msgspec import structs

from carp_agent.apply.document import KeyName
from carp_common.objects.node import NO_KEYS
from carp_operator.groups.plan.keys import NodeKeys
from carp_operator.kube.sealing import seal

PRIVATE_KEY = X25519PrivateKey.from_private_bytes(bytes(range(32)))
PUBLIC_KEY = base64.b64encode(PRIVATE_KEY.public_key().public_bytes_raw()).decode()


def write_private_key(config: Path) -> None:
    """Give the agent with this configuration file the key pair that ``seal_keys`` encrypts for."""
    config.with_name("private.key").write_bytes(PRIVATE_KEY.private_bytes_raw())


def seal_keys(node: str, keys: Mapping[KeyName, str], public_key: str = PUBLIC_KEY) -> dict[str, Any]:
    """``spec.keys`` of a CarpNode."""
    return structs.asdict(seal(node, NodeKeys(public_key, {name: key.encode() for name, key in keys.items()}), NO_KEYS))
