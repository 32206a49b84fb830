"""Ten faults in one real cluster. The first line of `kubectl carp status` has to agree with a real client.

With -s, the test prints each whole output, as a person who does not know the fault would see it.
"""

import contextlib
import json
import re
import time

import pytest

from lab.clusters.real_cluster import NAMESPACE, READY_S, RealCluster
from lab.clusters.survival import kubectl_carp
from lab.fakes.manifests import carp_group
from lab.hosts.namespace import LabError, wait_until
from lab.kube.groups import GROUP
from lab.kube.policies import REASON, refusing
from lab.kube.services import SERVICE, addresses_of, assigned, carp_pool
from lab.traffic.web_server import ask, wait_served, wait_web_servers, web_server, web_service

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "helm4", "containerd", "buildah"),
    pytest.mark.timeout(900),
    pytest.mark.timing,
]

WEB = "10.77.0.101"
INTRANET = "10.77.0.100"
NEW = "10.77.0.50"
AGENTS = "apps/v1/DaemonSet", "kubecarp-agent"
NOT_OURS = f"!request.userInfo.username.contains('{NAMESPACE}')"
REQUESTS = 20


def host_server():
    """A web server in the network of each node, which answers at the addresses of CarpGroups."""
    body = json.loads(json.dumps(web_server(80)).replace('"web"', '"wiki"'))
    body["spec"]["template"]["spec"]["hostNetwork"] = True
    return body


class Site:
    """A cluster with the Service web and the group intranet, and a client outside."""

    def __init__(self, cluster):
        self.cluster, self.api = cluster, cluster.api
        cluster.install()
        cluster.apply(carp_pool("lan", WEB), web_server(), web_service("web"))
        cluster.apply(host_server(), carp_group("intranet", INTRANET))
        assert assigned(self.api, "web") == [WEB]

    def status(self):
        return kubectl_carp(self.cluster, "status")

    def wait_well(self):
        wait_web_servers(self.cluster)
        wait_served(self.cluster, WEB)
        self.cluster.wait_ready("intranet", address=INTRANET)
        wait_until(lambda: self.is_served(INTRANET) and self.is_served(WEB), READY_S, "the client is served", 1)

        def is_well():
            document = json.loads(kubectl_carp(self.cluster, "status", "-o", "json"))
            return document["healthy"] and document["headline"].startswith("both groups have a master")

        wait_until(is_well, READY_S, "the status is green", 1)

    def is_served(self, address):
        """Whether a web server answers each request, although the client asks for the MAC address each time."""

        def is_answered():
            self.cluster.client.namespace.run("ip", "neigh", "flush", "to", address)
            return ask(self.cluster, address)

        return bool(address) and all(is_answered() for _ in range(REQUESTS))

    def address_of(self, service):
        return "".join(addresses_of(self.api.get(SERVICE, service, "default")))

    def operator_node(self):
        holder = self.api.get("coordination.k8s.io/v1/Lease", "kubecarp-operator", NAMESPACE)["spec"]["holderIdentity"]
        pods = self.api.list("v1/Pod", NAMESPACE)
        return next(pod["spec"]["nodeName"] for pod in pods if pod["metadata"]["name"] in holder)

    @contextlib.contextmanager
    def dead_master(self, node):
        for group in ("lan-1", "intranet"):
            if self.cluster.status(group)["master"]["node"] != node:
                kubectl_carp(self.cluster, "handover", group, "--to", node)
        self.cluster[node].power_off()
        yield
        self.cluster.repair()

    @contextlib.contextmanager
    def group(self, address, **spec):
        self.cluster.apply(carp_group("wiki", address, **spec))
        yield
        self.api.delete(GROUP, "wiki")


# Each fault yields the address that it concerns, whether a client is served there, and a pattern for its remedy.


def a_dead_master(site):
    node = next(name for name in site.cluster.nodes if name != site.operator_node())
    with site.dead_master(node):
        time.sleep(12)
        yield WEB, True, rf"^{node} is down for \d+s; .*check the host and its network"


def a_dead_master_with_the_active_operator(site):
    node = site.operator_node()
    with site.dead_master(node):
        time.sleep(4)
        yield WEB, True, rf"^{node} is down for \d+s; .*check the host and its network"


def a_check_that_fails_on_all_nodes(site):
    with site.group(NEW, healthChecks=[{"name": "http", "tcpSocket": {"port": 80}}]):
        wait_until(lambda: site.is_served(NEW), READY_S, "the new group is served", 1)
        site.api.delete("apps/v1/DaemonSet", "wiki", "default")
        yield NEW, False, "is not served.*health check http fails on node-1, node-2 and node-3"
    site.cluster.apply(host_server())


def an_address_in_use(site):
    lab = site.cluster.lab
    printer = lab.host("printer")
    lab.plug_in(printer, site.cluster.client.port().segment, "eth0", "10.77.0.51/24")
    printer.namespace.ip(f"address add {WEB}/24 dev eth0")
    # Like any host that has just got an address, it makes itself known.
    for host in (site.cluster.client, *(node.host for node in site.cluster.nodes.values())):
        printer.namespace.run("ping", "-c1", "-W1", "-I", WEB, host.address(), check=False)
    yield WEB, False, f"answers for {WEB}; .*`kubectl carp reassign default/web`"
    printer.namespace.ip(f"address del {WEB}/24 dev eth0")


def an_address_outside_the_subnet(site):
    with site.group("10.77.1.50"):
        yield "10.77.1.50", False, "but only in 10.77.0.0/24[^;]*; correct the address"


def a_selector_without_a_match(site):
    with site.group(NEW, nodeSelector={"matchLabels": {"role": "edge"}}):
        yield NEW, False, "role=edge matches no node; correct it, or label a node"


def a_full_pool(site):
    site.cluster.apply(web_service("shop"))
    time.sleep(2)
    yield site.address_of("shop"), False, "CarpPool lan is full: .*add addresses to it"
    site.api.delete(SERVICE, "shop", "default")


def a_refused_write(site):
    with refusing(site.api, "kubecarp.io", "carpnodes", NOT_OURS), site.group(NEW):
        yield NEW, False, f"{REASON}.*let that policy"


def an_operator_without_replicas(site):
    scale = ["scale", "--namespace", NAMESPACE, "deployment/kubecarp-operator"]
    site.cluster.plane.kubectl(*scale, "--replicas=0")
    yield WEB, True, "scale deployment kubecarp-operator --replicas=2"
    site.cluster.plane.kubectl(*scale, "--replicas=2")


def agents_that_run_nowhere(site):
    site.api.patch(*AGENTS, {"spec": {"template": {"spec": {"nodeSelector": {"role": "edge"}}}}}, NAMESPACE)
    wait_until(lambda: not site.cluster.holders(WEB), READY_S, "the parked address has expired", 1)
    yield WEB, False, "not served.*selects no node; correct its nodeSelector"


FAULTS = [
    an_address_outside_the_subnet,
    an_operator_without_replicas,
    a_full_pool,
    a_dead_master,
    a_selector_without_a_match,
    an_address_in_use,
    a_refused_write,
    a_check_that_fails_on_all_nodes,
    a_dead_master_with_the_active_operator,
    agents_that_run_nowhere,  # It is not repaired.
]


def says_served(first_line):
    """Whether a reader of this line would take all addresses to be served."""
    has_fault = re.search(r"not served|may fail|no address|is unknown|no master", first_line)
    return "both groups have a master" in first_line and not has_fault


@pytest.fixture(scope="module")
def site():
    with contextlib.closing(RealCluster(packages=False)) as cluster:
        yield Site(cluster)


@pytest.mark.parametrize("fault", FAULTS, ids=lambda fault: fault.__name__)
def test_the_first_line_agrees_with_a_client(site, fault):
    site.wait_well()
    outputs = []
    with contextlib.contextmanager(fault)(site) as (address, should_be_served, remedy):

        def has_remedy():
            outputs.append(site.status())
            return re.search(remedy, outputs[-1], re.DOTALL)

        # A failure must not skip the repair, on which the next fault depends.
        with contextlib.suppress(LabError):
            wait_until(has_remedy, 45, "the status has the remedy", 1)
        is_served = site.is_served(address)
    print(f"\n==== {fault.__name__}: the client is {'' if is_served else 'not '}served\n{outputs[-1]}\n====")
    first_line = outputs[-1].splitlines()[0]
    assert says_served(first_line) == is_served == should_be_served
    assert "unknown" not in first_line
    assert len(re.findall(remedy, outputs[-1], re.DOTALL)) == 1
