"""Which conntrack entries draining deletes. tests/netns/test_draining_kernel.py has a real kernel."""

import errno
import socket
from ipaddress import ip_address

import pytest

from carp_common.kernel import conntrack
from carp_common.kernel.conntrack import CLOSE, ESTABLISHED, TIME_WAIT, Connection, Direction
from carp_common.kernel.ip_rules import LOOPBACK_INDEX
from carp_sidecar.clients.draining import entries, stale
from carp_sidecar.clients.draining.entries import Cleanup
from carp_sidecar.clients.draining.stale import Action

VIP, OTHER_VIP, CLIENT, OWN, CONTAINER, NO_ROUTE = (
    ip_address(text).packed
    for text in ("192.0.2.10", "192.0.2.11", "192.0.2.200", "192.0.2.1", "172.17.0.2", "198.51.100.1")
)
ETH0 = 2
BRIDGE = 7


def entry(port, state=TIME_WAIT, *, client=CLIENT, vip=VIP, server=None, is_liberal=False):
    """A connection from this port of a client. ``server`` is the address and the port that DNAT has chosen."""
    original = Direction(socket.IPPROTO_TCP, client, port, vip, 80)
    reply = Direction(socket.IPPROTO_TCP, *(server or (vip, 80)), client, port)
    return Connection(original, reply, conntrack.SEEN_REPLY, state, port.to_bytes(2), is_liberal)


def outgoing(port, state, **fields):
    one = entry(port, state, **fields)
    return one._replace(original=one.reply, reply=one.original)


def key(port):
    return CLIENT + VIP + port.to_bytes(2) + (80).to_bytes(2)


class Kernel:
    """The conntrack table, the sockets and the routes of a backup that forwards packets."""

    def __init__(self):
        self.table = []
        self.sockets = set()
        self.services = set()
        self.devices = {CLIENT: ETH0, VIP: ETH0, OWN: LOOPBACK_INDEX, CONTAINER: BRIDGE}
        self.after_deletion = lambda: None

    def close(self):
        pass

    def finds(self, request):
        return any(address in request for address in self.services)

    def connections(self, _netfilter, *, status=0, mask=0, **_):
        return [one for one in self.table if one.status & mask == status]

    def delete_connections(self, _netfilter, unwanted):
        for one in unwanted:
            self.table.remove(one)
        self.after_deletion()

    def next_hop(self, address):
        if address not in self.devices:
            raise OSError(errno.ENETUNREACH, "no route")
        return self.devices[address], address

    def remaining(self, *cleanups):
        entries.delete_stale(cleanups)
        return [int.from_bytes(one.identity) for one in self.table]


@pytest.fixture
def kernel(monkeypatch, tmp_path):
    made = Kernel()
    (tmp_path / "ip_forward").write_text("1\n")
    monkeypatch.setitem(stale._FORWARDING, 4, tmp_path / "ip_forward")
    monkeypatch.setattr(stale, "next_hop", made.next_hop)
    monkeypatch.setattr(entries, "Netfilter", lambda: made)
    monkeypatch.setattr(conntrack, "connections", made.connections)
    monkeypatch.setattr(conntrack, "delete_connections", made.delete_connections)
    monkeypatch.setattr(entries.sockets, "find_sockets", lambda *_, **__: set(made.sockets))
    return made


def everything(action=Action.DELETE, address=VIP, link=0):
    return Cleanup([address], lambda *_: action, link)


def test_an_entry_stays_if_it_has_a_socket_no_reply_or_another_address_or_if_the_caller_keeps_it(kernel):
    kernel.table = [entry(1), entry(2)._replace(status=0), entry(3, vip=OTHER_VIP), entry(4), entry(5)]
    kernel.sockets = {key(1)}
    cleanup = Cleanup([VIP], lambda one, _: Action.KEEP if one == key(4) else Action.DELETE)
    assert kernel.remaining(cleanup) == [1, 2, 3, 4]


def test_an_open_outgoing_connection_stays_because_it_may_be_one_of_the_master(kernel):
    kernel.table = [outgoing(1, ESTABLISHED), outgoing(2, CLOSE), outgoing(3, ESTABLISHED, is_liberal=True)]
    kernel.table += [entry(4, ESTABLISHED), outgoing(5, CLOSE)]
    kernel.sockets = {key(5)}
    assert kernel.remaining(everything()) == [1, 5]


def test_the_entries_at_the_address_of_a_service_are_left_to_the_detour(kernel):
    kernel.table = [entry(1), entry(2, vip=OTHER_VIP)]
    kernel.services = {VIP}
    assert kernel.remaining(everything(), everything(address=OTHER_VIP)) == [1]


def test_a_socket_that_is_opened_during_the_cleanup_keeps_its_entry(kernel, monkeypatch):
    monkeypatch.setattr(entries, "_BATCH_SIZE", 1)
    kernel.table = [entry(1), entry(2, ESTABLISHED), entry(3)]
    kernel.after_deletion = lambda: kernel.sockets.add(key(2))
    assert kernel.remaining(everything()) == [2]


def test_nothing_is_deleted_if_the_list_of_sockets_may_be_incomplete(kernel, monkeypatch):
    monkeypatch.setattr(entries, "MAX_CONNECTIONS", 2)
    kernel.table = [entry(1)]
    kernel.sockets = {key(2), key(3)}
    assert kernel.remaining(everything()) == [1]


def test_a_cancelled_cleanup_deletes_nothing_and_does_not_stop_that_of_another_group(kernel):
    def decide(one, _):
        cancelled.is_cancelled = one == key(2)
        return Action.DELETE

    cancelled = Cleanup([VIP], decide)
    kernel.table = [entry(1), entry(2), entry(3), entry(4, vip=OTHER_VIP)]
    assert kernel.remaining(cancelled, everything(address=OTHER_VIP)) == [1, 2, 3]


@pytest.mark.parametrize("forwards, remaining", [("1", [2, 3, 4]), ("0", [2])])
@pytest.mark.parametrize("is_master", [False, True])
def test_the_connections_of_local_programs_and_routed_clients_were_not_served_here(
    kernel, tmp_path, is_master, forwards, remaining
):
    (tmp_path / "ip_forward").write_text(f"{forwards}\n")
    kernel.devices[VIP] = LOOPBACK_INDEX if is_master else ETH0
    kernel.table = [entry(port, client=one) for port, one in enumerate((CLIENT, OWN, CONTAINER, NO_ROUTE), 1)]
    assert kernel.remaining(everything(Action.DELETE_IF_SERVED, link=ETH0 if is_master else 0)) == remaining
    assert kernel.remaining(everything()) == []


def test_a_cleanup_as_backup_deletes_nothing_once_the_address_is_back(kernel):
    kernel.devices[VIP] = LOOPBACK_INDEX
    kernel.table = [entry(1, ESTABLISHED)]
    assert kernel.remaining(everything(Action.DELETE_IF_SERVED)) == [1]


@pytest.mark.parametrize("server", [(CONTAINER, 80), (VIP, 8080)], ids=["container", "redirected port"])
@pytest.mark.parametrize(
    "state, is_liberal, is_inherited, is_kept, action",
    [
        (ESTABLISHED, True, True, False, Action.DELETE),
        (ESTABLISHED, True, True, True, Action.KEEP),
        (ESTABLISHED, True, False, False, Action.KEEP),
        (ESTABLISHED, False, True, False, Action.KEEP),
        (TIME_WAIT, True, True, True, Action.DELETE),
        (TIME_WAIT, False, True, False, Action.DELETE_IF_SERVED),
        (TIME_WAIT, False, False, False, Action.KEEP),
    ],
)
def test_a_master_deletes_an_open_dnat_entry_only_if_the_connection_is_now_that_of_its_predecessor(
    server, state, is_liberal, is_inherited, is_kept, action
):
    translated = entry(1, state, server=server, is_liberal=is_liberal)
    assert stale.on_master(translated, is_inherited=is_inherited, is_kept=is_kept) is action
