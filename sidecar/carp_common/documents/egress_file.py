"""The file in which the agent keeps the virtual IPs that have egress, beside the configuration.

After a reboot, the sidecar runs before the agent has reached the API server, and so before the
detour has written any rule. This file tells the sidecar which addresses need those rules.
"""

import json
from collections.abc import Iterable
from ipaddress import ip_address

EGRESS_FILE = "egress.json"
"""It exists only while a node has a block of ports at some address."""
EGRESS_TABLE = "kubecarp-egress"
"""The detour's table. It passes replies for its set ``addresses`` while ``lease`` is not empty."""


def encode(virtual_ips: Iterable[str]) -> bytes:
    """Return the content of the file, or nothing if it is not needed."""
    addresses = sorted(set(virtual_ips))
    return json.dumps({"addresses": addresses}).encode() if addresses else b""


def decode_untrusted(data: bytes) -> frozenset[bytes]:
    """Return the packed addresses. A malformed file has none."""
    try:
        return frozenset(ip_address(text).packed for text in json.loads(data)["addresses"])
    except (ValueError, TypeError, LookupError, RecursionError):
        return frozenset()
