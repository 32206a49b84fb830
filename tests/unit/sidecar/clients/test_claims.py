"""What a master gives up when former masters claim connections."""

from carp_sidecar.clients.draining.claims import DrainingConnections, Kept
from unit.sidecar.clients.fake_members import POD, V4, V6


def test_a_claim_of_connections_that_the_master_never_had_starts_no_cleanup():
    kept = Kept([V4], {V4: b"handle"})
    kept.give_up([V6])
    assert (V4 in kept, kept.needs_cleanup) == (True, False)


def test_each_claimed_socket_is_closed_once():
    kept = Kept([V4, V6, POD], {V4: b"first", V6: b"second"})
    kept.give_up([V4])
    kept.give_up([POD])
    assert (kept.needs_cleanup, [key in kept for key in (V4, V6, POD)]) == (True, [False, True, False])
    assert kept.take_dead_sockets() == [(V4, b"first")]
    kept.give_up([V4])
    assert (kept.needs_cleanup, kept.take_dead_sockets()) == (False, [])


def test_a_late_message_does_not_make_a_claim_newer():
    claim = DrainingConnections()
    claim.add([V4], stepped_down_at=10.0)
    claim.add([V6], stepped_down_at=12.0)
    assert (claim.keys, claim.stepped_down_at) == ({V4, V6}, 10.0)
