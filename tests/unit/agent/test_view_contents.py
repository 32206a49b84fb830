"""What the agent watches, and what it writes into the view. ``test_view_file.py`` has the threads and their faults."""

from ipaddress import ip_network
from unittest.mock import Mock, call, patch

import pytest

from carp_agent.view import view_file
from carp_agent.view.backends import Backend
from carp_agent.view.view_file import ViewStatus
from carp_common.documents import egress_file
from carp_common.documents.detour_view import (
    VIEW_FILE,
    Endpoint,
    Frontend,
    Host,
    Rank,
    SkipReason,
    Spread,
    View,
    decode_untrusted,
    packed,
)
from carp_common.documents.egress import GRANT_CONDITION, Block, Egress, Grant
from lab.fakes.endpoint_slices import endpoint, endpoint_slice, selected_slice, service

VIP, CLUSTER_IP, POD, OTHER_POD = "192.0.2.1", "10.96.0.9", "10.244.1.1", "10.244.2.1"
NODES, SERVICES, SLICES = "nodes", "services", "!service.kubernetes.io/headless"
SPREAD, RESET_AFTER, OF_USERS = "kubecarp.io/spread", "kubecarp.io/reset-after", "!kubecarp.io/pool"
API_SLICES = "kubernetes.io/service-name=kubernetes"
TERMINATING = {"ready": False, "terminating": True}


def node(name, address, ready=True):
    addresses = [{"type": "Hostname", "address": name}, {"type": "InternalIP", "address": address}]
    status = {"addresses": addresses, "conditions": [{"type": "Ready", "status": str(ready)}]}
    return {"metadata": {"name": name}, "status": status}


def web(name="web", **spec):
    return service(name, VIP, **{"clusterIPs": [CLUSTER_IP], "selector": {"app": name}} | spec)


class Cache:
    """Stands for a ResourceCache. It knows its objects once its watch has started."""

    def __init__(self, connection, summarize, changed):
        assert connection == "connection"
        assert callable(changed)
        self._summarize = summarize
        self.bodies, self.starts, self.problem, self.delay = [], 0, "", ""

    def run(self, _ended):
        self.starts += 1

    def summaries(self):
        if not self.starts or self.bodies is None:
            return None
        keys = ("{namespace}/{name}".format_map({"namespace": ""} | body["metadata"]) for body in self.bodies)
        return dict(zip(keys, map(self._summarize, self.bodies), strict=True))


class Site(dict):
    """The writer of the view on node a, and its caches by their label selectors or kinds."""

    def __init__(self, folder, monkeypatch, **options):
        def add_cache(connection, path, labels, *callbacks):
            return self.setdefault(labels or path.rpartition("/")[2], Cache(connection, *callbacks))

        monkeypatch.setattr(view_file, "ResourceCache", add_cache)
        monkeypatch.setattr(view_file.ViewFile, "_start_thread", lambda _self, _name, run: run(None))
        self._folder, self.log, self.news = folder, Mock(), []
        options = {"cluster_ips": False, "sidecar_folder": str(folder), "on_change": self.news.append} | options
        self.writer = view_file.ViewFile(str(folder), "a", lambda: "connection", self.log, **options)
        self[SERVICES].run(None)
        self[SERVICES].bodies = [web()]
        self[NODES].bodies = [node("b", "10.0.0.2", ready=False), node("a", "10.0.0.1"), {"metadata": {"name": "new"}}]
        self.set_pods(endpoint(POD, "a"))

    def set_pods(self, *endpoints):
        self[SLICES].bodies = [selected_slice("web", *endpoints)]

    def view(self):
        """Let the writer run one round, and read the file as the detour does."""
        with patch.object(self.writer._urgent, "wait", return_value=True):
            self.writer._run_writer(Mock(is_set=Mock(side_effect=[False, True])))
        path = self._folder / VIEW_FILE
        return decode_untrusted(path.read_bytes()) if path.exists() else None

    def watches(self):
        return {labels: cache.starts for labels, cache in self.items() if cache.starts}


@pytest.fixture
def site(tmp_path, monkeypatch):
    return Site(tmp_path, monkeypatch)


def test_the_view_has_the_nodes_and_the_pods_of_our_addresses(site):
    frontend = Frontend("default/web", packed(VIP), 6, 80, (Endpoint(packed(POD), 8080, "a"),))
    hosts = (Host("a", ("10.0.0.1",)), Host("b", ("10.0.0.2",), ready=False))
    site[SERVICES].bodies += [service("internal", clusterIPs=["10.96.0.8"]), web("headless", clusterIPs=["None"])]
    assert site.view() == site.view() == View("a", hosts, (frontend,), (VIP,))
    assert site.watches() == dict.fromkeys([SERVICES, SLICES, NODES, SPREAD, RESET_AFTER], 1)
    assert site.writer.backends == {VIP: {Backend(packed(POD), "a")}}
    assert (site.news, site.log.mock_calls) == ([], [])


@pytest.mark.parametrize(
    "status", [{"conditions": []}, {"loadBalancer": {"ingress": [{"hostname": "x"}, {"ip": VIP, "ipMode": "Proxy"}]}}]
)
def test_the_services_of_another_load_balancer_need_no_further_watch(site, status):
    site[SERVICES].bodies[0]["status"] |= status
    assert (site.view(), site.watches(), site.writer.backends) == (View("a"), {SERVICES: 1}, {})


@pytest.mark.parametrize("labels", [SERVICES, SLICES, NODES])
def test_nothing_is_written_before_the_first_lists(site, labels):
    site[labels].bodies = None
    assert (site.view(), site.writer.backends, site.writer.network_problem) == (None, None, "")


@pytest.mark.parametrize("labels", [SERVICES, SLICES, NODES])
def test_a_watch_that_lags_is_reported_and_one_that_fails_empties_the_view(site, labels):
    site[labels].delay = "it lags"
    assert site.view().is_current == (labels == NODES)
    site[labels].problem = "it fails"
    assert site.view() == site.view() == View("a", problem="it fails")
    assert (site.writer.backends, site.news) == ({}, [ViewStatus("it lags"), ViewStatus("it fails")])
    assert site.log.warning.mock_calls == [
        call("the pods of dead nodes are not avoided, because it fails", in_status=True)
    ]


def test_the_view_is_not_current_while_the_api_server_does_not_answer(site):
    for is_answered in (False, True):
        site.writer.follow_api(is_answered=is_answered)
        assert site.view().is_current is is_answered


def test_only_the_groups_of_this_node_are_spread_and_only_while_they_can_be_read(site):
    spread = {"addresses": [VIP], "tcpAddresses": ["2001:DB8::1"], "nodes": ["b", "a", "b"]}
    groups = {"own": spread, "other": spread, "empty": {}}
    site[SPREAD].bodies = [{"metadata": {"name": name}, "status": {"spread": one}} for name, one in groups.items()]
    site.writer.follow(frozenset(["own", "empty"]))
    assert site.view().spread == (Spread((), ()), Spread((VIP, "2001:db8::1"), ("a", "b"), ("2001:db8::1",)))
    site[SPREAD].problem = "it fails"
    assert (site.view().spread, site.view().addresses) == ((), (VIP,))
    assert site.log.warning.mock_calls == [call("no address is spread, because it fails", in_status=False)]


def test_an_address_has_the_reset_limit_of_its_group(site):
    site[RESET_AFTER].bodies = [{"metadata": {"name": "lan-1"}, "spec": {"resetAfter": "30s", "addresses": [VIP]}}]
    assert site.view().reset_after == ((VIP, 30),)


def test_egress_names_the_local_pods_and_everything_inside_the_cluster(site, tmp_path):
    grant = Grant(blocks=(Block("a", 2000, 2999),), inside=("10.0.0.50",))
    site[SERVICES].bodies[0]["status"]["conditions"].append({"type": GRANT_CONDITION, "message": grant.encode()})
    site[NODES].bodies[0]["spec"] = {"podCIDRs": ["10.244.2.1/24"]}
    site[OF_USERS].bodies = [{"metadata": {"name": "db"}, "spec": {"addresses": ["10.0.0.60/24"]}}]
    site.set_pods(endpoint(POD, "a"), endpoint(OTHER_POD, "b"))
    view = site.view()
    assert view.egress == (
        Egress("default/web", VIP, grant.blocks, (POD,), ("a", "b"), ("0.0.0.0/0",), (80,)),
        Egress("default/web", "::", (), (), (), ("::/0",)),
    )
    assert view.inside == ("10.0.0.1", "10.0.0.2", "10.0.0.50", "10.0.0.60", "10.244.2.0/24")
    stored = tmp_path / egress_file.EGRESS_FILE
    assert stored.read_bytes() == egress_file.encode(one.address for one in view.egress if one.blocks)
    site[SERVICES].bodies = None
    site.view()
    assert stored.exists(), "an agent that knows nothing yet leaves the file alone"
    site[SERVICES].bodies = [web()]
    assert (site.view().egress, stored.exists()) == ((), False)


def test_a_shared_address_has_the_pods_of_all_its_services(site):
    site[SERVICES].bodies += [web("mail"), web("idle")]
    site[SLICES].bodies.append(endpoint_slice("mail", endpoint(OTHER_POD, "b", conditions=TERMINATING)))
    site.view()
    pods = {Backend(packed(POD), "a"), Backend(packed(OTHER_POD), "b", is_terminating=True)}
    assert site.writer.backends == {VIP: pods}
    assert site.news == [ViewStatus("", (("default/idle", VIP),), {VIP})]


def test_an_endpoint_without_a_node_belongs_to_the_ready_node_that_has_its_address(site):
    site.set_pods({"addresses": ["10.0.0.2"]}, {"addresses": ["10.9.9.9"]})
    assert [pod.host for pod in site.view().frontends[0].endpoints] == ["b", ""]
    site[NODES].bodies.append(node("a2", "10.0.0.2"))
    assert [pod.host for pod in site.view().frontends[0].endpoints] == ["a2", ""]
    assert [pod.in_pod_network for pod in site.writer.backends[VIP]] == [False, False]


@pytest.mark.parametrize("index, is_own", [(0, False), (1, True)])
def test_only_the_own_node_can_have_a_network_problem(site, index, is_own):
    condition = {"type": "NetworkUnavailable", "status": "True", "reason": "CalicoIsDown"}
    site[NODES].bodies[index]["status"]["conditions"].append(condition)
    site.view()
    assert bool(site.writer.network_problem) == is_own


@pytest.mark.parametrize("policy", ["internalTrafficPolicy", "externalTrafficPolicy"])
def test_a_cluster_ip_has_its_own_policy_and_no_source_ranges(tmp_path, monkeypatch, policy):
    site = Site(tmp_path, monkeypatch, cluster_ips=True)
    ranges = [" 10.1.0.1/16", "::ffff:10.2.0.0/112", "fd00::/8"]
    site[SERVICES].bodies = [web(loadBalancerSourceRanges=ranges, sessionAffinity="ClientIP", **{policy: "Local"})]
    site[SERVICES].bodies[0]["spec"]["externalIPs"] = [VIP, "192.0.2.99"]
    site.set_pods(endpoint(POD, "a"), endpoint(OTHER_POD, "b"))
    is_internal = policy == "internalTrafficPolicy"
    assert [(one.address, one.external, one.policy_local, one.sources) for one in site.view().frontends] == [
        (packed(CLUSTER_IP), False, is_internal, ()),
        (packed(VIP), True, not is_internal, ()),
        (packed(VIP), True, not is_internal, (ip_network("10.1.0.0/16"), ip_network("10.2.0.0/16"))),
    ]
    assert all(one.has_affinity for one in site.view().frontends)
    assert {pod.host for pod in site.writer.backends[VIP]} == ({"a", "b"} if is_internal else {"a"})


def hinted(kind, name, **fields):
    return {"hints": {kind: [{"name": name}]}} | fields


@pytest.mark.parametrize(
    "local, remote, ranks, skip_reason",
    [
        (hinted("forNodes", "a"), hinted("forNodes", "b"), [Rank.SAME_NODE, Rank.READY], None),
        (hinted("forNodes", "a"), {}, [Rank.READY, Rank.READY], None),
        (hinted("forZones", "y", zone="x"), hinted("forZones", "x", zone="y"), [Rank.READY, Rank.SAME_ZONE], None),
        (hinted("forZones", "x", zone="x"), {}, [Rank.READY, Rank.READY], None),
        (hinted("forZones", "x"), hinted("forZones", "y"), [Rank.READY, Rank.READY], SkipReason.UNKNOWN_ZONE),
        ({"conditions": TERMINATING}, {"conditions": TERMINATING | {"serving": False}}, [Rank.TERMINATING], None),
    ],
)
def test_pods_are_ranked_as_by_kube_proxy(site, local, remote, ranks, skip_reason):
    site.set_pods(endpoint(POD, "a", **local), endpoint(OTHER_POD, "b", **remote))
    (frontend,) = site.view().frontends
    assert ([pod.rank for pod in frontend.endpoints], frontend.skip_reason) == (ranks, skip_reason)


def test_ports_match_by_name_and_protocol_and_invalid_ones_are_left_out(site):
    ports = [{}, {"port": 0}, {"port": 1}, {"port": 65535, "protocol": "SCTP"}, {"port": 65536}]
    site[SERVICES].bodies = [web(ports=ports)]
    site[SLICES].bodies = [endpoint_slice("web", endpoint(POD, "a"), port_name="")]
    found = [(one.port, len(one.endpoints), one.skip_reason) for one in site.view().frontends]
    assert found == [(1, 1, None), (65535, 0, SkipReason.PROTOCOL)]


@pytest.mark.parametrize("limit, needed", [("_MAX_PODS", 1), ("_MAX_ENTRIES", 4)])
@pytest.mark.parametrize("fits", [True, False])
def test_a_service_beyond_a_limit_is_skipped_but_does_not_lack_pods(site, monkeypatch, limit, needed, fits):
    monkeypatch.setattr(f"carp_agent.view.services.{limit}", needed if fits else needed - 1)
    ports = [{"name": "http", "port": 80}, {"port": 81}]
    site[SERVICES].bodies = [web(ports=ports, loadBalancerSourceRanges=["10.0.0.0/8"])]
    assert [one.skip_reason for one in site.view().frontends] == 2 * [None if fits else SkipReason.TOO_LARGE]
    assert site.news == []


def by_hand(site, *endpoints, other_pod=OTHER_POD, **spec):
    """Give web a slice that a user has written, beside a usual Service with a pod on b."""
    site[SERVICES].bodies = [web(selector={}, **spec)]
    site[SLICES].bodies = [endpoint_slice("web", *endpoints), selected_slice("dns", endpoint(other_pod, "b"))]
    for body, cidr in zip(site[NODES].bodies, ("10.244.2.0/24", "10.244.1.0/24"), strict=False):
        body["spec"] = {"podCIDRs": [cidr]}


@pytest.mark.parametrize(
    "address, options, host",
    [
        (POD, {}, "a"),
        ("10.0.0.2", {}, "b"),
        pytest.param("198.51.100.1", {}, "", id="outside"),
        pytest.param(POD, {"other_pod": "10.244.1.77"}, "", id="the plugin ignores podCIDRs"),
        pytest.param(POD, {"other_pod": "10.244.99.1"}, "", id="the plugin has ranges of its own"),
        pytest.param(POD, {"other_pod": "10.0.0.2"}, "", id="no pod confirms podCIDRs"),
        pytest.param(POD, {"externalTrafficPolicy": "Local"}, "", id="kube-proxy has no local pod"),
    ],
)
def test_an_endpoint_with_only_an_address_gets_its_node_or_the_view_says_that_it_lacks_one(
    site, address, options, host
):
    by_hand(site, {"addresses": [address]}, **options)
    view = site.view()
    assert view.frontends[0].endpoints == (Endpoint(packed(address), 8080, host),)
    assert view.unknown_nodes == (() if host else ("default/web",))


@pytest.mark.parametrize(
    "fields", [{"endpoints": None}, {"endpoints": [endpoint(POD, "a", conditions={"ready": False})]}]
)
def test_a_slice_of_a_user_without_a_ready_endpoint_is_reported(site, fields):
    by_hand(site, endpoint(POD, "a"))
    site.view()
    site[SLICES].bodies[0] |= fields
    site.view()
    assert site.news == [ViewStatus(without_pods=(("default/web", VIP),))]


@pytest.mark.parametrize("ports", [None, [{}], [{"name": "http"}]])
def test_a_slice_without_a_port_number_leads_to_no_pod_as_in_kube_proxy(site, ports):
    by_hand(site, endpoint(POD, "a"))
    site[SLICES].bodies[0]["ports"] = ports
    assert site.view().frontends[0].endpoints == ()


def test_a_service_with_a_proxy_of_its_own_is_kept_from_the_detour_but_its_pods_are_followed(site):
    site[SERVICES].bodies = [web(externalTrafficPolicy="Local", healthCheckNodePort=30000)]
    site[SERVICES].bodies[0]["metadata"]["labels"] = {"service.kubernetes.io/service-proxy-name": "own"}
    site.writer.on_own_proxy_pods = told = Mock()
    view = site.view()
    assert (view.frontends, view.addresses, site.writer.own_proxy_pods) == ((), (), {30000: True})
    site.set_pods(endpoint(POD, "a", conditions=TERMINATING), endpoint(OTHER_POD, "b"))
    site.view()
    assert site.news == [ViewStatus(without_local_pod=frozenset([VIP]))]
    site[SLICES].problem = "it fails"
    site.view()
    assert (site.writer.own_proxy_pods, told.call_count) == ({30000: False}, 2)
