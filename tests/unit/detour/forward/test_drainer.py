"""When a node writes its ring, which addresses it claims, and what it reports about draining connections."""

import errno

import pytest

from carp_common.documents.departure import DEPARTURE_FILE, REMOVED, REPLACED
from carp_common.documents.detour_view import Endpoint, Frontend, Host, Spread, Subnet, View, packed
from carp_common.documents.schema import write
from carp_common.kernel import nft_encoding as nft
from carp_detour.forward import ring_rules
from carp_detour.forward.drainer import Drainer
from carp_detour.liveness.claims import Claims, of_addresses
from carp_detour.liveness.snapshot import HostState, HostStatus, Silence
from unit.detour.fake_node import Node, alive

VIP, VIP6 = "10.0.0.100", "fd00::101"
OWN, PEER = ("10.0.0.1", "fd00::1"), ("10.0.0.2", "fd00::2")
CLIENT = "10.0.0.200", 40000
VIEW = View(
    "a",
    (Host("a", OWN), Host("b", PEER)),
    frontends=(Frontend("default/web", packed(VIP), 6, 80, (Endpoint(packed("10.244.0.1"), 80, "a"),)),),
    addresses=(VIP,),
    subnets=(Subnet(packed(OWN[0]), 24), Subnet(packed(OWN[1]), 64)),
)
DUAL_STACK = VIEW._replace(addresses=(VIP, VIP6))


def claims(connections=(), master=()):
    return of_addresses(map(packed, connections), map(packed, master))


def peer_claims(*addresses, **results):
    snapshot = alive(b=PEER)
    return snapshot._replace(probes=snapshot.probes._replace(claims=dict.fromkeys(PEER, claims(addresses)), **results))


class RingNode(Node):
    def __init__(self, monkeypatch, folder):
        super().__init__(monkeypatch, *OWN)
        self.written = []
        """The ring, the uplink and the claims of each write."""
        build = ring_rules.build

        def record(ring, uplink, claimed, copier):
            self.written.append((ring, uplink, claimed))
            return build(ring, uplink, claimed, copier)

        monkeypatch.setattr(ring_rules, "build", record)
        self.part = Drainer(folder, self.kernel)

    def show(self, view=VIEW, snapshot=None, seconds=1.5):
        self.part.update(view, snapshot or peer_claims())
        self.run(seconds)

    def tick(self, times=1):
        for _ in range(times):
            self.run(1)
            if not self.part.is_idle:  # The loop of the detour skips an idle part.
                self.part.tick()
            self.run()

    def claims(self, size=4):
        return [claimed for ring, _, claimed in self.written if len(ring.own) == size][-1]


@pytest.fixture
def node(monkeypatch, tmp_path):
    return RingNode(monkeypatch, tmp_path)


def test_a_new_detour_listens_to_the_other_nodes_before_it_writes_its_ring(node):
    node.show(seconds=0.85)
    assert (node.part.rings, "received" in node.netfilter.table("older").chains) == ([], False)
    node.run(0.2)
    assert [(ring.services, uplink) for ring, uplink, _ in node.written] == [({packed(VIP)}, node.uplink)]
    assert write(node.part.status()) == {"olderConnections": 0, "hasAddresses": False, "neighbors": [PEER[0]]}


def test_the_thread_sleeps_until_the_next_renewal_which_writes_nothing(node):
    node.show()
    commits = node.netfilter.commits
    node.renewals.clear()
    node.run(10)
    assert node.renewals == []
    node.tick()
    assert (node.netfilter.commits, set(node.renewals)) == (commits, {(b"carp-rng", 4)})


def test_the_hold_for_a_silent_node_is_renewed(node):
    silent = peer_claims(VIP)._replace(hosts={"b": HostStatus(HostState.SILENT, Silence.MISSING)})
    node.show(snapshot=silent)
    node.tick()
    assert set(node.netfilter.table("older").sets["awaited"]) == {packed(VIP)}
    assert ((b"carp-awt", 4) in node.renewals, write(node.part.status())["neighbors"]) == (True, [])


def test_a_node_claims_an_address_until_its_last_connection_has_ended(node):
    node.add_address(VIP)
    node.connect(CLIENT, (VIP, 80))
    node.show()
    assert (node.claims(), write(node.part.status())["hasAddresses"]) == (claims([VIP], [VIP]), True)
    node.remove_address(VIP)
    node.tick(4)
    assert (node.claims(), write(node.part.status())["olderConnections"]) == (claims([VIP]), 1)
    node.connections.clear()
    node.tick(2)
    assert (node.claims(), write(node.part.status())["olderConnections"]) == (Claims(), 0)


def test_a_new_master_writes_its_claim_before_it_counts(node, monkeypatch):
    claimed_at_count = []
    node.add_address(VIP6)
    node.show(DUAL_STACK)
    assert (node.claims(4), node.claims(16)) == (Claims(), claims([VIP6], [VIP6]))
    monkeypatch.setattr(
        "carp_common.kernel.conntrack.connections", lambda *_, **__: claimed_at_count.append(node.claims()) or []
    )
    node.remove_address(VIP6)
    node.add_address(VIP)
    node.tick()
    assert claimed_at_count == [claims([VIP], [VIP])]


@pytest.mark.parametrize(
    "members, problem, is_claimed", [("ab", "", True), ("b", "", False), ("b", "the agent is silent", True)]
)
def test_a_node_claims_a_spread_address_of_which_it_may_get_a_share(node, members, problem, is_claimed):
    node.show(VIEW._replace(spread=(Spread((VIP,), tuple(members)),), problem=problem))
    assert node.claims() == claims([VIP] * is_claimed)


def test_the_ring_follows_the_claims_of_other_nodes_and_goes_with_the_last_address(node):
    node.show()
    node.show(snapshot=peer_claims(VIP), seconds=0)
    assert [ring.claimants for ring in node.part.rings] == [{packed(VIP): (packed(PEER[0]),)}]
    snapshot = peer_claims()
    node.show(snapshot=snapshot)
    node.show(VIEW._replace(addresses=()), snapshot, seconds=0)
    assert (node.part.rings, node.netfilter.table("older")) == ([], None)
    node.show(seconds=0.5)
    assert node.part.rings == []
    node.run(1)
    assert len(node.part.rings) == 1


@pytest.mark.parametrize("frontends, port", [(VIEW.frontends, 80), ((), 9)])
def test_each_renewal_tests_the_firewall_once_with_a_segment_for_the_neighbor(node, frontends, port):
    node.show(VIEW._replace(frontends=frontends))
    node.packets.clear()
    node.tick(3)
    assert [(packet[16:20], packet[22:24], via) for packet, via in node.packets] == [
        (packed(VIP), port.to_bytes(2), PEER[0])
    ] * 3


def test_the_warning_about_a_filtered_node_comes_and_goes_and_is_given_once_for_both_families(node):
    filtered = peer_claims(VIP, VIP6, reached=frozenset(), filtered=frozenset(PEER))
    node.show(DUAL_STACK, filtered)
    node.tick()
    (warning,) = write(node.part.status())["handoverWarnings"]
    assert ("connections of b are reset" in warning, node.part.status().problems) == (True, ())
    node.show(DUAL_STACK, peer_claims(VIP, VIP6))
    assert "handoverWarnings" not in write(node.part.status())


@pytest.mark.parametrize("missing, option", [([b"fib"], "FIB"), ([b"dup", b"TEE"], "DUP")])
def test_each_family_reports_the_option_that_the_kernel_lacks(node, missing, option):
    error = OSError(errno.ENOENT, "no")
    node.netfilter.refuses = lambda messages: error if any(name + b"\0" in messages for name in missing) else None
    node.show(DUAL_STACK)
    status = write(node.part.status())
    assert status["handoverWarnings"] == status["problems"]
    for version, problem in zip((4, 6), status["problems"], strict=True):
        assert (f"over IPv{version} " in problem, f"CONFIG_NFT_{option}_IPV{version}" in problem) == (True, True)


def test_the_rules_that_outlive_a_pod_forward_to_nodes_that_have_no_claim_yet(node, tmp_path):
    node.show()
    node.add_address(VIP)
    (tmp_path / DEPARTURE_FILE).write_bytes(REPLACED)
    node.part.close(VIEW)
    assert node.written[-1][0].claimants == {packed(VIP): (packed(PEER[0]),)}
    assert node.claims() == claims([VIP], [VIP])._replace(is_draining=True)
    assert node.netfilter.table("older")


def test_a_pod_that_is_removed_leaves_no_table(node, tmp_path):
    node.show(DUAL_STACK)
    assert node.netfilter.table("older", nft.IPV6)
    (tmp_path / DEPARTURE_FILE).write_bytes(REMOVED)
    node.part.close(VIEW)
    assert not node.netfilter.tables


@pytest.mark.parametrize("has_labels", [True, False])
def test_a_kernel_without_conntrack_labels_gets_the_other_rules(node, monkeypatch, has_labels):
    commit = node.netfilter.commit

    def refuse_labels(messages):
        if not has_labels and nft.ct(13) in b"".join(messages):  # NFT_CT_LABELS
            raise OSError(errno.EOPNOTSUPP, "Operation not supported")
        commit(messages)

    monkeypatch.setattr(node.netfilter, "commit", refuse_labels)
    node.show(VIEW._replace(spread=(Spread((VIP,), ("a", "b")),)))
    node.tick(3)
    assert node.part.status().problems == ()
    assert [bool(ring.spread) for ring, *_ in node.written] == [has_labels]
