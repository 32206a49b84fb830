"""The cipher that the client list had in 0.4.0. Only old imports lead here.

It follows no standard, and has no forward secrecy. The key stream is SHAKE-256 of a secret and the
number of the frame, and HMAC-SHA-256 signs the encrypted frame with another secret.
"""

import hashlib
import hmac
import struct

from carp_sidecar.clients import stream
from carp_sidecar.clients.stream import BadStream, Message

_TAG_SIZE = 16


class Cipher:
    """Encrypts and signs the frames of one channel in one direction."""

    def __init__(
        self, key: bytes, nonces: bytes, channel: int, vhid: int, *, from_master: bool
    ) -> None:
        """``nonces`` is the backup's nonce followed by the master's."""
        context = stream.prologue(nonces, channel, vhid) + struct.pack("?", from_master)
        self._stream_key = hmac.digest(key, context + b"encrypt", "sha256")
        self._tag_key = hmac.digest(key, context + b"sign", "sha256")
        self._channel = channel
        self._vhid = vhid
        self._count = 0

    def seal(self, plain: bytes) -> bytes:
        """Encrypt and sign an encoded message, and return it as the next frame, with its header."""
        encrypted = self._apply_key_stream(plain)
        frame = stream.encode_frame(self._channel, self._vhid, encrypted + self._tag(encrypted))
        self._count += 1
        return frame

    def open_untrusted(self, sealed: bytes) -> Message | None:
        """Verify, decrypt and parse the body of the next frame. Raises BadStream."""
        return stream.parse_message_untrusted(self.decrypt_untrusted(sealed))

    def decrypt_untrusted(self, sealed: bytes) -> bytes:
        """Verify and decrypt the body of the next frame. Raises BadStream."""
        encrypted = sealed[:-_TAG_SIZE]
        if not hmac.compare_digest(self._tag(encrypted), sealed[-_TAG_SIZE:]):
            raise BadStream("a frame has a wrong signature")
        plain = self._apply_key_stream(encrypted)
        self._count += 1
        return plain

    def _tag(self, encrypted: bytes) -> bytes:
        return hmac.digest(self._tag_key, self._count.to_bytes(8) + encrypted, "sha256")[:_TAG_SIZE]

    def _apply_key_stream(self, data: bytes) -> bytes:
        key_stream = hashlib.shake_256(self._stream_key + self._count.to_bytes(8)).digest(len(data))
        return (int.from_bytes(data) ^ int.from_bytes(key_stream)).to_bytes(len(data))
