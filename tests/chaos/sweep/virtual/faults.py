"""Causes the faults of ``chaos.connections.plan`` on the virtual clock."""

import contextlib

from chaos.connections.plan import BLINK_S, BOOT_S, FLAP_UP_S, FLAPS, MANY_FLAPS, NO_ROUTES_S, UNPLUGGED_S
from chaos.sweep.groups import OUTER

GROUP_MAC_IPV4 = bytes.fromhex("01005e000012")
"""It is not imported, because this module runs with the code of other releases too."""

_START_S = 0.5
"""How long a new sidecar needs to start."""
_ADVERT_MACS = (GROUP_MAC_IPV4, bytes.fromhex("333300000012"))


class Faults:
    """Has a method for each fault. The first host of the site has to be master."""

    def __init__(self, site, step):
        self._site = site
        self._world = site.world
        self._step = step
        self._master, self._backup, *_ = site.world.hosts

    def inject(self):
        """Cause the fault, and return when it has ended."""
        victim = self._master if self._step.victim == "master" else self._backup
        getattr(self, "_" + self._step.fault.replace("-", "_"))(victim)
        if self._step.fault != "service-down":
            self._site.set_service(victim, self._step.service)

    def _wait(self):
        self._world.run(self._step.lasts_s)

    @contextlib.contextmanager
    def _cables(self, action, hosts, interfaces=None):
        """Apply ``cut`` or ``unplug`` to these interfaces during the block, by default to all."""
        cables = [(host, interface) for host in hosts for interface in interfaces or self._site.segments]
        for host, interface in cables:
            getattr(host, action)(interface)
        yield
        for host, interface in cables:
            host.heal(interface)

    def _drop(self, is_dropped):
        for segment in self._site.segments.values():
            segment.drops = is_dropped
        self._wait()
        for segment in self._site.segments.values():
            segment.drops = lambda *_: False

    def _handover(self, host):
        host.request("handover")

    def _drain(self, host):
        host.request("demote")

    def _demotion(self, host):
        host.request("demote")
        self._wait()
        host.request("undemote")

    def _restart(self, host):
        host.stop()
        self._world.run(_START_S)
        host.start()

    def _crash(self, host):
        host.kill()
        self._world.run(_START_S)
        host.start()

    def _cut(self, host):
        with self._cables("cut", [host]):
            self._wait()

    def _pause(self, host):
        host.freeze()
        self._cut(host)
        host.thaw()

    def _hang(self, host):
        host.freeze()
        self._wait()
        host.thaw()

    def _link_down(self, host):
        with self._cables("unplug", [host]):
            self._wait()

    def _uplink_down(self, host):
        with self._cables("unplug", [host], [OUTER["interface"]]):
            self._wait()

    def _flap(self, host, count=FLAPS):
        self._link_down(host)
        for _ in range(count - 1):
            self._world.run(FLAP_UP_S)
            self._link_down(host)

    def _ten_flaps(self, host):
        self._flap(host, MANY_FLAPS)

    def _slow_port(self, host):
        self._blocked_port(host, BLINK_S)

    def _blocked_port(self, host, unplugged_s=UNPLUGGED_S):
        with self._cables("unplug", [host]):
            self._world.run(unplugged_s)
        self._cut(host)

    def _interface_down(self, host):
        host.kernel.set_link("eth0", up=False)
        self._wait()
        host.kernel.set_link("eth0", up=True)
        host.kernel.add_address("eth0", f"fd77::{host.number}/64")
        self._site.keep_only_unused_route(host)
        self._world.run(NO_ROUTES_S)
        self._site.add_routes(host)

    def _switch_restart(self, _host):
        with self._cables("unplug", self._world.hosts):
            self._wait()

    def _cut_all(self, _host):
        with self._cables("cut", self._world.hosts):
            self._wait()

    def _no_multicast(self, host):
        def is_dropped(frame, sender, receiver):
            port = sender if host is self._master else receiver
            return port.number == host.number and frame[:6] in _ADVERT_MACS

        self._drop(is_dropped)

    def _cut_adverts(self, host):
        with self._cables("cut", [host], ["eth1"]):
            self._wait()

    def _cut_rack(self, host):
        self._world.add_client_beside(host)
        self._world.partition(host)
        self._wait()
        self._world.partition()

    def _cut_pair(self, _host):
        pair = {self._master.number, self._backup.number}
        self._drop(lambda _, sender, receiver: {sender.number, receiver.number} == pair)

    def _cut_client(self, _host):
        port = self._site.client.port
        port.has_carrier = False
        self._wait()
        port.has_carrier = True

    def _death(self, host):
        host.cut_power()

    def _reboot(self, host):
        host.cut_power()
        self._world.run(max(self._step.lasts_s, BOOT_S))
        host.boot()
        self._site.add_routes(host)

    def _service_down(self, host):
        self._site.set_service(host, self._step.service)
        self._wait()
        self._site.set_service(host, "")
