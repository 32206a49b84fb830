"""The parts ``node`` and ``alarms`` of `make bench-scale`: a node with a real agent, sidecar, detour and kube-proxy.

That node is the master of one group, and a backup in all others. Node 1 has a network namespace of its own, so that it
can die. One more namespace stands for all other nodes: it answers their probes, and its sidecar sends their adverts.
"""

import contextlib
import json
import random
import signal
import socket
import sys
import time
from pathlib import Path

from bench import scale_layout as layout
from bench import scale_proxy_lag
from bench.scale_cluster import LONG_S, memory_mb, processor_s
from bench.scale_groups import say
from carp_agent import files
from carp_agent.errors import SidecarRefused
from carp_agent.sidecar.client import handover
from carp_common.documents.detour_view import packed
from carp_common.family import Family
from carp_common.kernel import ip_rules, nft_encoding, segments
from carp_common.kernel.netfilter import Netfilter
from carp_detour.forward import ring_rules
from carp_detour.forward.ring import Ring
from carp_detour.kernel.uplink import Uplink
from lab.hosts.detour import Detour
from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.pod import FedSidecar
from lab.hosts.sidecar import MALLOC
from lab.kube.control_plane import SERVER
from lab.kube.groups import CARP_NODE
from tools.programs import find

CLIENT = "10.88.0.9"
IDLE_S = 20.0
BUSY_S = 40.0
DEATHS = 3
"""After a third short silence, the detour would consider the node to be flapping, and wait longer."""
ALARM_NODES = 20
NAMING_S = 300.0
"""How long we wait for all nodes to name a kube-proxy that is really out of date."""
_VICTIM = 1
_SYN_EVERY_S = 0.005
_SYNS_ELSEWHERE = 200
"""So many SYNs in a row prove that the dead node, which had a third of the clients, gets none any more."""
_LONGEST_DEATH_S = 30.0
_SEQUENCE = 0x5CA1AB1E
"""The sequence number of the client's SYNs, which survives NAT."""
_ETH_P_IP = 0x800
_NETLINK_NETFILTER = 12
_ESTABLISHED = 3
_TIME_WAIT = 7


class RealNode:
    """Joins node 0 to the cluster, creates the pool, and waits until the node spreads the addresses."""

    def __init__(self, stack, cluster):
        self._cluster = cluster
        self._environment = {"PYTHONPATH": f"{cluster.tree}/sidecar"} | MALLOC
        self._lab = stack.enter_context(Lab.simple(3))
        stack.enter_context(cluster.plane.plugged_into(self._lab))
        self._node = self._lab["a"].namespace
        self._victim = self._lab["b"].namespace
        self._address = layout.virtual_ip(cluster.layout.watched_service)
        self._build_network()
        self._proxy = self._start_kube_proxy()
        self._start_pod()
        cluster.create_pool()
        self._hand_over_the_other_groups()
        wait_until(self._victim_has_a_share, LONG_S, "the address is spread", 1)
        cluster.wait_reported()
        cluster.end_agents()
        self._fill_conntrack()

    def _build_network(self):
        lab = self._lab
        addresses = [layout.node_address(node) for node in range(self._cluster.size.nodes)]
        segment = lab.segment("wide")
        hosts = {"a": addresses[:1], "b": addresses[1:2], "c": addresses[2:], "client": [CLIENT]}
        for name, own in hosts.items():
            lab.plug_in(lab[name], segment, layout.INTERFACE, *(f"{one}/{layout.PREFIX_LENGTH}" for one in own))
        for name in "bc":
            lab[name].namespace.call(_answer_probes, hosts[name])
        # All namespaces share the limit of the neighbor table, against which permanent entries do not count.
        mac = lab["c"].namespace.run("ip", "-br", "link", "show", layout.INTERFACE).split()[2]
        self._node.ip(
            *(f"neigh replace {one} lladdr {mac} dev {layout.INTERFACE} nud permanent" for one in hosts["c"]),
            f"route add {layout.POD_NETWORK} via {addresses[2]}",
            f"route add {layout.pod_network(_VICTIM)} via {addresses[_VICTIM]}",
        )
        self._node.run("sysctl", "-qw", "net.ipv4.ip_forward=1")

    def _start_kube_proxy(self):
        flags = [f"--kubeconfig={self._cluster.plane.admin}", f"--hostname-override={layout.node_name(0)}"]
        flags += ["--proxy-mode=iptables", f"--cluster-cidr={layout.POD_NETWORK}", "--oom-score-adj=0"]
        # By default, kube-proxy would change the conntrack settings of the whole machine.
        flags += ["--conntrack-max-per-core=0", "--conntrack-tcp-timeout-established=0"]
        flags += ["--conntrack-tcp-timeout-close-wait=0"]
        return self._node.start([str(find("kube-proxy")), *flags], self._lab.directory / "kube-proxy.log")

    def _start_pod(self):
        """Start the three programs with the arguments that the chart gives them."""
        host = self._lab["a"]
        environment = ["env", *(f"{name}={value}" for name, value in self._environment.items())]
        self._other_masters = FedSidecar(self._lab, self._lab["c"]).start(under=environment)
        sidecar = self._sidecar = FedSidecar(self._lab, host).start(under=environment)
        self._detour = Detour(self._lab, host, environment, [f"--control-socket={sidecar.socket_path}"])
        account = self._cluster.account(0)
        flags = [f"--node={layout.node_name(0)}", f"--node-ip={layout.node_address(0)}", "--kube-proxy-port=10256"]
        flags += [f"--detour-folder={self._detour.folder}", f"--server={SERVER}"]
        flags += [f"--token-file={account}/token", f"--ca-file={account}/ca.crt"]
        beside_sidecar = ["nsenter", f"--mount=/proc/{sidecar.pid}/ns/mnt", "--"]
        argv = [*beside_sidecar, sys.executable, "-m", "carp_agent", "run", *flags]
        agent = self._node.start(argv, self._lab.directory / "agent.log", self._environment)
        self._pids = {"agent": agent.pid, "sidecar": sidecar.pid, "detour": self._detour.process.pid}
        self._cluster.api.wait(
            CARP_NODE, layout.node_name(0), lambda one: one["status"]["interfaces"], "has reported", timeout_s=LONG_S
        )

    def _hand_over_the_other_groups(self):
        """The node has heard no adverts so far, so it is master of all groups. It keeps only that of the client."""
        config = json.loads((self._sidecar.agent_folder / "sidecar.json").read_text())
        (own,) = (group for group in config["group"] if self._address in group["addresses"])
        others = [group | {"health_checks": []} for group in config["group"] if group is not own]
        answer = self._other_masters.agent("reload", json.dumps(config | {"group": others}))
        assert answer["ok"], answer

        def has_only_its_own():
            masters = {group["name"] for group in self._sidecar.status()["groups"] if group["state"] == "MASTER"}
            for name in masters - {own["name"]}:
                with contextlib.suppress(SidecarRefused):
                    handover(str(self._sidecar.socket_path), name, None)
            return masters == {own["name"]}

        wait_until(has_only_its_own, 120, "the node has handed the other groups over", 2)
        self._cluster.order(on_real_node=own["addresses"])

    def _victim_has_a_share(self):
        status = self._detour.status()
        reports = (one for one in status.get("spread", ()) if self._address in one["addresses"])
        slots = {node["name"]: node["slots"] for report in reports for node in report["nodes"]}
        return slots.get(layout.node_name(_VICTIM)) and not status.get("avoidedHosts")

    def _fill_conntrack(self):
        """A quarter of the entries are open at a spread address, a quarter closed, and the rest at a ClusterIP."""
        count = self._cluster.size.connections
        address = packed(self._address)
        pod = packed(self._cluster.layout.pods[self._cluster.layout.watched_service][0].address)
        self._node.call(_add_connections, count // 4, "172.16.0.0", address, pod, _ESTABLISHED)
        self._node.call(_add_connections, count // 4, "172.20.0.0", address, pod, _TIME_WAIT)
        other_pod = packed(self._cluster.layout.pods[-1][0].address)
        self._node.call(_add_connections, count // 2, "172.24.0.0", packed("10.96.0.5"), other_pod, _TIME_WAIT)
        entries = int(self._node.run("conntrack", "-C"))
        assert entries >= 0.99 * count, f"the kernel has taken only {entries} entries; raise nf_conntrack_max"

    # ---- the part "node" --------------------------------------------------------------------------------------

    def measure(self):
        """Return what the programs use, and for how long new clients go to a dead node."""
        say(f"nothing happens for {IDLE_S:.0f} s")
        figures = {"idle": self._costs(IDLE_S)}
        say(f"pods are replaced for {BUSY_S:.0f} s")
        with self._cluster.replacing_pods():
            figures["busy"] = self._costs(BUSY_S)
        figures["deaths_s"] = []
        figures["deaths_detour_s"] = []
        for _ in range(DEATHS):
            # kube-proxy rewrites its rules for a while after each pod, which would take one of two cores.
            time.sleep(3)
            before_s = processor_s(self._pids["detour"])
            figures["deaths_s"].append(self._death_s())
            figures["deaths_detour_s"].append(processor_s(self._pids["detour"]) - before_s)
            say(f"new clients went to a dead node for {figures['deaths_s'][-1]:.2f} s")
            self._victim.run("nft", "delete table ip dead")
            wait_until(self._victim_has_a_share, LONG_S, "the node is back", 0.5)
        carp_node = self._cluster.api.get(CARP_NODE, layout.node_name(0))
        figures["mastered"] = sum(group["state"] == "Master" for group in carp_node["status"]["groups"])
        figures["node_kb"] = len(json.dumps(carp_node, separators=(",", ":"))) / 1000
        return figures

    def _costs(self, seconds):
        """Return the millicores and the most memory of each container."""
        containers = {name: _with_children(pid) for name, pid in self._pids.items()}
        before_s = {name: sum(map(processor_s, pids)) for name, pids in containers.items()}
        most_mb = dict.fromkeys(containers, 0.0)
        began = time.monotonic()
        while (took_s := time.monotonic() - began) < seconds:
            most_mb = {name: max(most_mb[name], sum(map(memory_mb, pids))) for name, pids in containers.items()}
            time.sleep(0.2)
        return {
            name: {"millicores": 1000 * (sum(map(processor_s, pids)) - before_s[name]) / took_s, "mb": most_mb[name]}
            for name, pids in containers.items()
        }

    def _death_s(self):
        """Silence node 1, and return for how long the SYNs of new clients still go there."""
        with (
            self._victim.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(_ETH_P_IP)) as wire,
            self._lab.client.namespace.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW) as client,
        ):
            wire.setblocking(False)
            wait_until(lambda: self._send_syn(client, wire), 30, "a client reaches the living node", 0)
            self._victim.run(
                "nft", "table ip dead { chain c { type filter hook prerouting priority -900; policy drop; }; }"
            )
            died_at = last_at = time.monotonic()
            elsewhere = 0
            while elsewhere < _SYNS_ELSEWHERE and last_at - died_at < _LONGEST_DEATH_S:
                sent_at = time.monotonic()
                elsewhere += 1
                if self._send_syn(client, wire):
                    last_at = sent_at
                    elsewhere = 0
        return last_at - died_at

    def _send_syn(self, client, wire):
        """Begin a new connection, and return whether a SYN has arrived at node 1."""
        port = random.randrange(1024, 65000)
        syn = segments.Segment(packed(CLIENT), port, packed(self._address), 80, _SEQUENCE, flags=ip_rules.SYN)
        client.sendto(segments.encode(syn, with_syn=False), (self._address, 0))
        time.sleep(_SYN_EVERY_S)
        has_arrived = False
        with contextlib.suppress(BlockingIOError):
            while True:
                has_arrived |= wire.recv(64)[24:28] == _SEQUENCE.to_bytes(4)
        return has_arrived

    # ---- the part "alarms" ------------------------------------------------------------------------------------

    def measure_alarms(self, seconds):
        """Count the alarms about a healthy kube-proxy. Then stop kube-proxy, and wait for the true alarms."""
        script = f"{self._cluster.tree}/tests/bench/scale_proxy_lag.py"
        argv = [sys.executable, "-P", script, str(self._detour.folder), str(ALARM_NODES - 1)]
        log = self._lab.directory / "copies.log"
        copies = self._node.start(argv, log, self._environment)

        def alarmed():
            assert copies.poll() is None, log.read_text()
            statuses = json.loads(files.read(str(self._detour.folder / scale_proxy_lag.STATUS_FILE)) or "[]")
            return {node for node, one in enumerate([self._detour.status(), *statuses]) if "outdatedProxy" in one}

        say(f"pods are replaced for {seconds:.0f} s, with a healthy kube-proxy")
        figures = {"s": seconds, "false_alarms": 0}
        before = set()
        ends_at = time.monotonic() + seconds
        with self._cluster.replacing_pods():
            while time.monotonic() < ends_at:
                time.sleep(1)
                now = alarmed()
                figures["false_alarms"] += len(now - before)
                before = now
            say(f"{figures['false_alarms']} false alarms; kube-proxy stops")
            self._proxy.send_signal(signal.SIGSTOP)
            stopped_at = time.monotonic()
            named_after_s = {}
            while len(named_after_s) < ALARM_NODES and (waited_s := time.monotonic() - stopped_at) < NAMING_S:
                named_after_s = dict.fromkeys(alarmed() - before, waited_s) | named_after_s
                before &= alarmed()
                time.sleep(1)
        self._proxy.send_signal(signal.SIGCONT)
        return figures | {"named_after_s": sorted(named_after_s.values())}


def _with_children(pid):
    return [pid, *map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split())]


def _answer_probes(addresses):
    """Install the rules with which a detour answers the probes of spread, for all these nodes."""
    own = [packed(address) for address in addresses]
    with contextlib.closing(Netfilter()) as netfilter:
        netfilter.commit(ring_rules.build(Ring(own[0], frozenset([packed("10.88.200.0")])), Uplink()))
        netfilter.commit(list(ring_rules.TABLES[Family.IPV4].elements("own", list(map(nft_encoding.element, own)))))


def _add_connections(count, first_client, address, pod, tcp_state):
    """Create conntrack entries through netlink, one for each client, with DNAT from the address to the pod."""
    attribute, nested, number = nft_encoding.attribute, nft_encoding.nested, nft_encoding.number

    def direction(kind, source, source_port, destination, destination_port):
        addresses = nested(1, attribute(1, source), attribute(2, destination))
        protocol = attribute(1, bytes([socket.IPPROTO_TCP]))
        ports = attribute(2, source_port.to_bytes(2)), attribute(3, destination_port.to_bytes(2))
        return nested(kind, addresses, nested(2, protocol, *ports))

    placeholder = b"\xfe\xfd\xfc\xfb"
    original = direction(1, placeholder, 40000, address, 80)
    reply = direction(2, address, 80, placeholder, 40000)
    timeout = number(7, 3000)
    replied_assured_confirmed = number(3, 0x2 | 0x4 | 0x8)
    dnat = nested(13, attribute(1, pod), attribute(2, pod))
    state = nested(4, nested(1, attribute(1, bytes([tcp_state]))))
    body = original + reply + timeout + replied_assured_confirmed + dnat + state
    create = nft_encoding.message(0, 0x400, nft_encoding.IPV4, body, subsystem=1)
    first = int.from_bytes(packed(first_client))
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_NETFILTER) as kernel:
        for start in range(0, count, 250):
            clients = range(first + start, first + min(count, start + 250))
            kernel.send(b"".join(create.replace(placeholder, client.to_bytes(4)) for client in clients))
