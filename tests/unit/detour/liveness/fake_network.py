"""A network in memory whose hosts answer the probes of one detour."""

from carp_common.documents.detour_view import Endpoint, Frontend, Host, View
from carp_detour.liveness.hosts import HostMonitor
from carp_detour.liveness.snapshot import HostState, Silence


class Network:
    """Node a and the others. Each host has its name as its address, and one pod."""

    def __init__(self, names="bcd", *, off="", reset_after_s=3):
        self.without_rules = set()
        self.names, self.off, self.filtering, self.without_route = names, set(off), set(), set()
        self.hosts, self.now, self.pings = HostMonitor(reset_after_s), 0.0, 0
        self.ever_avoided = set()
        self.neighbor_probes = 0
        self.list()
        self.run(1)

    def list(self, *, not_ready="", without_pods="", limits_s=()):
        pods = tuple(Endpoint(name.encode(), 80, name) for name in self.names if name not in without_pods)
        hosts = tuple(Host(name, (name,), name not in not_ready) for name in ["a", *self.names])
        limits = tuple((f"192.0.2.{number}", limit_s) for number, limit_s in enumerate(limits_s))
        view = View("a", hosts, (Frontend("default/web", bytes(4), 6, 80, pods),), reset_after=limits)
        self.hosts.follow(view, self.now)

    def run(self, seconds, *, off=None):
        """The states of the hosts that are not simply alive at the end."""
        self.off = self.off if off is None else set(off)
        end = self.now + seconds
        while self.hosts.next_step <= end:
            self.now = max(self.now, self.hosts.next_step)
            probes = self.hosts.step(self.now)
            self.pings += len(probes.pings)
            self.neighbor_probes += len(probes.neighbors)
            self.ever_avoided |= self.hosts.snapshot.hosts_where(lambda host: host.is_avoided)
            for name in set(probes.pings) - self.off - self.filtering:
                self.hosts.receive_echo(name, self.now, has_rules=name not in self.without_rules)
            for name in set(probes.neighbors) - self.without_route:
                self.hosts.asked_neighbor(name)
                if name not in self.off:
                    self.hosts.receive_neighbor_answer(name, self.now)
        self.now = end
        hosts = self.hosts.snapshot.hosts
        return {name: host.state.value for name, host in hosts.items() if host.state is not HostState.ALIVE}

    def silences(self):
        hosts = self.hosts.snapshot.hosts
        return {name: host.silence for name, host in hosts.items() if host.silence is not Silence.NONE}

    def out_of_reach(self):
        return self.hosts.snapshot.hosts_in(HostState.OUT_OF_REACH)

    def given_up(self):
        return self.hosts.snapshot.hosts_where(lambda host: host.is_given_up)
