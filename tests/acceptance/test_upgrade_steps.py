"""A cluster and a pair of hosts that rely on the old defaults follow the changelog's steps, and lose no request."""

import contextlib
import shlex
import subprocess

import pytest

from lab.clusters.image import PAUSE, released_image
from lab.clusters.real_cluster import NAMESPACE, READY_S, RELEASE, VIP, RealCluster
from lab.documentation import ROOT
from lab.fakes.manifests import carp_group
from lab.hosts.dns import start_dnsmasq
from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import PROGRAM, PROGRAM_TIMEOUT_S, Sidecar
from lab.kube.groups import GROUP
from lab.kube.plugin import plugin
from lab.kube.services import POOL, SERVICE, assigned, carp_pool, service
from lab.released import LAST_RELEASE, unpack
from lab.traffic.connections import NewConnections
from lab.traffic.prober import Prober
from lab.traffic.web_server import PORT, connect, wait_served, wait_web_servers, web_server, web_service
from lab.upgrades import replacing_pods, upgrade_commands, wait_settled

pytestmark = [pytest.mark.timeout(1200), pytest.mark.timing]

STEPS = upgrade_commands()
PATIENT = ["--late-answer-ms", "1000"]
NODE_PORT = 30080
RANGED_NODE_PORT = 30081
WISHES = {"metallb": {"metallb.io/address-pool": "other"}, "cilium": {"lbipam.cilium.io/ips": "10.77.0.131"}}
"""0.11.0 does not move a Service that gets such an annotation when it already has an address."""


def kubectl(cluster, line, tree=ROOT):
    """Run a command line, and return its output. ``kubectl carp`` is the plugin of ``tree``."""
    words = shlex.split(line)[1:]
    if words[0] != "carp":
        return cluster.plane.run("kubectl", *words, timeout_s=READY_S)
    command = ["env", f"PYTHONPATH={tree}/operator:{tree}/sidecar", *plugin(cluster.plane.admin, *words[1:])]
    return cluster.client.namespace.run(*command, check=False, timeout_s=READY_S)


def row(listing, name):
    return next(line.split() for line in listing.splitlines() if name in line.split())


def check_passes(cluster, *names):
    command = cluster.client.namespace.command(plugin(cluster.plane.admin, "status", "--check", *names))
    return subprocess.run(command, capture_output=True, timeout=READY_S, check=False).returncode == 0


def is_open(cluster, address, port):
    with contextlib.suppress(OSError), connect(cluster, address, port):
        return True
    return False


def rely_on_old_defaults(cluster):
    """Create the objects of the old cluster, and return the addresses of the Services that have pods."""
    cluster.apply(
        carp_pool("lan", "10.77.0.120-10.77.0.127"),
        carp_pool("other", "10.77.0.130-10.77.0.137", autoAssign=False),
        carp_group("intranet", VIP, preemption={"enabled": True}),
        web_server(),
        web_service("metallb", ports=[{"port": 80, "targetPort": PORT, "nodePort": NODE_PORT}]),
        web_service(
            "cilium",
            ports=[{"port": 80, "targetPort": PORT, "nodePort": RANGED_NODE_PORT}],
            loadBalancerSourceRanges=["10.77.0.0/24"],
        ),
        service("idle"),
    )
    cluster.plane.kubectl("create", "deployment", "idle", "--image", PAUSE, "--replicas", "0")
    wait_web_servers(cluster)
    addresses = {name: assigned(cluster.api, name)[0] for name in WISHES}
    for name, annotations in WISHES.items():
        cluster.api.annotate(SERVICE, name, annotations, "default")
    wait_serving(cluster, addresses)
    return addresses


def wait_serving(cluster, addresses):
    for address in addresses.values():
        wait_served(cluster, address)
    cluster.wait_ready("intranet", address=VIP)


@pytest.mark.needs("machines", "kubernetes", "kubelet", "helm4", "containerd", "buildah", "iptables")
def test_a_cluster_follows_the_steps_and_loses_no_request(tmp_path, record_property):
    tree = unpack(LAST_RELEASE, tmp_path)
    lines = [(step, line) for step, block in STEPS.items() for line in block if line.startswith("kubectl ")]
    with contextlib.closing(RealCluster(2, images=[released_image(tree)], packages=False)) as cluster:
        for node in cluster.nodes.values():
            node.use_proxy_mode("iptables")  # The default of kube-proxy, which accepts NodePorts at every address.
        cluster.install(chart=tree / "charts/kubecarp")
        addresses = rely_on_old_defaults(cluster)

        listings = {step: [] for step in STEPS}
        for step, line in lines:
            if " delete " not in line:
                listings[step].append(kubectl(cluster, line, tree))
        wishes, pools, doctor = listings["Services in the wrong pool move"]
        assert {addresses["metallb"], "other"} <= set(row(wishes, "metallb"))
        assert {addresses["cilium"], "10.77.0.131"} <= set(row(wishes, "cilium"))
        assert row(pools, "other") == ["other", "[10.77.0.130-10.77.0.137]"]
        for text in "asks for the pool other", "asks for 10.77.0.131":
            assert text in " ".join(doctor.split())
        (ports,) = listings["NodePorts are closed at virtual IPs"]
        assert row(ports, "metallb")[2:] == [str(NODE_PORT), "<none>"]
        assert row(ports, "cilium")[2:] == [str(RANGED_NODE_PORT), "[10.77.0.0/24]"]
        assert row(*listings["A promoted member preempts after a handover"], "intranet") == ["intranet", "true"]

        node_ports = [(addresses["metallb"], NODE_PORT), (VIP, RANGED_NODE_PORT)]
        targets = [(address, 80) for address in addresses.values()] + node_ports
        wait_until(lambda: all(is_open(cluster, *one) for one in targets), READY_S, "all ports answer", 0.5)
        with contextlib.ExitStack() as stack:
            clients = {
                f"{address}:{port}": stack.enter_context(NewConnections(cluster.client.namespace, address, port=port))
                for address, port in targets
            }
            for name, address in addresses.items():
                stay = {"kubecarp.io/pool": "lan", "kubecarp.io/addresses": address}
                cluster.api.annotate(SERVICE, name, stay, "default")
            cluster.api.patch(POOL, "lan", {"spec": {"group": {"nodePorts": "Open"}}})
            cluster.api.patch(GROUP, "intranet", {"spec": {"nodePorts": "Open"}})
            with replacing_pods(cluster):
                cluster.helm("upgrade", RELEASE, str(cluster.release.chart), "--namespace", NAMESPACE)
            for _, line in lines:
                if " delete " in line:
                    kubectl(cluster, line)
            assert {name: assigned(cluster.api, name)[0] for name in addresses} == addresses
            wait_serving(cluster, addresses)
        lost = {target: [call for call in one.calls if not call.answered] for target, one in clients.items()}
        for target, client in clients.items():
            record_property(target, f"{len(lost[target])} of {len(client.calls)} lost")
        assert not any(lost.values()), lost
        assert "ScaledToZero" in kubectl(cluster, "kubectl carp status -o json")
        wait_until(lambda: check_passes(cluster), READY_S, "the check passes", 2)
        assert not check_passes(cluster, "default/idle")

        # Without the remedies, the Services move and the NodePorts close. So the cluster did rely on the old defaults.
        cluster.api.patch(POOL, "lan", {"spec": {"group": {"nodePorts": None}}})
        cluster.api.patch(GROUP, "intranet", {"spec": {"nodePorts": None}})
        wait_until(lambda: not any(is_open(cluster, *one) for one in node_ports), READY_S, "the NodePorts close", 0.5)
        for name in addresses:
            cluster.api.annotate(SERVICE, name, dict.fromkeys(stay), "default")
        wait_until(
            lambda: all(assigned(cluster.api, name)[0] != address for name, address in addresses.items()),
            READY_S,
            "the Services move",
            0.5,
        )


OLD_GROUPS = {
    "web": {"vhid": 1, "addresses": ["10.77.0.100"]},
    "outside": {"vhid": 2, "addresses": ["10.0.20.53/24"]},
    "routed": {"vhid": 3, "addresses": ["10.77.0.102"], "routes": ["10.0.30.0/24"]},
}
REMEDIES = {
    "web": {"mac_address": "Virtual"},
    "outside": {"addresses": ["10.0.20.53"], "routes": ["10.0.20.0/24 src 10.0.20.53 metric 1024"]},
    "routed": {"reset_after": "Never"},
}
NEW_KEYS = {
    "web": {
        "take_used_addresses": True,
        "udp_reply_ports": [53],
        "health_checks": [{"name": "server", "dns": {}, "at_virtual_ip": True, "period": "2s", "timeout": "2s"}],
    }
}
CLIENTS = {"asymmetric": "10.77.0.100", "outsider": "10.0.20.53", "client": "10.77.0.102"}
"""The address that each client asks."""


def groups(*changes):
    """Return the old groups with these changes."""
    found = {name: {"name": name, "interface": "eth0"} | settings for name, settings in OLD_GROUPS.items()}
    for change in changes:
        for name, settings in change.items():
            found[name] |= settings
    return list(found.values())


def strict_pair(lab):
    """Return two sidecars on hosts with a strict rp_filter, whose way back to the client "asymmetric" is eth1."""
    lan, back = lab.segment("lan"), lab.segment("back")
    for name, number in ("a", 1), ("b", 2), ("asymmetric", 201):
        lab.plug_in(lab.host(name), lan, "eth0", f"10.77.0.{number}/24")
        lab.plug_in(lab[name], back, "eth1", f"10.88.0.{number}/24")
    lab.plug_in(lab.host("outsider"), lan, "eth0", "10.0.20.200/24")
    lab.plug_in(lab.host("client"), lan, "eth0", "10.77.0.200/24")
    for name in "all", "eth1":
        lab["asymmetric"].namespace.sysctl(f"net.ipv4.conf.{name}.rp_filter", 0)
    for name in "ab":
        lab[name].namespace.ip("route add 10.77.0.201 via 10.88.0.201")
        for interface in "all", "eth0":
            lab[name].namespace.sysctl(f"net.ipv4.conf.{interface}.rp_filter", 1)
    return [Sidecar(lab, lab[name], groups()) for name in "ab"]


@pytest.mark.needs("netns", "nft")
def test_a_pair_of_hosts_follows_the_steps_and_loses_no_request(tmp_path, record_property):
    old = ["env", f"PYTHONPATH={unpack(LAST_RELEASE, tmp_path)}/sidecar"]
    losses = {}

    @contextlib.contextmanager
    def probing(step):
        with contextlib.ExitStack() as stack:
            probers = {
                name: stack.enter_context(Prober(lab[name], address, every_ms=2, how=PATIENT))
                for name, address in CLIENTS.items()
            }
            for prober in probers.values():
                prober.wait_answering()
            yield
            for name, prober in probers.items():
                result = prober.stop()
                record_property(f"{step}_{name}", f"{result.lost} of {result.sent} lost")
                if result.lost:
                    losses[step, name] = result.outages

    def listing(step):
        (line,) = STEPS[step]
        line = line.replace("/etc/kubecarp/sidecar.toml", str(pair[0].config_path))
        return pair[0].host.namespace.run("sh", "-c", line)

    def reload(*changes):
        for member in pair:
            member.configure(groups(*changes))
            member.request("reload")
            wait_settled(pair)

    def restart(under):
        for member in sorted(pair, key=lambda member: member.state == "MASTER"):
            assert member.stop() == 0
            member.start(under=under)
            wait_settled(pair)

    with Lab() as lab:
        pair = strict_pair(lab)
        wait_settled([member.start(under=old) for member in pair])
        for member in pair:
            member.wait_for(lambda group: group["virtual_mac"], "has the virtual MAC", 60, "web")
        assert listing("A strict rp_filter applies at the virtual IP").count("rp_filter = 1") == 2
        assert "10.0.20.53/24" in listing("An address outside the host's subnets keeps its prefix length")
        check = [*old, *PROGRAM, "check", "--config", str(pair[0].config_path)]
        assert "reset_after is Never" in pair[0].host.namespace.run(*check, timeout_s=PROGRAM_TIMEOUT_S)

        with probing("remedies"):
            reload(REMEDIES)
        with probing("upgrade"):
            restart(under=[])
        with probing("new_keys"):
            for name in "ab":
                start_dnsmasq(lab, name, "--host-record=localhost,127.0.0.1")
            reload(REMEDIES, NEW_KEYS)
            assert all(member.group("web")["health_checks"] for member in pair)
        with probing("rollback"):
            reload(REMEDIES)
            restart(under=old)
        for member in pair:
            assert "Traceback" not in member.log()
        assert not losses
