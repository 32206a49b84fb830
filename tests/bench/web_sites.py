"""Networks in which nginx serves an address, for the benchmark of the data path.

nginx and its client wrk share one core. The kernel charges the work for a packet to the process that sends it, so
their processor time includes the path through the switch and all nodes.
"""

import contextlib
import os
import re
import subprocess
import sysconfig
import time
from collections import Counter
from pathlib import Path
from typing import NamedTuple

from lab.clusters.processor_time import used_s
from lab.hosts.detour_setups import Service, Setup
from lab.hosts.namespace import LabError, wait_until
from lab.hosts.network import Lab
from lab.hosts.peers import Keepalived
from lab.hosts.sidecar import VIP4, Sidecar, group
from lab.machines import debian_programs

_NGINX = """daemon off; master_process off; pid {folder}/pid; error_log stderr;
events {{ worker_connections 900; }}
http {{
    access_log off; keepalive_requests 9999999; {temporary} {tls}
    server {{ listen 80 backlog=999 {ssl}; location / {{ return 200 "hello"; }} }}
}}"""
_TLS = "ssl_certificate {0}; ssl_certificate_key {0}; ssl_protocols TLSv1.3; ssl_session_tickets off;"
"""Without tickets, each connection has a full handshake."""
_TEMPORARY = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
_SECONDS = {"us": 1e-6, "ms": 1e-3, "s": 1.0}
AFTERMATH_S = 0.25
"""Our programs finish their work for a run, or for a new view, within this time."""
_READY_S = 120


class Run(NamedTuple):
    """One run of a client."""

    requests: int
    latency_s: float
    path_s: float
    """The processor time of the client, nginx and the kernel."""
    programs_s: float
    """The processor time of the programs that keep the address on all hosts, beyond their idling."""


def debian_program(program):
    """Return the command for nginx or wrk, by its path in Debian's package."""
    root = debian_programs.unpacked("nginx", "wrk")
    libraries = root / "usr/lib" / sysconfig.get_config_var("MULTIARCH")
    return ["env", f"LD_LIBRARY_PATH={libraries}", str(root / program)]


def _on_one_core(command):
    return ["taskset", "-c", str(max(os.sched_getaffinity(0))), *command]


def _write_certificate(path):
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=web -keyout -"
    path.write_bytes(subprocess.run(command.split(), capture_output=True, check=True).stdout)
    return path


class Site(contextlib.ExitStack):
    """Three hosts and a client. Host a has the virtual IP, and is also on the way to ``other_address``."""

    def __init__(self, has_tls=False):
        super().__init__()
        self.has_tls = has_tls
        """TLS uses port 80 too, because the stand-in for kube-proxy translates only that one."""
        self.lab = self.enter_context(Lab.simple(3))
        self.other_address = self.lab["a"].address()
        self.sidecars = []
        self.programs = []
        self.idle_share = 0.0
        """The share of a core that ``programs`` use without traffic."""
        self._servers = []

    def serve(self, namespace):
        """Start nginx there."""
        folder = self.lab.directory / f"nginx-{len(self._servers)}"
        folder.mkdir()
        temporary = " ".join(f"{kind}_temp_path {folder};" for kind in _TEMPORARY)
        config = folder / "nginx.conf"
        tls = _TLS.format(_write_certificate(folder / "web.pem")) if self.has_tls else ""
        config.write_text(_NGINX.format(folder=folder, temporary=temporary, tls=tls, ssl="ssl" if tls else ""))
        command = [*_on_one_core(debian_program("usr/sbin/nginx")), "-e", "stderr", "-c", str(config)]
        self._servers.append(namespace.start(command, folder / "log").pid)

    def elect(self, sources, count, **fields):
        """Start the sidecars of a release with ``count`` groups, whose master is a."""
        for rank, name in enumerate("abc"):
            groups = [
                group(f"g{number}", 1 + number, addresses=[f"10.77.0.{100 + number}"], advskew=16 * rank, **fields)
                for number in range(count)
            ]
            sidecar = Sidecar(self.lab, self.lab[name], groups).start(under=["env", f"PYTHONPATH={sources}"])
            self.sidecars.append(sidecar)
            self.programs.append(sidecar.pid)
            wait_until(self._is_settled, _READY_S, "a is the master of all groups", 0.2)

    def _is_settled(self):
        states = [{one["state"] for one in sidecar.status()["groups"]} for sidecar in self.sidecars]
        return states == [{"MASTER"}, {"BACKUP"}, {"BACKUP"}][: len(states)]

    def transitions(self):
        """Return how often the members have changed their state, by reason."""
        groups = [one for sidecar in self.sidecars for one in sidecar.status()["groups"]]
        return sum((Counter(one["transitions_by_reason"]) for one in groups), Counter())

    def prepare(self):
        """Make sure that the next run takes the intended path."""
        if not self._is_settled():
            raise LabError("an address has moved; measure on a quiet machine")

    def start_client(self, address, flags, seconds):
        """Return a function that waits for the end of the client, and returns its ``Run``. The flags are for wrk."""
        log = self.lab.directory / "client.log"
        log.write_text("")
        servers_s = used_s(self._servers)
        programs_s = self._programs_s()
        if self.has_tls:  # wrk polls during a handshake, and that would count as its cost.
            command = f"openssl s_time -connect {address}:80 -new -www / -time {seconds}".split()
        else:
            command = [
                *debian_program("usr/bin/wrk"),
                "-t1",
                "--latency",
                *flags,
                f"-d{seconds}s",
                f"http://{address}/",
            ]
        parse = _handshakes_and_latency if self.has_tls else _requests_and_latency
        client = self.lab.client.namespace.start(_on_one_core(command), log)

        def finish():
            *_, usage = os.wait4(client.pid, 0)
            time.sleep(AFTERMATH_S)
            path_s = usage.ru_utime + usage.ru_stime + used_s(self._servers) - servers_s
            return Run(*parse(log.read_text()), path_s, self._programs_s() - programs_s)

        return finish

    def _programs_s(self):
        return used_s(self.programs) - self.idle_share * time.monotonic()


def _requests_and_latency(output):
    requests = re.search(r"([1-9]\d*) requests in", output)
    if "errors" in output or not requests:
        raise LabError(f"requests have failed:\n{output}")
    latency, unit = re.search(r"50%\s+([\d.]+)(\w+)", output).groups()
    return int(requests[1]), float(latency) * _SECONDS[unit]


def _handshakes_and_latency(output):
    """The latency is rough, because OpenSSL counts whole seconds."""
    found = re.search(r"([1-9]\d*) connections in (\d+) real seconds", output)
    if not found:
        raise LabError(f"handshakes have failed:\n{output}")
    return int(found[1]), int(found[2]) / int(found[1])


class Hosts(Site):
    """nginx runs on the master. Without ``sources``, keepalived keeps the address."""

    def __init__(self, sources: Path | None = None, groups=1, has_tls=False, **settings):
        super().__init__(has_tls)
        self.serve(self.lab["a"].namespace)
        if sources:
            self.elect(sources, groups, **settings)
            return
        for rank, host in enumerate(self.lab.members()):
            peer = Keepalived(host, self.lab.directory, VIP4, priority=100 - rank)
            peer.start()
            peer.wait_state("BACKUP" if rank else "MASTER")
            self.programs.append(peer.vrrp_pid)


class _WebService(Service):
    def __init__(self, site, policy, sources):
        self._site = site
        super().__init__(site.lab, Setup(3, policy), bool(sources), (), sources)

    def _listen(self, pod, name):
        self._site.serve(pod)


class Nodes(Site):
    """Each node translates to its own pod. Without ``sources``, the address is static."""

    def __init__(self, sources: Path | None = None, groups=1, policy="Local", has_tls=False):
        super().__init__(has_tls)
        self._service = service = self.enter_context(_WebService(self, policy, sources))
        self.other_address = service.pod_address("a")
        self.lab.client.namespace.ip(f"route add {self.other_address} via {self.lab['a'].address()}")
        if not sources:
            service.give_address("a")
            return
        self.elect(sources, groups, host_ports="Closed")
        service.master = "a"
        service.wait_ready()
        self.programs += [detour.process.pid for detour in service.detours.values()]

    def prepare(self):
        super().prepare()
        if self._service.has_detour:
            self._service.show_all()  # The detour stops trusting a view that is not written again.
