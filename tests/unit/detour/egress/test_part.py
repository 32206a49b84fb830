"""Egress on one node: from the view and the answers to its probes, to its rules, its connections and its report."""

import errno
import socket
import time
from ipaddress import ip_address

import pytest

from carp_common.documents.departure import DEPARTURE_FILE, REMOVED, REPLACED
from carp_common.documents.detour_view import Frontend, Host, Subnet, View, packed
from carp_common.documents.egress import Block, Egress
from carp_common.documents.schema import write
from carp_common.kernel import nft_decoding as decode
from carp_common.kernel import nft_encoding as nft
from carp_detour.egress.part import EgressPart
from carp_detour.egress.probes import Answer
from carp_detour.egress.proofs import ANSWER_LIFETIME_S
from carp_detour.liveness.snapshot import HostState, HostStatus
from unit.detour.fake_node import UPLINK, Node, alive

OWN, PEER, ROUTER, VIP = "10.0.0.1", "10.0.0.2", "10.0.0.254", "10.0.0.100"
POD = "10.244.0.2"
SERVER = "198.51.100.1", 443
BLOCKS = Block("a", 2000, 2099), Block("b", 3000, 3099)
WEB = Egress("default/web", VIP, BLOCKS, (POD,), ("a", "b"), ("0.0.0.0/0",))
VIEW = View(
    "a",
    (Host("a", (OWN,)), Host("b", (PEER,))),
    addresses=(VIP,),
    subnets=(Subnet(packed(OWN), 24),),
    inside=("10.244.0.0/16",),
)
HEALTHY = alive(b=[PEER])
ANSWERS = {socket.IPPROTO_TCP: Answer.TCP, socket.IPPROTO_UDP: Answer.UDP, socket.IPPROTO_ICMP: Answer.ICMP}
UDP = {"protocol": socket.IPPROTO_UDP}


class EgressNode(Node):
    """Node a, whose probes return unless they are ``lost``."""

    def __init__(self, monkeypatch, folder):
        super().__init__(monkeypatch, OWN)
        self.lost = set()
        self.lost_ports = set()
        self.routes = {}
        """The device and the next hop of destinations that the default route does not cover."""
        self.devices = set()
        self.on_packet = self._answer
        self.before_step = self._expire_answers
        self._answered_at = {}
        self._folder = folder
        monkeypatch.setattr("carp_detour.egress.network.local_addresses", self.kernel.local_addresses)
        monkeypatch.setattr("carp_detour.egress.network.find_uplink", self.kernel.find_uplink)
        monkeypatch.setattr("carp_detour.egress.network.next_hop", self._next_hop)
        monkeypatch.setattr("carp_detour.kernel.proxy._has_device", self.devices.__contains__)
        self.part = EgressPart(folder, self.kernel)

    def show(self, *entries, snapshot=HEALTHY, seconds=0.5, **fields):
        self.part.update(VIEW._replace(egress=entries, **fields), snapshot)
        self.run(seconds)

    def restart(self, departure=REPLACED):
        (self._folder / DEPARTURE_FILE).write_bytes(departure)
        self.part.close(None)
        self.part = EgressPart(self._folder, self.kernel)

    @property
    def table(self):
        return self.netfilter.table("egress")

    @property
    def report(self):
        return write(self.part.status())["egress"][0]

    @property
    def translated(self):
        return {str(ip_address(pod)) for pod in self.table.sets["pods"]}

    @property
    def ranges(self):
        """The ranges of ports in the NAT rules."""
        ranges = set()
        for rule in self.table.chains.get("ports-1", ()):
            loads = [fields for name, fields in decode.expressions(rule) if name == "immediate"]
            ranges.add(tuple(int.from_bytes(decode.value(fields, nft.IMMEDIATE_DATA)) for fields in loads[1:]))
        return ranges

    def use_ports(self, ports):
        for port in ports:
            self.connect((POD, port), SERVER, seen_as=(VIP, port))

    def _next_hop(self, destination, _pod):
        default = UPLINK, destination if VIEW.subnets[0].has(destination) else packed(ROUTER)
        return self.routes.get(str(ip_address(destination)), default)

    def _answer(self, packet):
        answer = Answer.ROUTER if packet[16:20] == packed(ROUTER) else ANSWERS[packet[9]]
        port = packet[24:26] if packet[9] == socket.IPPROTO_ICMP else packet[20:22]
        if answer not in self.lost and int.from_bytes(port) not in self.lost_ports:
            self._answered_at[answer, packet[12:16] + port + bytes(2)] = self.now

    def _expire_answers(self):
        for answer in Answer if self.table else ():
            self.table.sets[answer.value] = {
                key: b""
                for (kind, key), at in self._answered_at.items()
                if kind is answer and self.now < at + ANSWER_LIFETIME_S
            }


@pytest.fixture
def node(monkeypatch, tmp_path):
    return EgressNode(monkeypatch, tmp_path)


def test_a_pod_is_translated_only_after_the_probes_have_returned_from_the_master(node):
    assert write(node.part.status()) == {}
    node.show(WEB, seconds=0)
    assert (node.translated, node.report["reason"]) == (set(), "Pending")
    assert {next_hop for _, next_hop in node.packets} == {VIP}
    node.run(0.15)
    assert (node.translated, node.ranges) == ({POD}, {(2000, 2099)})
    assert write(node.part.status()) == {
        "egress": [
            {
                "service": "default/web",
                "address": VIP,
                "reason": "Translated",
                "portsUsedPercent": 0,
                "portsWanted": 256,
            }
        ],
        "ownAddresses": [OWN],
    }


def test_unchanged_rules_are_renewed_each_second_and_not_written_again(node):
    node.show(WEB)
    commits = node.netfilter.commits
    node.renewals.clear()
    node.run(5)
    assert (node.netfilter.commits, node.renewals) == (commits, [(b"carp-egr", 4), (b"carp-egg", 4)] * 5)


def test_a_change_of_other_services_causes_no_step(node):
    node.show(WEB)
    node.packets.clear()
    node.show(WEB, frontends=(Frontend("default/other", packed("10.96.0.9"), 6, 80, ()),), seconds=0)
    assert node.packets == []


def test_a_pod_that_cannot_be_translated_changes_no_rule(node):
    node.show(WEB)
    commits = node.netfilter.commits
    node.show(WEB._replace(pods=(POD, OWN)))
    assert (node.report["reason"], node.netfilter.commits) == ("HostNetwork", commits)


@pytest.mark.parametrize("lost, named", [({Answer.UDP}, "(UDP)"), ({Answer.TCP, Answer.ICMP}, "(TCP, ICMP)")])
def test_the_report_names_the_probes_that_have_not_returned_for_10_s(node, lost, named):
    node.lost = lost
    node.show(WEB, seconds=9.5)
    assert node.report["reason"] == "Pending"
    node.run(1)
    assert (node.translated, node.report["reason"]) == (set(), "NoReplies")
    assert f"from {VIP} {named}" in node.report["message"]


def test_when_the_probes_stop_returning_only_established_connections_keep_the_address(node):
    node.show(WEB)
    established = node.connect((POD, 1), SERVER, seen_as=(VIP, 2000))
    flows = [node.connect((POD, port), SERVER, seen_as=(VIP, port), **UDP) for port in (2000, 2099)]
    node.lost = set(Answer)
    node.run(9)
    assert (node.translated, node.connections) == ({POD}, [established, *flows])
    node.run(5)
    assert (node.translated, node.connections) == (set(), [established])


def test_a_block_whose_probes_fail_does_not_harm_the_other_block(node):
    node.lost_ports = {4000}
    flow = node.connect((POD, 1), SERVER, seen_as=(VIP, 2050), **UDP)
    node.show(WEB._replace(blocks=(*BLOCKS, Block("a", 4000, 4099))), seconds=11)
    assert (node.report["reason"], node.ranges, node.connections) == ("Translated", {(2000, 2099)}, [flow])


@pytest.mark.parametrize(
    "is_strict, is_master, reason", [(1, 0, "NoReplies"), (0, 0, "Translated"), (1, 1, "Translated")]
)
def test_a_strict_rp_filter_keeps_a_backup_from_using_an_address_of_a_second_network(
    node, is_strict, is_master, reason
):
    node.uplink = node.uplink._replace(is_strict=bool(is_strict))
    node.add_address("10.9.0.1", device=3)
    if is_master:
        node.add_address("10.9.0.100", device=3)
    node.routes["10.9.0.128"] = 3, packed("10.9.0.128")
    entry = WEB._replace(address="10.9.0.100", destinations=("10.9.0.0/24",))
    node.show(entry, subnets=(*VIEW.subnets, Subnet(packed("10.9.0.1"), 24)))
    assert (node.report["reason"], node.translated) == (reason, {POD} if reason == "Translated" else set())
    assert ("rp_filter" in node.report.get("message", "")) == (reason == "NoReplies")


def test_the_rules_follow_a_change_of_rp_filter(node):
    node.show(WEB)
    loose = dict(node.table.chains)
    node.uplink = node.uplink._replace(is_strict=True)
    node.run(1)
    assert node.table.chains != loose
    assert node.report["reason"] == "Translated"


@pytest.mark.parametrize(
    "route", [(7, packed("10.7.0.254")), (UPLINK, packed(PEER))], ids=["other device", "by a node"]
)
def test_a_destination_with_another_route_is_reported(node, route):
    entry = WEB._replace(destinations=("198.51.100.1/32",))
    node.show(entry)
    complete = dict(node.table.chains)
    node.routes[SERVER[0]] = route
    node.run(1)
    assert node.report["reason"] == "OtherInterface"
    assert f"198.51.100.1/32 does not lead out through the network of {VIP}" in node.report["message"]
    assert node.table.chains != complete


@pytest.mark.parametrize("is_answered", [True, False])
def test_a_node_outside_the_network_of_the_address_pings_its_router(node, is_answered):
    node.lost = set() if is_answered else {Answer.ROUTER}
    node.show(WEB._replace(address="203.0.113.5"), seconds=11)
    assert {next_hop for _, next_hop in node.packets} == {ROUTER}
    assert node.report["reason"] == ("Translated" if is_answered else "NoReplies")
    assert is_answered or f"router {ROUTER} does not answer pings from 203.0.113.5" in node.report["message"]


@pytest.mark.parametrize(
    "snapshot, asked",
    [
        (HEALTHY, {PEER}),
        (HEALTHY._replace(hosts={"b": HostStatus(HostState.SILENT)}), set()),
        (alive(b=[]), set()),
    ],
    ids=["alive", "silent", "no detour"],
)
def test_the_master_asks_the_nodes_whose_detours_answer(node, snapshot, asked):
    node.add_address(VIP)
    node.show(WEB, snapshot=snapshot)
    node.packets.clear()
    node.run(1)
    assert {next_hop for _, next_hop in node.packets} == asked
    assert (node.report["reason"], node.report["master"], node.report["nodes"]) == ("Translated", True, ["a", "b"])


def test_a_backup_without_pods_passes_replies_and_reports_only_its_addresses(node):
    for address in (VIP[:-1] + "7", "127.0.0.1", "169.254.1.1", "10.244.0.1", "fe80::1", "10.0.0.101"):
        node.add_address(address)
    node.show(WEB._replace(pods=()), addresses=(VIP, "10.0.0.101"), inside=("10.244.0.0/16", "10.0.0.107"))
    assert set(node.table.sets["addresses"]) == {packed(VIP)}
    assert write(node.part.status()) == {"ownAddresses": [OWN, "10.0.0.107"]}


def test_flows_that_began_with_the_address_of_the_node_start_again_if_the_rules_translate_them(node):
    node.routes["203.0.113.9"] = UPLINK, packed(PEER)
    kept = [
        node.connect((POD, 1), SERVER, seen_as=(OWN, 1)),
        node.connect((POD, 2), ("10.244.1.5", 53), seen_as=(OWN, 2), **UDP),
        node.connect((POD, 3), ("203.0.113.9", 53), seen_as=(OWN, 3), **UDP),
        node.connect(("10.244.0.3", 4), SERVER, seen_as=(OWN, 4), **UDP),
    ]
    flow = node.connect((POD, 5), SERVER, seen_as=(OWN, 5), **UDP)
    node.show(WEB, seconds=0)
    assert node.connections == [*kept, flow]
    node.run(0.5)
    assert node.connections == kept


def test_connections_are_compared_with_the_rules_again_only_after_another_program_has_removed_them(node):
    node.show(WEB)
    flow = node.connect((POD, 5), SERVER, seen_as=(OWN, 5), **UDP)
    node.show(WEB._replace(blocks=(*BLOCKS, Block("a", 4000, 4099))), seconds=3)
    assert node.connections == [flow]
    node.netfilter.tables.clear()
    node.run(1)
    assert (node.translated, node.connections) == ({POD}, [])


MORE_BLOCKS = (*BLOCKS, Block("a", 4000, 4099))
CHANGES = {
    "block withdrawn": {"blocks": MORE_BLOCKS[1:]},
    "block moved": {"blocks": (Block("b", 2000, 2099), *MORE_BLOCKS[1:])},
    "pod gone": {"pods": ("10.244.0.3",)},
    "other address": {"address": "10.0.0.101"},
    "port of a Service": {"service_ports": (2000, 2099)},
}


@pytest.mark.parametrize("change", CHANGES)
def test_a_connection_whose_replies_no_longer_arrive_is_ended(node, change):
    entry = WEB._replace(blocks=MORE_BLOCKS)
    node.show(entry)
    node.use_ports([2000, 2099])
    node.run(1)
    assert len(node.connections) == 2
    node.show(entry._replace(**CHANGES[change]))
    assert node.connections == []


def test_narrower_destinations_end_only_the_flows_outside_them(node):
    node.show(WEB)
    kept = [
        node.connect((POD, 1), SERVER, seen_as=(VIP, 2001), **UDP),
        node.connect((POD, 2), ("203.0.113.9", 80), seen_as=(VIP, 2002)),
    ]
    node.connect((POD, 3), ("203.0.113.9", 53), seen_as=(VIP, 2003), **UDP)
    node.show(WEB._replace(destinations=("198.51.100.0/24",)))
    assert node.connections == kept


@pytest.mark.parametrize("has_restarted", [False, True])
def test_the_end_of_egress_removes_the_rules_and_the_translated_connections(node, has_restarted):
    node.show(WEB)
    plain = node.connect((POD, 1), SERVER, seen_as=(OWN, 1))
    node.use_ports([2000])
    if has_restarted:
        node.restart()
    node.show()
    assert (node.table, node.connections, write(node.part.status())) == (None, [plain], {})
    node.lost = set(Answer)
    node.run(5)
    node.show(WEB, seconds=0)
    assert (node.translated, node.report["reason"]) == (set(), "Pending")


def test_the_next_process_continues_without_waiting_for_probes(node):
    node.show(WEB._replace(pods=(POD, "10.244.0.3")))
    node.use_ports([2000])
    node.connect(("10.244.0.3", 1), SERVER, seen_as=(VIP, 2001))
    node.restart()
    node.run(5)
    node.show(WEB, seconds=0)
    assert (node.translated, node.report["reason"]) == ({POD}, "Translated")
    assert [connection.original.source for connection in node.connections] == [packed(POD)]


def test_the_rules_go_with_a_pod_that_is_not_replaced(node):
    node.show(WEB)
    node.restart(REMOVED)
    assert node.table is None


def test_without_a_word_of_the_agent_the_rules_stay_for_ten_minutes(node, monkeypatch):
    node.show(WEB)
    monkeypatch.setattr("carp_detour.departure._WAIT_S", 0)
    transactions = []
    node.netfilter.refuses = transactions.append
    node.part.close(None)
    assert node.translated == {POD}
    assert [b"guard-lease" in one and (600_000).to_bytes(8) in one for one in transactions] == [True]


def test_a_node_whose_proxy_has_become_unsupported_still_follows_the_end_of_egress(node):
    node.show(WEB)
    node.show(problem="kube-proxy uses IPVS", of_agent=VIEW._replace(egress=(WEB,)))
    assert node.translated == {POD}
    node.show(problem="kube-proxy uses IPVS", of_agent=VIEW)
    assert node.table is None


def test_a_node_whose_proxy_is_unsupported_gets_the_guard_alone(node):
    node.show(problem="kube-proxy uses IPVS", of_agent=VIEW._replace(egress=(WEB,)), seconds=11)
    assert node.table.chains["refuse"]
    assert (node.packets, "sent" in node.table.chains) == ([], False)


def test_a_slow_start_does_not_use_up_the_time_that_connections_wait_for_ports(node):
    node.show(WEB._replace(pods=(), blocks=(), is_starting=True), seconds=15)
    assert node.table.chains["hold"]
    node.show(WEB._replace(blocks=()))
    assert not node.table.chains["hold"] + node.table.chains["refuse"]


def test_a_node_that_cannot_read_its_pods_translates_and_says_what_leaks(node):
    node.show(WEB._replace(problem="the agent cannot read pods"))
    assert (node.translated, node.report["reason"]) == ({POD}, "Unsupported")
    assert node.report["message"].endswith("have the node's address: the agent cannot read pods")


def test_a_kernel_without_an_option_gets_the_guard_alone_and_only_once(node):
    node.netfilter.refuses = lambda transaction: OSError(errno.ENOENT, "no") if b"reject\0" in transaction else None
    node.show(WEB)
    commits = node.netfilter.commits
    node.run(15)
    assert node.table.chains["guarded"]
    assert (node.netfilter.commits, "it drops the connections" in node.report["message"]) == (commits, True)


def test_a_problem_of_the_view_leaves_the_rules_alone_until_it_ends(node):
    node.show(WEB)
    node.show(problem="the agent is silent", seconds=5)
    assert node.translated == {POD}
    node.show()
    assert node.table is None


@pytest.mark.parametrize(
    "missing, option",
    [(b"fib\0", "CONFIG_NFT_FIB_IPV4"), (b"reject\0", "CONFIG_NFT_REJECT"), (b"", "refuses the rules")],
)
def test_rules_that_the_kernel_refuses_are_reported_and_tried_again(node, missing, option):
    error = OSError(errno.ENOENT if missing else errno.EPERM, "no")
    node.show(WEB)
    node.netfilter.tables.clear()
    node.netfilter.refuses = lambda transaction: error if missing in transaction or b"egress" in transaction else None
    node.run(1)
    (problem,) = write(node.part.status())["problems"]
    assert (node.report["reason"], option in problem, option in node.report["message"]) == ("Unsupported", True, True)
    node.netfilter.refuses = lambda _: None
    node.run(1.5)
    assert (node.report["reason"], "problems" in write(node.part.status())) == ("Translated", False)


def test_a_node_with_cilium_gets_only_the_guard_but_still_reports_that_it_is_master(node):
    node.devices.add("cilium_host")
    node.add_address(VIP)
    node.show(WEB)
    assert (node.report["reason"], node.report["master"]) == ("Unsupported", True)
    assert (bool(node.table.chains["guarded"]), "sent" in node.table.chains) == (True, False)
    assert "Cilium" in node.report["message"]


# ---- ports ---------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "used, percent, reason", [(9, 0, "Translated"), (89, 80, "Translated"), (90, 90, "NoFreePorts")]
)
def test_a_node_reports_how_full_its_block_is(node, used, percent, reason):
    node.show(WEB)
    node.use_ports(range(2000, 2000 + used))
    node.connect((POD, 1), ("203.0.113.9", 80), seen_as=(VIP, 2099))
    node.run(3)
    assert (node.report.get("portsUsedPercent", 0), node.report["reason"]) == (percent, reason)
    assert reason == "Translated" or VIP in node.report["message"]


def test_the_percentage_follows_a_peak_for_10_s_and_the_request_for_ports_for_10_minutes(node):
    node.use_ports(range(2000, 2300))
    node.show(WEB._replace(blocks=(Block("a", 2000, 2999),)))
    node.run(3)
    node.connections.clear()
    reported = []
    for seconds in (7, 6):
        node.run(seconds)
        reported.append((node.report.get("portsUsedPercent", 0), node.report["portsWanted"]))
    node.now += 600
    node.run(1)
    assert (*reported, node.report["portsWanted"]) == ((30, 768), (0, 768), 256)


def test_a_draining_block_gets_no_new_connection_and_is_reported_when_its_last_one_has_ended(node):
    node.use_ports([2000])
    node.show(WEB._replace(blocks=(Block("a", 2000, 2099, True), Block("a", 4000, 4099))), seconds=3)
    assert (node.ranges, "emptyBlocks" in node.report) == ({(4000, 4099)}, False)
    node.connections.clear()
    node.run(3)
    assert node.report["emptyBlocks"] == [2000]


def test_a_draining_block_is_not_given_back_while_it_is_the_only_one(node):
    node.show(WEB._replace(blocks=(Block("a", 2000, 2099, True),)), seconds=5)
    assert (node.ranges, "emptyBlocks" in node.report) == ({(2000, 2099)}, False)


def test_new_connections_prefer_the_emptier_block(node):
    def chance_of_first_block():
        limits = [fields for name, fields in decode.expressions(node.table.chains["ports-1"][0]) if name == "cmp"]
        return int.from_bytes(decode.value(limits[-1], nft.CMP_DATA)) / 2**32

    node.show(WEB._replace(blocks=MORE_BLOCKS))
    assert chance_of_first_block() == 0.5
    node.use_ports(range(2000, 2080))
    node.run(4)
    assert chance_of_first_block() == pytest.approx(2 / 28)


@pytest.mark.parametrize("cost_s, is_filling, pause_s", [(0, False, 2), (1, False, 25), (1, True, 3)])
def test_counting_takes_a_bounded_share_of_the_processor(node, monkeypatch, cost_s, is_filling, pause_s):
    counted_at = []

    def count(_netfilter, **options):
        if "status" in options:
            counted_at.append(node.now)
        return node.connections

    node.show(WEB)
    monkeypatch.setattr("carp_common.kernel.conntrack.connections", count)
    monkeypatch.setattr(time, "thread_time", lambda: 5 + cost_s * len(counted_at))
    node.use_ports(range(2000, 2080 if is_filling else 2001))
    node.run(30)
    assert counted_at[1] - counted_at[0] == pytest.approx(pause_s)
