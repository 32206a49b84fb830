"""The Noise sessions of the client list, against the independent implementation ``noiseprotocol``."""

import hmac
from types import SimpleNamespace

import pytest
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from noise.connection import NoiseConnection

from carp_sidecar.clients.transport.noise import Session, derive_psk
from carp_sidecar.clients.transport.stream import BadStream
from fuzz.clients import PROLOGUE, PSK, sessions_after


@pytest.mark.parametrize("is_initiator", [True, False])
@pytest.mark.parametrize("payload", [b"", b"payload"])
def test_a_session_talks_to_an_independent_implementation(is_initiator, payload):
    ours = Session(PSK, PROLOGUE, is_initiator=is_initiator)
    theirs = NoiseConnection.from_name(b"Noise_NNpsk0_25519_ChaChaPoly_SHA256")
    theirs.set_psks(PSK)
    theirs.set_prologue(PROLOGUE)
    if is_initiator:
        theirs.set_as_responder()
        theirs.start_handshake()
        assert theirs.read_message(ours.seal(payload)) == payload
        assert ours.open_untrusted(bytes(theirs.write_message(payload))) == payload
    else:
        theirs.set_as_initiator()
        theirs.start_handshake()
        assert ours.open_untrusted(bytes(theirs.write_message(payload))) == payload
        assert theirs.read_message(ours.seal(payload)) == payload
    for size in range(300):  # The count outgrows one byte.
        assert theirs.decrypt(ours.seal(bytes(size))) == bytes(size)
        assert ours.open_untrusted(theirs.encrypt(bytes(size))) == bytes(size)


def test_the_pre_shared_key_is_hkdf_of_the_group_key():
    extracted = hmac.digest(bytes(32), b"key", "sha256")
    assert derive_psk(b"key") == hmac.digest(extracted, b"kubecarp client list\x01", "sha256")


@pytest.mark.parametrize("psk, prologue", [(bytes(32), PROLOGUE), (PSK, b"other")], ids=["key", "prologue"])
def test_a_handshake_needs_the_same_key_and_prologue(psk, prologue):
    initiator, _ = sessions_after(0)
    with pytest.raises(BadStream, match=r"^a frame has a wrong signature$"):
        Session(psk, prologue, is_initiator=False).open_untrusted(initiator.seal(b""))


def test_a_message_cannot_be_repeated_left_out_or_reflected():
    sender, receiver = sessions_after(2)
    first, _, third = (sender.seal(b"same") for _ in range(3))
    receiver.open_untrusted(first)
    for session, sealed in ((receiver, first), (receiver, third), (sender, first)):
        with pytest.raises(BadStream, match=r"^a frame has a wrong signature$"):
            session.open_untrusted(sealed)


def test_a_public_key_of_low_order_is_refused():
    _, initiator = sessions_after(1)
    with pytest.raises(BadStream, match=r"^a public key is invalid$"):
        initiator.open_untrusted(bytes(48))


def test_a_reply_before_the_first_message_is_refused():
    initiator, _ = sessions_after(0)
    with pytest.raises(BadStream, match=r"^a handshake is out of order$"):
        initiator.open_untrusted(bytes(48))


@pytest.mark.parametrize(
    "messages, is_initiator, words",
    [
        (1, True, "the initiator has to wait for the reply"),
        (0, False, "the responder has to wait for the first message"),
    ],
)
def test_no_side_can_send_out_of_turn_during_the_handshake(messages, is_initiator, words):
    session = Session(PSK, PROLOGUE, is_initiator=is_initiator)
    for _ in range(messages):
        session.seal(b"")
    with pytest.raises(AssertionError, match=f"^{words}$"):
        session.seal(b"secret")


@pytest.mark.parametrize("method", ["public_bytes_raw", "public_bytes"], ids=["since 40", "before 40"])
def test_a_handshake_begins_with_the_raw_public_key_in_each_version_of_cryptography(monkeypatch, method):
    public = X25519PrivateKey.generate().public_key()
    private = SimpleNamespace(public_key=lambda: SimpleNamespace(**{method: getattr(public, method)}))
    monkeypatch.setattr(X25519PrivateKey, "generate", lambda: private)
    assert Session(PSK, PROLOGUE, is_initiator=True).seal(b"")[:32] == public.public_bytes_raw()
