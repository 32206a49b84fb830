"""The provider changes the IPv6 prefix of a real cluster. radvd announces that, and no command is run."""

import contextlib
import signal
import threading
import time

import pytest

from lab.clusters.image import released_image
from lab.clusters.pod_network import DualStack
from lab.clusters.real_cluster import NAMESPACE, READY_S, RELEASE, RealCluster
from lab.fakes.manifests import carp_group
from lab.hosts.namespace import wait_until
from lab.kube.services import SERVICE, addresses_of, carp_pool
from lab.released import LAST_RELEASE, unpack
from lab.traffic.prober import Prober
from lab.traffic.web_server import ask, wait_served, wait_web_servers, web_server, web_service

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "helm4", "containerd", "buildah", "radvd"),
    pytest.mark.timeout(1200),
    pytest.mark.timing,
]

FIRST, SECOND, THIRD = "2001:db8:a::", "2001:db8:b::", "2001:db8:1::"
WEB, DNS = "10.77.0.121", "10.77.0.53"
DUAL = {"ipFamilyPolicy": "RequireDualStack"}
PATIENT = ["--late-answer-ms", "1000"]
GOAL_S = 10


class Router:
    """radvd on a host of its own. It offers prefixes, but no default route."""

    def __init__(self, cluster):
        lab = cluster.lab
        self._host = lab.host("router")
        lab.plug_in(self._host, cluster.lan, "eth0", "10.77.0.201/24", "fd77::201/64")
        self._host.namespace.sysctl("net.ipv6.conf.all.forwarding", 1)
        self._config = lab.directory / "radvd.conf"
        self._process = None

    def advertise(self, preferred, deprecated=None):
        prefixes = f"prefix {preferred}/64 {{ }};"
        if deprecated:
            prefixes += f" prefix {deprecated}/64 {{ AdvPreferredLifetime 0; AdvValidLifetime 7200; }};"
        timers = "MinRtrAdvInterval 3; MaxRtrAdvInterval 4; AdvDefaultLifetime 0;"
        self._config.write_text(f"interface eth0 {{ AdvSendAdvert on; {timers} {prefixes} }};")
        if self._process:
            self._process.send_signal(signal.SIGKILL)
            self._process.wait(10)
        argv = ["radvd", "--nodaemon", "--logmethod=stderr", f"--config={self._config}"]
        self._process = self._host.namespace.start(
            [*argv, f"--pidfile={self._config}.{time.monotonic_ns()}"], self._config.with_suffix(".log")
        )


def accept_advertisements(*hosts):
    for host in hosts:
        host.namespace.sysctl("net.ipv6.conf.eth0.accept_ra", 2)


def wait_prefix(hosts, prefix):
    def has_it(host):
        return bool(host.namespace.run("ip", "-6", "address", "show", "dev", "eth0", "to", f"{prefix}/64", "dynamic"))

    wait_until(lambda: all(map(has_it, hosts)), 30, f"all hosts have {prefix}", 0.05)


def published(cluster, name):
    return addresses_of(cluster.api.get(SERVICE, name, "default"))


def wait_answers(cluster, prefix, suffix):
    """Wait until the statuses have the addresses in a prefix, and until those answer."""

    def pings():
        return " 1 received" in cluster.client.namespace.run("ping", "-c1", "-W0.3", f"{prefix}53", check=False)

    wait_until(lambda: published(cluster, "fixed")[:2] == [WEB, f"{prefix}1053"], READY_S, "fixed has it", 0.1)
    wait_until(lambda: published(cluster, "free")[1:2] == [prefix + suffix], READY_S, "free has it", 0.1)
    for address in f"{prefix}1053", prefix + suffix:
        wait_until(lambda address=address: ask(cluster, address), READY_S, f"{address} answers", 0.1)
    wait_until(pings, READY_S, f"{prefix}53 answers", 0.1)


@contextlib.contextmanager
def undisturbed_ipv4(cluster, step, record_property):
    """No request to the Service and no probe of the CarpGroup fails during the body."""
    answers, done = [], threading.Event()

    def request():
        while not done.wait(0.05):
            answers.append(ask(cluster, WEB))

    client = threading.Thread(target=request)
    with Prober(cluster.client, DNS, how=PATIENT) as prober:
        prober.wait_answering()
        client.start()
        try:
            yield
        finally:
            done.set()
            client.join(30)
        probes = prober.stop()
    failed = answers.count("")
    record_property(step, f"{failed} of {len(answers)} requests failed, {probes.lost} of {probes.sent} probes lost")
    assert (failed, probes.lost) == (0, 0), step


def test_the_addresses_follow_the_prefix_and_ipv4_is_not_disturbed(tmp_path, record_property):
    tree = unpack(LAST_RELEASE, tmp_path)
    with contextlib.closing(RealCluster(images=[released_image(tree)], packages=False, network=DualStack())) as cluster:
        router = Router(cluster)
        hosts = [node.host for node in cluster.nodes.values()]
        accept_advertisements(cluster.client, *hosts)
        router.advertise(FIRST)
        cluster.install(chart=tree / "charts/kubecarp")
        cluster.install()
        cluster.apply(
            carp_pool("lan", "10.77.0.120-10.77.0.127", "::1000-::10ff"),
            carp_group("dns", DNS, "::53"),
            web_server(),
            web_service("fixed", annotations={"kubecarp.io/addresses": f"{WEB},::1053"}, **DUAL),
            web_service("free", **DUAL),
        )
        wait_web_servers(cluster)
        wait_until(lambda: len(published(cluster, "free")) == 2, READY_S, "free has two addresses", 0.1)
        free, suffix = published(cluster, "free")[0], published(cluster, "free")[1].removeprefix(FIRST)
        wait_answers(cluster, FIRST, suffix)
        wait_served(cluster, WEB)
        cluster.wait_ready("dns", address=DNS)

        with undisturbed_ipv4(cluster, "change", record_property):
            router.advertise(SECOND, deprecated=FIRST)
            wait_prefix(hosts, SECOND)
            began = time.monotonic()
            wait_answers(cluster, SECOND, suffix)
            took_s = time.monotonic() - began
            record_property("new_addresses_s", round(took_s, 1))
            assert ask(cluster, f"{FIRST}1053")
            assert published(cluster, "fixed") == [WEB, f"{SECOND}1053", f"{FIRST}1053"]
            assert f"{FIRST}/64 is deprecated" in cluster.status("dns")["prefix"]["message"]
        assert took_s < GOAL_S

        # The router forgets the former prefix, and the master reboots at that moment.
        master = cluster[cluster.status("dns")["master"]["node"]]
        router.advertise(THIRD)
        master.power_off()
        master.power_on()
        accept_advertisements(master.host)
        cluster.repair()
        wait_answers(cluster, THIRD, suffix)
        wait_web_servers(cluster)
        wait_served(cluster, WEB)
        cluster.wait_ready("dns", address=DNS)
        assert published(cluster, "free")[0] == free

        pods = {name: cluster.node_pod(name)["metadata"]["uid"] for name in cluster.nodes}
        with undisturbed_ipv4(cluster, "rollback", record_property):
            cluster.helm("rollback", RELEASE, "--namespace", NAMESPACE, "--wait", "--timeout", "300s", timeout_s=330)
            for name, uid in pods.items():
                cluster.wait_node_pod(name, other_than=uid)
            cluster.apply(carp_group("after-rollback", "10.77.0.111"))
            cluster.wait_ready("after-rollback")
        assert (published(cluster, "fixed")[0], published(cluster, "free")[0]) == (WEB, free)
        assert [len(cluster.holders(address)) for address in (WEB, free, DNS)] == [1, 1, 1]
