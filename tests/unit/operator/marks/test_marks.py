"""When the pods of a silent host are marked, and which."""

import asyncio
import contextlib
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from carp_operator.api.group import format_time
from carp_operator.api.node import read_carp_node
from carp_operator.api.pod import read_endpoints, read_local_services, read_pod, read_unready_services
from carp_operator.marks import marker
from carp_operator.marks.pods import choose_pods
from carp_operator.marks.silent_hosts import Quorum, SilenceTracker, votes_of
from carp_operator.metrics import Metrics

EPOCH_S = 1_800_000_000


class Cluster:
    """One replica, and the nodes that report to it. Each letter is a node."""

    def __init__(self, nodes):
        self.ready = set(nodes)
        self.now_s = 0.0
        self.votes = {}
        self.report(nodes)
        self.restart()

    def restart(self):
        self.silences = SilenceTracker()
        self.evaluate()

    def report(self, voters, hosts="", state="Dead", since_s=None):
        since = format_time(EPOCH_S + (self.now_s if since_s is None else since_s), "milliseconds")
        detour = {"probing": True, "avoidedHosts": [{"name": host, "state": state, "since": since} for host in hosts]}
        for voter in voters:
            self.votes[voter] = votes_of(read_carp_node({"metadata": {"name": voter}, "status": {"detour": detour}}))

    def evaluate(self):
        return self.silences.evaluate(Quorum(self.ready, self.votes), self.now_s, EPOCH_S + self.now_s)

    def living(self):
        return "".join(sorted(self.silences.living_hosts(Quorum(self.ready, self.votes), self.now_s)))

    def marked_after(self, seconds):
        self.evaluate()
        self.now_s += seconds
        decisions = self.evaluate()
        for decision in decisions.values():
            self.silences.close(decision)
        return "".join(sorted(decisions))


@pytest.mark.parametrize(
    "nodes, reports, marked",
    [
        ("abc", {"ab": "c"}, "c"),
        ("abc", {"a": "c"}, ""),
        ("abc", {"a": "c", "c": "a"}, ""),
        ("abcde", {"ab": "e"}, ""),
        ("abcde", {"abc": "de"}, "de"),
        ("abcde", {"abc": "de", "de": "abc"}, "de"),
        ("ab", {"a": "b"}, "b"),
        ("ab", {"a": "b", "b": "a"}, ""),
        ("abc", {"a": "bc", "b": "c", "c": "b"}, ""),
        ("abc", {"ab": "x"}, ""),
    ],
)
def test_marking_needs_a_majority_of_votes_and_of_answering_nodes(nodes, reports, marked):
    cluster = Cluster(nodes)
    for voters, hosts in reports.items():
        cluster.report(voters, hosts)
    assert cluster.marked_after(1) == marked


def test_a_pause_marks_no_pod_and_a_death_does_so_at_once():
    cluster = Cluster("abc")
    cluster.report("ab", "c", "Silent", since_s=0)
    assert cluster.marked_after(30) == ""
    cluster.report("a", "c", "Dead", since_s=0)
    assert cluster.marked_after(0) == ""
    cluster.report("b", "c", "Dead", since_s=0)
    assert cluster.marked_after(0) == "c"


def test_two_nodes_that_miss_each_other_mark_nothing_if_one_decides_first():
    cluster = Cluster("ab")
    cluster.report("a", "b", "Dead")
    cluster.report("b", "a", "Silent")
    assert cluster.marked_after(0) == ""


def test_only_ready_nodes_with_a_detour_vote():
    cluster = Cluster("abcde")
    cluster.ready = set("abcvwxyz")
    cluster.report("ade", "c")
    assert cluster.marked_after(1) == ""
    cluster.report("de")
    cluster.report("b", "c")
    assert cluster.marked_after(1) == "c"
    assert votes_of(read_carp_node({"metadata": {"name": "v"}, "status": {"sidecar": {"running": True}}})) is None


@pytest.mark.parametrize("since_s", [-30, 3600])
def test_the_votes_count_whatever_the_clocks_of_the_nodes_say(since_s):
    cluster = Cluster("abc")
    cluster.report("a", "c", "Returning", since_s=since_s)
    cluster.report("b", "c", since_s=since_s)
    assert cluster.marked_after(5) == ""
    cluster.report("a", "c", since_s=since_s)
    assert cluster.marked_after(0) == "c"


def test_old_reports_mark_nothing():
    cluster = Cluster("abc")
    cluster.report("a", "c", since_s=-61)
    cluster.report("b", "c")
    assert cluster.marked_after(1) == ""


def test_after_a_broken_watch_the_nodes_get_a_second_to_withdraw_their_votes():
    cluster = Cluster("abc")
    cluster.report("ab", "c")
    assert cluster.silences.evaluate(None, cluster.now_s + 1, EPOCH_S) == {}
    cluster.now_s += 10
    assert cluster.marked_after(0.75) == ""
    assert cluster.silences.wait_s(cluster.now_s) == 0.25
    assert cluster.marked_after(0.25) == "c"


def test_each_silence_is_marked_once():
    cluster = Cluster("abcde")
    cluster.report("abc", "e")
    assert cluster.marked_after(1) == "e"
    cluster.report("d", "e")
    for state in ("Dead", "Returning", "Silent"):
        cluster.report("abc", "e", state, since_s=0)
        assert cluster.marked_after(2) == ""
    cluster.report("abc", "e")
    assert cluster.marked_after(1) == "e"


def test_a_silence_is_not_marked_again_if_its_reports_were_missing_for_a_moment():
    """The first report of an agent that has restarted lacks the detour."""
    cluster = Cluster("ab")
    cluster.report("a", "b")
    assert cluster.marked_after(1) == "b"
    del cluster.votes["a"]
    assert cluster.marked_after(1) == ""
    cluster.report("a", "b", since_s=0)
    assert cluster.marked_after(1) == ""


def test_a_host_counts_as_living_only_when_its_kubelet_has_had_time_to_undo_the_marks():
    cluster = Cluster("abcd")
    cluster.report("abd", "c")
    assert cluster.marked_after(1) == "c"
    cluster.marked_after(30)
    cluster.report("abd")
    cluster.marked_after(10)
    assert cluster.living() == "abd"
    cluster.marked_after(10)
    assert cluster.living() == "abcd"


def test_a_host_that_most_nodes_still_avoid_after_its_boot_does_not_count_as_living():
    cluster = Cluster("abcd")
    cluster.report("ab", "c", "Returning")
    cluster.report("c", "d", "Returning")
    assert cluster.living() == "abd"


def test_a_new_replica_ignores_the_votes_that_exist_at_its_start():
    cluster = Cluster("abc")
    cluster.report("ab", "c")
    cluster.restart()
    assert cluster.marked_after(5) == ""
    cluster.report("ab", "c")
    assert cluster.marked_after(1) == "c"


def test_settled_pods_are_remembered_until_the_silence_ends():
    cluster = Cluster("abcd")

    def settled():
        cluster.evaluate()
        cluster.now_s += 1
        return cluster.silences.settled_pods(cluster.evaluate()["d"])

    cluster.report("ab", "d")
    settled().add("web")
    cluster.report("c", "d")
    assert settled() == {"web"}
    cluster.report("abc")
    cluster.evaluate()
    cluster.report("ab", "d", since_s=0)
    assert settled() == {"web"}
    cluster.report("abc", "d")
    assert settled() == set()


def pod(name, ready="True", **labels):
    metadata = {"namespace": "default", "name": name, "uid": name, "resourceVersion": "1", "labels": labels}
    return read_pod({"metadata": metadata, "status": {"conditions": [{"type": "Ready", "status": ready}]}})


def entry(uid, host, **conditions):
    return {"targetRef": {"uid": uid}, "nodeName": host, "conditions": conditions}


def endpoints(*entries, service="web", namespace="default", family="IPv4", port="http"):
    metadata = {"namespace": namespace, "labels": {"kubernetes.io/service-name": service}}
    ports = [{"name": port}] if port else None
    return list(read_endpoints({"metadata": metadata, "addressType": family, "ports": ports, "endpoints": entries}))


HERE, THERE = entry("here", "silent"), entry("there", "living")
DB_0 = {"hostname": "db-0"}


@pytest.mark.parametrize(
    "known, outcome",
    [
        pytest.param(endpoints(HERE, THERE), "marked", id="another pod"),
        pytest.param(endpoints(HERE) + endpoints(THERE), "marked", id="in another slice"),
        pytest.param(endpoints(HERE, THERE, port=None), "marked", id="headless without ports"),
        pytest.param(endpoints(HERE, {"addresses": ["192.0.2.1"]}), "marked", id="an address outside"),
        pytest.param(endpoints(HERE, THERE) + endpoints(HERE, THERE, family="IPv6"), "marked", id="dual stack"),
        pytest.param(endpoints(HERE), "needed", id="the only pod"),
        pytest.param(endpoints(HERE, entry("twin", "silent")), "needed", id="the other is on the same host"),
        pytest.param(endpoints(HERE, entry("there", "lost")), "needed", id="the other is on another lost host"),
        pytest.param(endpoints(HERE, entry("there", "living", ready=False)), "needed", id="the other is not ready"),
        pytest.param(
            endpoints(HERE, entry("there", "living", ready=True, serving=False)), "needed", id="or only published"
        ),
        pytest.param(endpoints(HERE, entry("there", "living", ready=True, terminating=True)), "needed", id="or ends"),
        pytest.param(
            endpoints(HERE, THERE) + endpoints(HERE, service="primary"), "needed", id="alone in a second Service"
        ),
        pytest.param(endpoints(HERE, THERE) + endpoints(HERE, family="IPv6"), "needed", id="alone in IPv6"),
        pytest.param(endpoints(HERE, THERE) + endpoints(HERE, port="admin"), "needed", id="alone at a port"),
        pytest.param(endpoints(HERE) + endpoints(THERE, namespace="other"), "needed", id="a namesake of its Service"),
        pytest.param(endpoints(HERE | DB_0, THERE | {"hostname": "db-1"}), "needed", id="alone behind its DNS name"),
        pytest.param(endpoints(HERE | DB_0, THERE | DB_0), "marked", id="another pod has the same DNS name"),
        pytest.param(endpoints(THERE), "left", id="in no Service"),
        pytest.param(endpoints(entry("former", "silent"), THERE), "left", id="the slice has a former pod"),
    ],
)
def test_a_pod_is_marked_if_each_of_its_services_has_another_pod(known, outcome):
    here = pod("here")
    expected = {"marked": ([here], []), "needed": ([], [here]), "left": ([], [])}
    assert choose_pods([here], known, {"living"}, ()) == expected[outcome]


@pytest.mark.parametrize(
    "here",
    [
        pod("here", "False"),
        pod("here", **{"kubecarp.io/mark": "false"}),
        pod("here", **{"app.kubernetes.io/part-of": "kubecarp"}),
    ],
)
def test_unready_opted_out_and_kubecarps_own_pods_are_not_marked(here):
    assert choose_pods([here], endpoints(HERE, THERE), {"living"}, ()) == ([], [])


@pytest.mark.parametrize(
    "namespace, name, spec, is_marked",
    [
        ("default", "web", {"internalTrafficPolicy": "Local"}, False),
        ("default", "web", {"internalTrafficPolicy": "Cluster", "externalTrafficPolicy": "Local"}, False),
        ("default", "web", {"internalTrafficPolicy": "Cluster", "externalTrafficPolicy": "Cluster"}, True),
        ("default", "web", {"type": "ExternalName"}, True),
        ("default", "other", {"internalTrafficPolicy": "Local"}, True),
        ("other", "web", {"internalTrafficPolicy": "Local"}, True),
    ],
)
def test_pods_on_other_nodes_cannot_stand_in_with_the_policy_local(namespace, name, spec, is_marked):
    here = pod("here")
    local = set(read_local_services([{"metadata": {"namespace": namespace, "name": name}, "spec": spec}]))
    expected = ([here], []) if is_marked else ([], [here])
    assert choose_pods([here], endpoints(HERE, THERE), {"living"}, local) == expected


@pytest.mark.parametrize("publishes", [True, False])
def test_a_pod_is_marked_if_its_name_stays_in_dns(publishes):
    here = pod("here")
    service = {"metadata": {"namespace": "default", "name": "web"}, "spec": {"publishNotReadyAddresses": publishes}}
    choice = choose_pods([here], endpoints(HERE | DB_0, THERE), {"living"}, (), set(read_unready_services([service])))
    assert choice.to_mark == ([here] if publishes else [])


async def run_ready_tasks():
    for _ in range(100):
        await asyncio.sleep(0)


class LaggingApi:
    """The hosts c and d have one pod each of a Service.

    Its EndpointSlice never changes, as while no controller manager leads.
    """

    def __init__(self):
        self.spec = {}
        self.listed = set()
        self.marked = []
        self.events = []

    async def pages(self, path, fields=""):
        if fields:
            host = fields.removeprefix("spec.nodeName=")
            self.listed.add(host)
            metadata = {"namespace": "default", "name": host, "uid": host, "resourceVersion": "1"}
            yield {"items": [{"metadata": metadata, "status": {"conditions": [{"type": "Ready", "status": "True"}]}}]}
        elif path == "/api/v1/services":
            yield {"items": [{"metadata": {"namespace": "default", "name": "web"}, "spec": self.spec}]}
        else:
            metadata = {"namespace": "default", "labels": {"kubernetes.io/service-name": "web"}}
            yield {
                "items": [
                    {"metadata": metadata, "addressType": "IPv4", "endpoints": [entry("c", "c"), entry("d", "d")]}
                ]
            }

    async def merge_strategic(self, _path, body):
        self.marked.append(body["metadata"]["uid"])

    async def create(self, _path, body):
        self.events.append(body)


@pytest.mark.parametrize("policy, marked", [("Cluster", ["c"]), ("Local", [])])
async def test_two_false_alarms_in_a_row_leave_each_client_its_last_pod(monkeypatch, policy, marked):
    cluster = Cluster("abcd")
    api = LaggingApi()
    api.blocking = None
    api.spec = {"internalTrafficPolicy": policy}
    monkeypatch.setattr(
        marker, "time", SimpleNamespace(monotonic=lambda: cluster.now_s, time=lambda: EPOCH_S + cluster.now_s)
    )
    watch = Mock(
        return_value=SimpleNamespace(
            quorum=lambda: Quorum(cluster.ready, cluster.votes), uid_of=str, run=asyncio.Event().wait
        )
    )
    monkeypatch.setattr(marker, "QuorumWatch", watch)
    monkeypatch.setattr(marker, "open_async_api", contextlib.nullcontext)
    async with marker.marking(api, Metrics()):
        await run_ready_tasks()
        _, notify = watch.call_args.args
        for host in "cd":
            cluster.report("ab", host)
            for seconds in (0, 1):
                cluster.now_s += seconds
                notify()
                await run_ready_tasks()
    assert api.listed == {"c", "d"}
    assert api.marked == marked
