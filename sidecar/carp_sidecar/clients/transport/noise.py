"""Encrypts one channel of the client list with Noise_NNpsk0_25519_ChaChaPoly_SHA256.

The names follow section 5 of the Noise Protocol Framework, revision 34. The handshake has two
messages, in which both sides prove that they have the pre-shared key:

    -> psk, e
    <- e, ee

All but the first message have forward secrecy. This module does no IO.
"""

import hashlib

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import ChaCha20Poly1305
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from carp_sidecar.clients.transport.stream import BadStream

_PROTOCOL_NAME = b"Noise_NNpsk0_25519_ChaChaPoly_SHA256"
_KEY_SIZE = 32


def derive_psk(group_key: bytes) -> bytes:
    """Return the pre-shared key of a group. It cannot sign adverts, and no advert reveals it."""
    return HKDF(SHA256(), _KEY_SIZE, salt=None, info=b"kubecarp client list").derive(group_key)


def self_test() -> None:
    """Run one handshake, so that the library raises now if it refuses an algorithm."""
    psk = derive_psk(bytes(_KEY_SIZE))
    initiator = Session(psk, b"", is_initiator=True)
    responder = Session(psk, b"", is_initiator=False)
    responder.open_untrusted(initiator.seal(b""))
    initiator.open_untrusted(responder.seal(b""))


class Session:
    """One side of a Noise session. Its first message in each direction is the handshake.

    The initiator seals one message, and has to open the reply before it seals another one. Discard
    a session that has raised BadStream.
    """

    _sending: "_CipherState"
    _receiving: "_CipherState"

    def __init__(self, psk: bytes, prologue: bytes, *, is_initiator: bool) -> None:
        self._is_initiator = is_initiator
        self._handshake: _HandshakeState | None = _HandshakeState(psk, prologue)

    def seal(self, plain: bytes) -> bytes:
        """Encrypt the next message. Raises BadStream if the peer's public key is invalid."""
        if self._handshake is None:
            return self._sending.encrypt(plain)
        sealed = self._handshake.write_message(plain)
        if not self._is_initiator:
            self._receiving, self._sending = self._handshake.split()
            self._handshake = None
        return sealed

    def open_untrusted(self, sealed: bytes) -> bytes:
        """Verify and decrypt the next message. Raises BadStream."""
        if self._handshake is None:
            return self._receiving.decrypt(sealed)
        if self._handshake.has_written != self._is_initiator:
            raise BadStream("a handshake is out of order")
        plain = self._handshake.read_message(sealed)
        if self._is_initiator:
            self._sending, self._receiving = self._handshake.split()
            self._handshake = None
        return plain


class _CipherState:
    """A key, and the count of the messages that it has protected."""

    def __init__(self, key: bytes) -> None:
        self._aead = ChaCha20Poly1305(key)
        self._count = 0

    def encrypt(self, plain: bytes, associated: bytes = b"") -> bytes:
        sealed = self._aead.encrypt(self._nonce(), plain, associated)
        self._count += 1
        return sealed

    def decrypt(self, sealed: bytes, associated: bytes = b"") -> bytes:
        try:
            plain = self._aead.decrypt(self._nonce(), sealed, associated)
        except InvalidTag:
            raise BadStream("a frame has a wrong signature") from None
        self._count += 1
        return plain

    def _nonce(self) -> bytes:
        return bytes(4) + self._count.to_bytes(8, "little")


class _HandshakeState:
    """The ephemeral keys, the chaining key, and the hash of all that was sent so far."""

    def __init__(self, psk: bytes, prologue: bytes) -> None:
        self._own_key: X25519PrivateKey | None = None
        self._peer_key = b""
        self._hash = hashlib.sha256(_PROTOCOL_NAME).digest()
        self._chaining_key = self._hash
        self._mix_hash(prologue)
        # The token "psk". Its third output is a key that the token "e" replaces before any use.
        self._chaining_key, psk_hash = self._hkdf(psk)
        self._mix_hash(psk_hash)

    @property
    def has_written(self) -> bool:
        return self._own_key is not None

    def write_message(self, plain: bytes) -> bytes:
        assert not self.has_written, "the initiator has to wait for the reply"
        self._own_key = X25519PrivateKey.generate()
        public = _raw_bytes(self._own_key.public_key())
        cipher = self._mix_ephemeral(public)
        sealed = cipher.encrypt(plain, self._hash)
        self._mix_hash(sealed)
        return public + sealed

    def read_message(self, message: bytes) -> bytes:
        self._peer_key = message[:_KEY_SIZE]
        sealed = message[_KEY_SIZE:]
        cipher = self._mix_ephemeral(self._peer_key)
        plain = cipher.decrypt(sealed, self._hash)
        self._mix_hash(sealed)
        return plain

    def split(self) -> tuple[_CipherState, _CipherState]:
        """Return the ciphers for the later messages of the initiator and of the responder."""
        assert self._peer_key, "the responder has to wait for the first message"
        first, second = self._hkdf(b"")
        return _CipherState(first), _CipherState(second)

    def _mix_ephemeral(self, public: bytes) -> _CipherState:
        """Process the token "e", and "ee" once both keys are known. Return the payload's cipher."""
        self._mix_hash(public)
        self._chaining_key, key = self._hkdf(public)
        if self._own_key is not None and self._peer_key:
            try:
                shared = self._own_key.exchange(X25519PublicKey.from_public_bytes(self._peer_key))
            except ValueError:
                raise BadStream("a public key is invalid") from None
            self._chaining_key, key = self._hkdf(shared)
        return _CipherState(key)

    def _mix_hash(self, data: bytes) -> None:
        self._hash = hashlib.sha256(self._hash + data).digest()

    def _hkdf(self, material: bytes) -> tuple[bytes, bytes]:
        output = HKDF(SHA256(), 2 * _KEY_SIZE, salt=self._chaining_key, info=b"").derive(material)
        return output[:_KEY_SIZE], output[_KEY_SIZE:]


def _raw_bytes(key: X25519PublicKey) -> bytes:
    if hasattr(key, "public_bytes_raw"):
        return key.public_bytes_raw()
    # Only versions before 40 need this module, which costs 3 MB.
    from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

    return key.public_bytes(Encoding.Raw, PublicFormat.Raw)
