"""The format in which the operator sends encrypted CARP keys to the agent of a node.

The operator encrypts the keys of all groups of a node together, with HPKE (RFC 9180) and the
algorithms X25519, HKDF-SHA-256 and ChaCha20-Poly1305. The plaintext is JSON of the form
``{"UID of the CarpGroup": {"key-1": "..."}}``.
"""


def sealing_context(node: str) -> bytes:
    """Return the ``info`` parameter of HPKE, which binds the ciphertext to one node."""
    return f"kubecarp.io/keys {node}".encode()
