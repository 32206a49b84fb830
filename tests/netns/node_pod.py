"""Runs the three real programs of a node's pod on a host of the lab, beside a fake API server and kube-proxy."""

import json
import sys
import time

from carp_operator.api.node import read_carp_node
from lab.fakes.endpoint_slices import endpoint, endpoint_slice, service
from lab.hosts.detour import Detour
from lab.hosts.namespace import LabError, wait_until
from lab.hosts.pod import FedSidecar
from lab.hosts.sidecar import ENVIRONMENT, STEADY, VIP4
from lab.kube.sealing import write_private_key
from unit.agent.fake_api import NODE, TOKEN, FakeApi, group
from unit.agent.tls_server import answer, chunked

GROUP = "intranet"
_PROXY_PORT = 10249
_WATCH_S = 2
_LISTED = "1"
"""The resourceVersion of the other lists, which tells their watches from that of the CarpNode."""


class ApiWithLists(FakeApi):
    """Also lists other objects, by the last part of their path. Their watches have no events."""

    def __init__(self, **lists):
        super().__init__()
        self.lists = lists

    def _answer(self, request, path):
        if "carpnodes" in path:
            return super()._answer(request, path)
        items = self.lists.get(path.rpartition("/")[2], [])
        return answer(json.dumps({"metadata": {"resourceVersion": _LISTED}, "items": items}).encode())

    def _watch(self, connection, version):
        if version != _LISTED:
            super()._watch(connection, version)
            return
        connection.sendall(chunked(end=False))
        time.sleep(_WATCH_S)
        connection.sendall(b"0\r\n\r\n")


class NodePod:
    """The host ``a`` runs one group with the address of a Service, whose only pod is on ``b``."""

    def __init__(self, lab):
        self.lab = lab
        self.host = lab["a"]
        self.pod_address = lab["b"].address()
        self.api = ApiWithLists(
            nodes=[_node(NODE if host is self.host else host.name, host.address()) for host in lab.members()],
            services=[service("web", VIP4, clusterIPs=["10.96.0.9"])],
            endpointslices=[endpoint_slice("web", endpoint(self.pod_address, "b"))],
        )
        self.sidecar = FedSidecar(lab, self.host)
        self._folder = lab.directory / "agent"
        self._folder.mkdir()

    def start(self):
        """Start all programs, and wait until the node serves."""
        namespace = self.host.namespace
        namespace.call(self.api.start)
        namespace.run("sysctl", "-w", "net.ipv4.ip_forward=1")
        self._start_kube_proxy()
        self.start_detour()
        self.sidecar.start()
        write_private_key(self.sidecar.agent_folder / "sidecar.json")
        self.configure()
        self.start_agent()
        self.wait_healthy()

    def _start_kube_proxy(self):
        self.write_proxy_rules()
        pages = self.lab.directory / "pages"
        pages.mkdir()
        (pages / "healthz").touch()
        (pages / "proxyMode").write_text("nftables")
        command = [sys.executable, "-m", "http.server", "--bind=127.0.0.1", f"--directory={pages}", str(_PROXY_PORT)]
        self.host.namespace.start(command, pages / "requests")
        wait_until(lambda: f":{_PROXY_PORT}" in self.host.namespace.run("ss", "-ltn"), 30, "kube-proxy listens", 0.1)

    def write_proxy_rules(self, address=None):
        """Replace the rules of kube-proxy by ones that lead to this address, by default that of the pod."""
        address = address or self.pod_address
        chain = f"chain endpoint-ABCDEFGH-default/web/tcp/http__{address}/8080"
        rules = f"table ip kube-proxy {{ {chain} {{ meta l4proto tcp dnat to {address}:8080; }}; }}"
        self.host.namespace.run("nft", f"add table ip kube-proxy; delete table ip kube-proxy; {rules}")

    def start_detour(self):
        self.detour = Detour(self.lab, self.host, flags=[f"--control-socket={self.sidecar.socket_path}"])

    def start_agent(self):
        """Start an agent that sees the folders of the sidecar at their default paths."""
        (self._folder / "token").write_text(TOKEN)
        flags = [
            f"--node={NODE}",
            f"--server={self.api.server.url}",
            f"--ca-file={self.api.server.ca}",
            f"--token-file={self._folder / 'token'}",
            f"--detour-folder={self.detour.folder}",
            f"--kube-proxy-port={_PROXY_PORT}",
        ]
        command = [*self.sidecar._under, sys.executable, "-m", "carp_agent", "run", *flags]
        self.agent = self.host.namespace.start(command, self._folder / "log", ENVIRONMENT)

    def configure(self, **fields):
        """Write the entry of the group into the CarpNode, as the operator does."""
        usual = {"addresses": [VIP4], "interface": "eth0", "advertisementInterval": STEADY["advertisement_interval"]}
        self.api.set_node(group(GROUP, **usual | fields))

    def wait_node(self, holds, what, timeout_s=60):
        """Wait until the CarpNode, as the operator reads it, satisfies ``holds``, and return it."""

        def found():
            node = read_carp_node(self.api.node)
            return GROUP in node.groups and holds(node) and node

        try:
            return wait_until(found, timeout_s, what, 0.05)
        except LabError as error:
            log = (self._folder / "log").read_text()
            raise LabError(f"{error}\n{json.dumps(self.api.node['status'])}\n{log[-3000:]}") from error

    def wait_group(self, holds, what, timeout_s=60):
        """Wait until the report of the group satisfies ``holds``, and return it."""
        return self.wait_node(lambda node: holds(node.groups[GROUP]), what, timeout_s).groups[GROUP]

    def wait_healthy(self, timeout_s=60):
        """Wait until the CarpNode shows a master without any fault, and the sidecar agrees."""
        self.wait_node(_is_healthy, "the node reports no fault", timeout_s)
        self.sidecar.wait_for(lambda status: not status["demotion"]["reasons"], "is not demoted")
        assert self.host.held_addresses(VIP4) == [VIP4]


def _node(name, address):
    status = {
        "addresses": [{"type": "InternalIP", "address": address}],
        "conditions": [{"type": "Ready", "status": "True"}],
    }
    return {"metadata": {"name": name}, "status": status}


def _is_healthy(node):
    report = node.groups[GROUP]
    detour = node.detour
    faults = [node.status.problems, node.status.outdated_view, node.links_down]
    faults += [report.demotion.total, report.failing_checks, report.warnings, report.missing_addresses]
    faults += [report.forwarding_fault, report.authentication_failed, report.address_conflict.mac]
    faults += [detour.reason, detour.problems, detour.avoided, detour.unknown_hosts, detour.outdated_proxy]
    is_current = node.sidecar_running and node.status.observed_generation == node.generation
    return is_current and report.state == "Master" and detour.probing and not any(faults)
