"""Runs the real sidecars and detours of a round, and plays their agents."""

import contextlib
import json
import math
import time
from datetime import datetime

from carp_agent import files
from carp_common.documents import detour_view as views
from carp_common.documents.departure import DEPARTURE_FILE, REPLACED
from carp_common.documents.egress import Block, Egress
from chaos.connections.network import ADVERT_INTERFACE, GROUPS, MEMBERS, PORT, TESTED, TWIN, VERSIONS
from chaos.connections.plan import SETUPS
from chaos.connections.rules import Move
from lab.hosts.detour import Detour
from lab.hosts.namespace import LabError, wait_until
from lab.hosts.sidecar import AS_IN_A_POD, Sidecar, group, wait_single_master

SETTLE_S = 40.0
_BLOCKS = tuple(Block(name, 1024 * place, 1024 * place + 1023) for place, name in enumerate(MEMBERS, 40))
_EVERYWHERE = {4: ("0.0.0.0/0",), 6: ("::/0",)}


class Members:
    """The programs of all members. ``sources`` has for each the folder ``sidecar`` of this checkout or a release."""

    def __init__(self, lab, plan, network, sources, hook):
        self._lab = lab
        self._plan = plan
        self._setup = SETUPS[plan.setup]
        self._network = network
        self._sources = sources
        self._hook = hook
        self.sidecars = {name: self._sidecar(name) for name in network.members}
        self.detours = {}
        self.drained = ""
        self.pids = frozenset()
        """The processes of all programs so far. Another thread reads this set, so it is only ever replaced."""
        self._ends = []

    def _sidecar(self, name):
        sidecar = Sidecar(self._lab, self._lab[name], [], metrics_address="")
        sidecar.use_agent_folder()
        sidecar.configure(self._groups(name))
        return sidecar

    def _groups(self, name):
        common = {
            "virtual_mac": self._plan.virtual_mac,
            "advskew": 100 * MEMBERS.index(name),
            "preemption": {"enabled": self._plan.preemption},
            "host_ports": "Closed" if self._setup.policy else "Open",
        }
        if self._plan.has_advert_network:
            common["advert_interface"] = ADVERT_INTERFACE
        if self._setup.has_hook:
            common["hook"] = self._hook
        tested, twin = (group(one.name, one.vhid, addresses=list(one.addresses.values()), **common) for one in GROUPS)
        for settings in (tested, twin):
            del settings["advertisement_interval"]  # Each release uses its own default.
        if self._setup.drains:
            command = ["test", "!", "-e", str(self.sickness(name))]
            check = {"name": "server", "exec": {"command": command}, "timeout": "20s", "failure_threshold": 1}
            for settings in (tested, twin):
                settings["health_checks"] = [check | {"period": "1s", "demotion": "Exclude"}]
        if self._setup.drains and not self._plan.is_draining_off:
            tested["drain_for"] = "1h"
        return [tested, twin | {"reset_after": "Never"}]

    def sickness(self, name):
        """Return the file that lets the health check of a member fail while it exists."""
        return self._lab.directory / f"sick-{name}"

    @property
    def running(self):
        """The names of the members whose sidecars run."""
        return [name for name, sidecar in self.sidecars.items() if sidecar.running]

    def start(self, *names):
        """Start the programs of these members, and wait until their sidecars answer."""
        in_pod = AS_IN_A_POD if self._setup.policy else []
        for name in names:
            self.sidecars[name].start(wait=False, under=[*in_pod, "env", f"PYTHONPATH={self._sources[name]}"])
            if self._setup.policy:
                self._start_detour(name)
        self.show_views()
        for name in names:
            self.wait_ready(name)

    def wait_ready(self, name):
        """Wait until a new sidecar answers. A busy machine delays its start most, so its stalls count from now on."""
        sidecar = self.sidecars[name]
        self.pids |= {sidecar.guardian, *(detour.process.pid for detour in self.detours.values())}
        self.pids |= {sidecar.pid}
        sidecar.wait_ready()

    def _start_detour(self, name):
        if former := self.detours.get(name):
            for file in (DEPARTURE_FILE, views.STATUS_FILE):
                (former.folder / file).unlink(missing_ok=True)
        knows_sidecar = "--control-socket" in (self._sources[name] / "carp_detour/__main__.py").read_text()
        flags = [f"--control-socket={self.sidecars[name].socket_path}"] if knows_sidecar else []
        self.detours[name] = Detour(self._lab, self._lab[name], flags=flags, sources=self._sources[name])

    def stop(self, name):
        """Stop the programs of a member, as an upgrade does."""
        codes = [self.sidecars[name].stop()]
        if detour := self.detours.get(name):
            (detour.folder / DEPARTURE_FILE).write_bytes(REPLACED)
            codes.append(detour.stop())
        if any(codes):
            raise LabError(f"the programs of {name} ended with the exit codes {codes} after SIGTERM")

    def note_killed(self, name):
        """Record that a sidecar is master no longer, which it cannot log itself."""
        self._ends.append(Move(name, time.monotonic(), is_master=False))

    def show_views(self):
        """Write the view of each detour. A round is too short for Kubernetes to notice a dead node."""
        for name, detour in self.detours.items():
            files.replace(str(detour.folder / views.VIEW_FILE), views.encode(self._view(name)))

    def _view(self, viewer):
        hosts = tuple(views.Host(name, tuple(map(self._lab[name].address, VERSIONS))) for name in MEMBERS)
        fields = {
            "frontends": tuple(self._frontend(one, version) for one in GROUPS for version in VERSIONS),
            "addresses": tuple(address for one in GROUPS for address in one.addresses.values()),
            "reset_after": tuple((address, math.inf) for address in TWIN.addresses.values()),
        }
        if self._setup.is_spread:
            nodes = tuple(name for name in MEMBERS if name != self.drained)
            fields["spread"] = tuple(views.Spread(tuple(one.addresses.values()), nodes) for one in GROUPS)
        if self._setup.has_egress:
            fields["egress"] = tuple(self._egress(viewer, one, version) for one in GROUPS for version in VERSIONS)
        return views.View(viewer, hosts, **fields)

    def _egress(self, name, of_group, version):
        return Egress(
            f"default/{of_group.name}",
            of_group.addresses[version],
            _BLOCKS,
            pods=(self._network.egress_source(name, version, of_group),),
            nodes=tuple(MEMBERS),
            destinations=_EVERYWHERE[version],
            service_ports=(PORT,),
        )

    def _frontend(self, of_group, version):
        pods = tuple(
            views.Endpoint(views.packed(self._network.pod_address(name, version)), of_group.pod_port, name)
            for name in self._setup.only_pod_on or MEMBERS
        )
        return views.Frontend(
            f"default/{of_group.name}",
            views.packed(of_group.addresses[version]),
            views.PROTOCOLS["TCP"],
            PORT,
            pods,
            policy_local=self._setup.policy == "Local",
            has_affinity=self._setup.has_affinity,
        )

    def master(self, of_group=TESTED):
        """Wait until a group has one master, and return its name."""
        return wait_single_master([self.sidecars[name] for name in self.running], of_group.name, SETTLE_S).host.name

    def hand_over(self, name, successor):
        """Move both groups away from a member. With preemption, a better one may take them from the successor."""
        address = self._lab[successor].address(4, ADVERT_INTERFACE if self._plan.has_advert_network else None)

        def has_moved():
            remaining = [one for one in self._network.groups if self.master(one) == name]
            for one in remaining:
                with contextlib.suppress(LabError):  # A busy successor may be late, and is then asked again.
                    self.sidecars[name].request("handover", group=one.name, to=address)
            return not remaining

        wait_until(has_moved, SETTLE_S, f"{name} hands over to {successor}", 0.3)

    def elect(self):
        """Start all members, and make the best one master. Only a handover makes a new master an established one."""
        best, second, *others = self._network.members
        self.start(best)
        self.master()
        self.start(second, *others)
        self.settle()
        self.hand_over(best, second)
        self.hand_over(second, best)
        for name in (best, second):
            self.sidecars[name].request("undemote")
        self.settle()

    def settle(self):
        """Wait until the members report that they are ready for the next fault."""
        wait_until(self._have_settled, SETTLE_S, "each group has its master, and each backup the client list", 0.2)
        for name in self.detours.keys() & self.running:
            wait_until(lambda name=name: self._detour_is_ready(name), SETTLE_S, f"the detour of {name} is ready", 0.1)

    def _have_settled(self):
        for one in self._network.groups:
            master = self.master(one)
            for name in self.running:
                status = self.sidecars[name].group(one.name)
                will_preempt = status["preemption"] and name < master and name != self.drained
                # A connection that a former master opens before it has lost an address would have that as its source.
                is_yielding = name != master and any(address["held"] for address in status["addresses"])
                is_sick = self._setup.drains and not all(check["passing"] for check in status["health_checks"])
                if will_preempt or is_yielding or is_sick or status["client_list"]["state"] in ("Unshared", "Missing"):
                    return False
        return True

    def _detour_is_ready(self, name):
        status = self.detours[name].status()
        avoided = {host["name"] for host in status.get("avoidedHosts", ())}
        serving = [{node["name"] for node in share["nodes"] if node["slots"]} for share in status.get("spread", ())]
        is_spread = all(nodes == set(self.running) - {self.drained} for nodes in serving)
        knows_all = status.get("neighbors") and "unknownHosts" not in status
        translates = all(one.get("reason") == "Translated" for one in status.get("egress", ()))
        return knows_all and is_spread and translates and avoided.isdisjoint(self.running)

    def moves(self, of_group):
        """Return when each host became master of a group and stopped being master, according to its log."""
        offset_s = time.time() - time.monotonic()
        states = list(self._ends)
        for name, sidecar in self.sidecars.items():
            for line in sidecar.log().splitlines():
                entry = json.loads(line) if line.startswith("{") and line.endswith("}") else {}
                if entry.get("event") == "transition" and entry["group"] == of_group.name:
                    at_s = datetime.fromisoformat(entry["time"]).timestamp() - offset_s
                    states.append(Move(name, at_s, entry["to"] == "MASTER", entry["reason"]))
        moves = []
        is_master = dict.fromkeys(MEMBERS, False)
        for state in sorted(states, key=lambda state: state.at_s):
            if state.is_master != is_master[state.host]:
                is_master[state.host] = state.is_master
                moves.append(state)
        return moves

    def states(self):
        """Return the state of each running member, by group."""
        return {
            one.name: {name: self.sidecars[name].group(one.name)["state"] for name in self.running} for one in GROUPS
        }

    def logs(self):
        """Return the log of each program, by a name for its file."""
        logs = {f"sidecar-{name}": sidecar.log() for name, sidecar in self.sidecars.items()}
        return logs | {f"detour-{name}": detour.log.read_text() for name, detour in self.detours.items()}
