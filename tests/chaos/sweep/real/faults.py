"""Adds the faults that only the sweep has to those of a random round."""

import math
import time

from chaos.connections.faults import Faults
from chaos.connections.network import OUTSIDE
from chaos.connections.plan import BLINK_S, MANY_FLAPS, NO_ROUTES_S, UNPLUGGED_S
from chaos.connections.rules import Absence
from chaos.evidence import require
from chaos.sweep.groups import OUTER


class CellFaults(Faults):
    """Also records in ``unfit`` when a host was on the network, but lacked its service or its routes."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.unfit = []

    def _sit_out(self, name, step):
        if step.service:
            self._members.break_service(name)
        super()._sit_out(name, step)
        if step.service:
            self.unfit.append(Absence(name, time.monotonic(), math.inf))

    def _service_down(self, name, step):
        began_s = time.monotonic()
        self._members.break_service(name)
        time.sleep(step.lasts_s)
        checks = [
            check for group in self._members.sidecars[name].status()["groups"] for check in group["health_checks"]
        ]
        require(not all(check["passing"] for check in checks), f"the health check of {name} fails")
        self._members.repair_service(name)
        self.unfit.append(Absence(name, began_s, time.monotonic()))

    def _interface_down(self, name, step):
        host = self._lab[name]
        host.namespace.ip("link set eth0 down")
        self._keep_apart(OUTSIDE, name, step.lasts_s)
        host.namespace.ip("link set eth0 up", f"addr replace {host.address(6)}/64 dev eth0")
        began_s = time.monotonic()
        time.sleep(NO_ROUTES_S)
        if not host.namespace.ip_json("route", "show", "default"):
            self.unfit.append(Absence(name, began_s, time.monotonic()))
        self._network.add_routes(name)

    def _ten_flaps(self, name, step):
        self._flap(name, step, MANY_FLAPS)

    def _slow_port(self, name, step):
        self._blocked_port(name, step, BLINK_S)

    def _blocked_port(self, name, step, unplugged_s=UNPLUGGED_S):
        host = self._lab[name]
        self._lab.unplug(host)
        self._require_no_carrier(name)
        self._lab.part(host)
        # A port that blocks does not tell the switch where a MAC is.
        self._set_learning(host, "off")
        time.sleep(unplugged_s)
        self._lab.plug(host)
        self._keep_apart(OUTSIDE, name, step.lasts_s)
        self._set_learning(host, "on")
        self._lab.mend(host)

    def _set_learning(self, host, state):
        self._lab.switch.ip(*(f"link set {port.device} type bridge_slave learning {state}" for port in host.ports))

    def _uplink_down(self, name, step):
        interface = OUTER["interface"]
        self._lab.unplug(self._lab[name], interface)
        self._keep_apart(self._other_than(name, step), name, step.lasts_s, interface)
        self._lab.heal(self._lab[name], interface)
