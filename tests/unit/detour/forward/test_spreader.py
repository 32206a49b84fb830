"""Where the rules of a master send the clients of a spread address, and what the master reports."""

import errno
from collections import Counter
from ipaddress import ip_address

import pytest

from carp_common.documents.detour_view import Endpoint, Host, Rank, SkipReason, packed
from carp_common.documents.schema import write
from carp_common.kernel import conntrack
from carp_common.kernel import nft_decoding as decode
from carp_common.kernel import nft_encoding as nft
from carp_detour.avoid.proxy_pods import ProxyReader, Search
from carp_detour.forward import own_pods
from carp_detour.liveness.claims import Claims
from carp_detour.liveness.snapshot import HostState, HostStatus
from unit.detour.fake_node import alive, search
from unit.detour.forward.fake_master import HEALTHY, NODES, SCTP, TCP, UDP, VIP, VIP6, Master, frontend


@pytest.fixture
def master(monkeypatch):
    return Master(monkeypatch)


@pytest.mark.parametrize("address", [VIP, VIP6])
def test_tcp_slots_follow_the_pods_and_udp_slots_stay(master, address):
    udp = frontend(protocol=UDP, address=address)
    master.show(frontend(address=address), udp)
    before = master.owners(udp)
    assert set(before) == set("abc")
    tcp = frontend("abbb", address=address)
    master.show(tcp, frontend("abbb", UDP, address))
    assert (Counter(master.owners(tcp)), master.owners(udp)) == ({"a": 128, "b": 384}, before)
    assert master.report == {
        "addresses": [address],
        "nodes": [
            {"name": "a", "slots": 128},
            {"name": "b", "slots": 384},
            {"name": "c", "slots": 0, "reason": "NoPod"},
        ],
    }


def test_a_master_with_all_pods_forwards_only_udp(master):
    tcp, udp = frontend("a"), frontend("a", UDP)
    master.show(tcp, udp)
    assert (master.chain(tcp)[1], set(master.owners(udp))) == (None, set("abc"))


def test_a_silent_node_loses_its_slots_and_no_unused_chain_stays(master):
    web = frontend()
    master.show(web)
    chains = len(master.chain(web)[0].chains)
    master.show(web, snapshot=HEALTHY._replace(hosts=HEALTHY.hosts | {"c": HostStatus(HostState.SILENT)}))
    assert (Counter(master.owners(web)), len(master.chain(web)[0].chains)) == ({"a": 256, "b": 256}, chains)
    assert master.report["nodes"][-1] == {"name": "c", "slots": 0, "reason": "Avoided"}


def test_addresses_with_the_same_owners_share_a_chain_and_a_report_and_a_new_one_leaves_them_alone(master):
    first, second, third = frontend(), frontend(address="10.0.0.101"), frontend("ab", address="10.0.0.102")
    master.add_address("10.0.0.101")
    master.show(first, second)
    table, chain = master.chain(first)
    rules = list(table.chains[chain])
    master.show(second, first, third)
    assert master.chain(first) == master.chain(second) == (table, chain) != master.chain(third)
    assert (table.chains[chain], master.report["addresses"]) == (rules, [VIP, "10.0.0.101"])


def test_clients_follow_a_node_to_its_new_address(master):
    master.show(frontend("b"))
    hosts = Host("a", NODES["a"]), Host("b", NODES["c"])
    master.show(frontend("b"), hosts=hosts, snapshot=alive(b=NODES["c"]))
    assert set(master.owners(frontend())) == {"c"}


def test_a_backup_has_the_rules_and_reports_as_soon_as_it_is_master(master):
    master.remove_address(VIP)
    master.show(frontend())
    assert (set(master.owners(frontend())), write(master.part.status())) == (set("abc"), {})
    master.add_address(VIP)
    master.part.tick()
    assert master.report["addresses"] == [VIP]


def test_a_renewal_extends_the_leases_of_the_families_in_use_without_a_transaction(master):
    master.show(frontend(address=VIP6))
    commits = master.netfilter.commits
    master.renewals.clear()
    master.part.tick()
    assert (master.netfilter.commits, master.renewals) == (commits, [(b"kubecarp", 6), (b"carp-own", 6)])


def test_the_rules_are_complete_after_another_program_has_removed_them(master):
    master.show(frontend())
    before = master.owners(frontend())
    master.netfilter.tables.clear()
    master.part.tick()
    assert master.owners(frontend()) == before


@pytest.mark.parametrize("has_affinity, hashed_bytes", [(True, 4), (False, 8)])
def test_session_affinity_hashes_only_the_address_of_the_client(master, has_affinity, hashed_bytes):
    web = frontend(has_affinity=has_affinity)
    master.show(web)
    table, chain = master.chain(web)
    (hashing,) = (fields for name, fields in decode.expressions(table.chains[chain][-1]) if name == "hash")
    assert int.from_bytes(hashing[3]) == hashed_bytes  # NFTA_HASH_LEN
    assert ("affinity" in master.report.get("note", "")) == has_affinity


@pytest.mark.parametrize("has_affinity", [False, True])
def test_udp_over_ipv4_stays_with_a_master_whose_pods_have_a_smaller_mtu(master, has_affinity):
    master.has_smaller_mtu = True
    frontends = [
        frontend("abc", kind, address, has_affinity=has_affinity) for address in (VIP, VIP6) for kind in (TCP, UDP)
    ]
    master.show(*frontends)
    assert [len(set(master.owners(one))) for one in frontends] == [3, 1, 3, 3]
    notes = {report["addresses"][0]: report.get("note", "") for report in write(master.part.status())["spread"]}
    assert ["MTU" in notes[VIP], "affinity; the master" in notes[VIP], "MTU" in notes[VIP6]] == [
        True,
        has_affinity,
        False,
    ]


TERMINATING = Endpoint(packed("10.244.0.9"), 8080, "a", Rank.TERMINATING)


@pytest.mark.parametrize(
    "web, fields, pods",
    [
        (frontend("aab"), {}, {"10.244.0.1", "10.244.0.2"}),
        (frontend(endpoints=(*frontend("ab").endpoints, TERMINATING)), {}, {"10.244.0.1"}),
        (frontend("bc"), {}, set()),
        (frontend(has_affinity=True), {}, set()),
        (frontend(), {"is_followed": False}, set()),
        (frontend(), {"members": "ab"}, set()),
    ],
)
def test_a_node_serves_its_tcp_slots_from_its_own_ready_pods_if_all_pods_still_get_equal_shares(
    master, web, fields, pods
):
    udp = frontend("ccca", UDP)
    cluster_ip = frontend("cccca", address="10.96.0.1", external=False)
    master.show(web, udp, cluster_ip, **fields)
    assert master.own_pods == pods


@pytest.mark.parametrize(
    "is_current, is_found, is_served",
    [
        pytest.param(True, [True, False], [True, False], id="kube-proxy drops the pod"),
        pytest.param(False, [False, True], [True, True], id="kube-proxy learns of it late"),
        pytest.param(True, [False] * 3, [True] * 3, id="kube-proxy is out of date"),
        pytest.param(False, [False, False, True], [True, False, True], id="it is gone before the first search"),
    ],
)
def test_a_node_leaves_out_an_own_pod_that_kube_proxy_lacks(master, monkeypatch, is_current, is_found, is_served):
    answers = iter(is_found)
    monkeypatch.setattr(ProxyReader, "poll", lambda _, pods, _now: Search(pods, pods if next(answers) else frozenset()))
    served = []
    for _ in is_found:
        master.show(frontend(), is_current=is_current)
        served.append(master.own_pods == {"10.244.0.1"})
    assert served == is_served


def test_a_new_pod_with_a_former_address_is_not_dropped_after_one_search(master, monkeypatch):
    finished = iter([True, False, True])
    monkeypatch.setattr(
        ProxyReader, "poll", lambda _, pods, _now: Search(pods, frozenset()) if next(finished) else None
    )
    for web in frontend(), frontend("b"), frontend():
        master.show(web, is_current=False)
    assert master.own_pods == {"10.244.0.1"}


def test_an_interrupted_search_neither_drops_an_own_pod_nor_brings_it_back(master, monkeypatch):
    def pods_after(*, finds, is_complete):
        monkeypatch.setattr(ProxyReader, "poll", lambda _, pods, _now: search(pods, finds, is_complete))
        return settled(master, frontend())

    pod = {packed("10.244.0.1")}
    assert pods_after(finds=pod, is_complete=True) == pods_after(finds=set(), is_complete=False) == {"10.244.0.1"}
    assert pods_after(finds=set(), is_complete=True) == pods_after(finds=set(), is_complete=False) == set()
    assert pods_after(finds=pod, is_complete=False) == {"10.244.0.1"}


def test_with_the_policy_local_a_node_translates_only_until_kube_proxy_has_its_pods(master, monkeypatch):
    found = set()
    monkeypatch.setattr(ProxyReader, "poll", lambda _, pods, _now: Search(pods, pods & found))
    master.show(frontend(policy_local=True))
    assert master.own_pods == {"10.244.0.1"}
    assert not any(b"masq\0" in rule for rule in master.netfilter.table("own-pods", nft.INET).chains["leaving"])
    found.update(map(packed, ["10.244.0.1", "10.244.0.2"]))
    assert settled(master, frontend("aab", policy_local=True)) == set()
    assert settled(master, frontend(policy_local=True)) == {"10.244.0.1"}, "kube-proxy still has a former pod"
    found.remove(packed("10.244.0.2"))
    assert settled(master, frontend(policy_local=True)) == set()


def settled(master, web, **fields):
    """The own pods in use after several searches."""
    for _ in range(4):
        master.show(web, **fields)
    return master.own_pods


@pytest.mark.parametrize("fields", [{"is_current": False}, {"members": "ab"}, {"is_followed": False}])
@pytest.mark.parametrize("is_behind", [True, False], ids=["kube-proxy is behind", "the view is behind"])
def test_a_node_does_not_forget_which_of_the_two_is_out_of_date(master, monkeypatch, fields, is_behind):
    found = set() if is_behind else {packed("10.244.0.1")}
    monkeypatch.setattr(ProxyReader, "poll", lambda _, pods, _now: Search(pods, pods & found))
    settled(master, frontend())
    found.clear()
    pods = {"10.244.0.1"} if is_behind else set()
    assert settled(master, frontend(), **fields) == (set() if "is_followed" in fields else pods)
    assert settled(master, frontend()) == pods


@pytest.mark.parametrize("flag, reason", [("is_draining", "Draining"), ("misses_acks", "Filtered")])
def test_a_node_can_refuse_slots_in_its_replies_and_so_can_the_master(master, flag, reason):
    probes = HEALTHY.probes._replace(claims={NODES["c"][0]: Claims(**{flag: True})})
    master.show(frontend(), snapshot=HEALTHY._replace(probes=probes), draining_families=(4,))
    assert set(master.owners(frontend())) == {"b"}
    assert [node.get("reason") for node in master.report["nodes"]] == [None, "Draining", reason]


def test_the_rules_for_own_pods_apply_only_to_assigned_packets_and_only_while_they_are_renewed(master):
    master.show(frontend())
    table = master.netfilter.table("own-pods", nft.INET)

    def steps(chain):
        return [dict(decode.expressions(rule)) for rule in table.chains[chain][1:]]  # The first disables a saved copy.

    for chain in ("received", "leaving"):
        lease = steps(chain)[0]
        assert (lease["lookup"][nft.LOOKUP_SET], any(lease["lookup"][nft.LOOKUP_FLAGS])) == (b"lease\0", True)
        assert "immediate" in lease
    assert {"ct", "immediate"} <= steps("leaving")[1].keys()
    ttls = [decode.value(rule["cmp"], nft.CMP_DATA)[0] for rule in steps("received")[1:]]
    assert ttls == [233, 234, 233, 234]
    assert all(b"external\0" in rule for rule in table.chains["received"][2:])
    assert len(table.sets["lease"]) == 2


@pytest.mark.parametrize(
    "frontends, field, text",
    [
        ([frontend(protocol=SCTP)], "problem", "only SCTP ports"),
        ([frontend("", policy_local=True, skip_reason=SkipReason.TOO_LARGE)], "problem", "default/web has too many"),
        ([frontend("", skip_reason=SkipReason.TOO_LARGE)], "note", "because the Service has too many endpoints"),
        ([frontend("ab"), frontend("bc", port=81)], "note", "pods on different nodes"),
        ([frontend(), frontend(service="default/twin")], "note", "pods on different nodes"),
        ([frontend(["a", ""])], "note", "runs on another host,"),
        ([frontend("abd")], "note", "runs on d,"),
    ],
)
def test_the_report_says_why_the_slots_do_not_follow_the_pods(master, frontends, field, text):
    master.show(*frontends)
    assert master.report.keys() == {"addresses", "nodes", field}
    assert text in master.report[field]
    assert len(set(master.owners(frontends[0]))) == (1 if field == "problem" else 3)


def test_a_master_without_an_internal_ip_in_the_family_serves_alone(master):
    master.show(frontend(address=VIP6), hosts=(Host("a", NODES["a"][:1]), Host("b", NODES["b"])))
    assert "a has no InternalIP" in master.report["problem"]


def refuse(*expressions):
    error = OSError(errno.ENOENT, "no")
    return lambda transaction: error if any(name + b"\0" in transaction for name in expressions) else None


def test_a_kernel_without_dup_forwards_through_one_chain_for_each_node(master):
    master.netfilter.refuses = refuse(b"dup")
    for hosts in ("ab", "abc", "ac"):
        master.show(frontend(hosts))
        assert set(master.owners(frontend())) == set(hosts)
    for _ in range(2):
        table, _ = master.chain(frontend())
        assert len(table.chains[f"to-{packed(NODES['c'][0]).hex()}"]) == 1
        master.netfilter.tables.clear()
        master.part.tick()


@pytest.mark.parametrize(
    "missing, option", [([b"hash"], "NFT_HASH"), ([b"fib"], "NFT_FIB_IPV"), ([b"dup", b"TEE"], "NFT_DUP_IPV")]
)
def test_the_report_names_the_option_that_the_kernel_lacks_for_each_family(master, missing, option):
    master.netfilter.refuses = refuse(*missing)
    master.show(frontend(policy_local=True), frontend(address=VIP6, policy_local=True))
    reports = write(master.part.status())["spread"]
    assert sorted(address for report in reports for address in report["addresses"]) == [VIP, VIP6]
    for report in reports:
        family = "" if "HASH" in option else ip_address(report["addresses"][0]).version
        assert f"CONFIG_{option}{family}" in report["problem"]


def test_the_lease_of_the_own_pods_is_renewed_by_a_transaction_if_no_datagram_can_be_sent(master, monkeypatch):
    master.show(frontend())
    commits = master.netfilter.commits
    monkeypatch.setattr(own_pods.LEASE.__class__, "_send", lambda lease, _size: lease is not own_pods.LEASE)
    master.part.tick()
    assert master.netfilter.commits == commits + 1


def test_a_rollout_reads_no_conntrack_entry(master, monkeypatch):
    listings = []
    monkeypatch.setattr(conntrack, "connections", lambda *_, **options: listings.append(options) or [])
    for hosts in ("ab", "abc", "bc"):
        master.show(frontend(hosts))
        master.run(4)
        assert set(master.owners(frontend())) == set(hosts)
    assert listings == []
