"""Three nodes with real sidecars and detours, and many Services of the policy ``Local``, without a cluster.

nginx stands in for the health ports of kube-proxy, and this process for the agents. Several such networks fit on a
small machine, so that two releases can be measured at the same time.
"""

import contextlib
import json
import socket

from bench.web_sites import Nodes
from carp_common.documents.control_requests import LocalPodsRequest
from lab.hosts.namespace import LabError, wait_until
from lab.hosts.sidecar import AS_IN_A_POD, KEY, Sidecar, group
from lab.programs import own_clock

_CHECK = {"name": "endpoint", "http_get": {"port": 80}, "period": "500ms", "failure_threshold": 1, "demotion": 254}
_READY_S = 120


class LocalServices(Nodes):
    """The nodes are the masters of the groups in turn, as the operator would arrange it."""

    def address_of(self, number):
        return f"10.77.0.{100 + number}"

    def rank_of(self, place, number):
        """Return 0 for the best node of a group, and 2 for the worst."""
        return (place - number) % 3

    def elect(self, sources, count, **fields):
        self.addresses = list(map(self.address_of, range(count)))
        self._agents = []
        fields |= {"health_checks": [_CHECK], "authentication": {"mode": "Strict", "key": KEY}}
        for place, name in enumerate("abc"):
            self.serve(self.lab[name].namespace)
            groups = [
                group(f"g{number}", 1 + number, addresses=[address], advskew=16 * self.rank_of(place, number), **fields)
                for number, address in enumerate(self.addresses)
            ]
            sidecar = Sidecar(self.lab, self.lab[name], groups)
            sidecar.config_path.chmod(0o600)
            sidecar.use_agent_folder()
            sidecar.start(wait=False, under=[*own_clock.COMMAND, *AS_IN_A_POD, "env", f"PYTHONPATH={sources}"])
            self.sidecars.append(sidecar)
        for sidecar in self.sidecars:
            self.programs.append(sidecar.wait_ready().pid)
            agent = self.enter_context(socket.socket(socket.AF_UNIX))
            agent.connect(str(sidecar.socket_path))
            self._agents.append(agent)
        self.prepare()

    def play_agents(self):
        """Repeat what agents report to the other programs."""
        self._service.show_all()
        request = LocalPodsRequest(command="local-pods", addresses=self.addresses)
        for agent in self._agents:
            agent.sendall(json.dumps(request).encode() + b"\n")
            agent.recv(4096)

    def prepare(self):
        self.play_agents()
        wait_until(self._hand_home, _READY_S, "each group has its best master", 1.0)

    def _hand_home(self):
        """Hand over the groups that have another master than their best, and return whether there were none."""
        masters = [
            (sidecar, one["name"], self.sidecars[number % 3])
            for sidecar in self.sidecars
            for number, one in enumerate(sidecar.status()["groups"])
            if one["state"] != "BACKUP"
        ]
        away = [(master, name, best) for master, name, best in masters if master is not best]
        for master, name, best in away:
            with contextlib.suppress(LabError):  # The successor may not be ready yet.
                master.request("handover", group=name, to=best.host.address())
        return not away and len(masters) == len(self.addresses)
