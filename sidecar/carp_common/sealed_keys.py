"""What the operator and the agents agree on about encrypted keys. No IO.

The operator encrypts the keys of all groups of a node together, with HPKE (RFC 9180): X25519, HKDF-SHA-256, ChaCha20-Poly1305. Before that
they are JSON: ``{"UID of the CarpGroup": {"key-1": "..."}}``.
"""

__all__ = ["sealing_context"]


def sealing_context(node: str) -> bytes:
    """The ``info`` of HPKE: the keys open only on this node."""
    return f"kubecarp.io/keys {node}".encode()
