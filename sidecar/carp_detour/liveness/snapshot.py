"""The snapshot of what this node knows about the other hosts of the cluster.

The prober thread pings all hosts and publishes a ``HostSnapshot`` whenever something changes. The
snapshot has one ``HostStatus`` for each host. The detour makes all its decisions from the snapshot,
such as which pods to avoid.
"""

from collections.abc import Callable, Mapping
from enum import Enum, IntEnum
from types import MappingProxyType
from typing import NamedTuple

from carp_detour.liveness.claims import Claims

MAX_STRANDED_S = 60.0
"""How long the connections of a Service without another pod wait for a silent host."""


class HostState(Enum):
    """What this node concludes about another host. The values are those that users see."""

    UNKNOWN = "Unknown"
    """The host has never answered, or it is alive and ignores pings."""
    ALIVE = "Alive"
    SILENT = "Silent"
    """The host has stopped answering. This may be a false alarm, so no connection is reset yet."""
    DEAD = "Dead"
    """The host has been silent for ``resetAfter``, so the connections to its pods may be reset."""
    RETURNING = "Returning"
    """The host answers again, but its pods may not be running yet."""
    OUT_OF_REACH = "OutOfReach"
    """The host fell silent together with most others, so the fault is probably on this node."""


class Silence(IntEnum):
    """For how long a host has not answered pings, regardless of whose fault that is.

    The values are ordered, so ``silence >= Silence.OVERDUE`` includes EXPIRED.
    """

    NONE = 0
    ENDED = 1
    """The host answers again, but other nodes may not have noticed that yet."""
    MISSING = 2
    """The host has missed five pings in a row."""
    OVERDUE = 3
    """The silence is longer than a brief stall, such as the pause of a virtual machine."""
    EXPIRED = 4
    """The host has been away (``HostStatus.away_s``) for the setting ``resetAfter``."""


class HostStatus(NamedTuple):
    """What this node knows about one other host."""

    state: HostState = HostState.UNKNOWN
    silence: Silence = Silence.NONE
    has_rebooted: bool = False
    """Whether a RETURNING host has rebooted, and so has lost all its connections."""
    is_given_up: bool = False
    """Whether an OUT_OF_REACH host has failed the same tests that make a host DEAD."""
    gone_for_s: float = 0.0
    """The same as ``away_s`` if the host has failed these tests, and otherwise 0."""
    away_s: float = 0.0
    """For how long the host has been silent while this node had contact with the network.

    The time is rounded down to a limit that some address has, so that it seldom changes.
    """

    def is_gone(self, limit_s: float | None) -> bool:
        """Return whether the host has been away for a limit from ``View.reset_limits``."""
        if limit_s is None:
            return self.state is HostState.DEAD or self.is_given_up
        return self.gone_for_s > 0 and self.gone_for_s >= limit_s

    @property
    def is_silent(self) -> bool:
        """Whether the host misses pings, and is not known to be alive and only ignore them."""
        return self.silence >= Silence.MISSING and self.state is not HostState.UNKNOWN

    @property
    def is_responsive(self) -> bool:
        """Whether the host answers pings."""
        return self.state in (HostState.ALIVE, HostState.RETURNING)

    @property
    def is_unresponsive(self) -> bool:
        """Whether the host has stopped answering, and the fault appears to be its own."""
        return self.state in (HostState.SILENT, HostState.DEAD)

    @property
    def is_avoided(self) -> bool:
        """Whether the host's pods get no new connections because of a fault of that host."""
        return self.is_unresponsive or self.state is HostState.RETURNING


_UNKNOWN_HOST = HostStatus()


class PathResults(NamedTuple):
    """The results of the path probes in one network, as IP addresses of hosts.

    A path probe tests whether a packet with a client's source address gets to a host and back. A
    host that is in neither set has not been probed, or not for long enough.
    """

    reached: frozenset[str] = frozenset()
    """The hosts that have passed the probe."""
    filtered: frozenset[str] = frozenset()
    """The hosts that have failed it."""


class ProbeResults(NamedTuple):
    """What the detours of other hosts have reported in their replies (``probe_tracker.py``).

    Hosts are identified by IP address. The results of a host are kept while it is silent.
    """

    in_ring: frozenset[str] = frozenset()
    """The hosts whose last reply shows that they take part in forwarding packets between nodes."""
    reached: frozenset[str] = frozenset()
    filtered: frozenset[str] = frozenset()
    """``reached`` and ``filtered`` are the ``PathResults`` in the network of the InternalIPs."""
    other_networks: Mapping[str, PathResults] = MappingProxyType({})
    """The results in other client networks, by the address that this node has there."""
    claims: Mapping[str, Claims] = MappingProxyType({})
    """For each host, the Service addresses at which it has connections or is the CARP master."""
    unheard: frozenset[str] = frozenset()
    """The second addresses of hosts in the ring, while their first probe has no result."""

    def path_results(self, source: str) -> PathResults:
        """Return the results of the path probes that were sent from this node's address ``source``.

        An empty ``source`` stands for the InternalIP, as in ``View.sources``.
        """
        if source:
            return self.other_networks.get(source, PathResults())
        return PathResults(self.reached, self.filtered)


class HostSnapshot(NamedTuple):
    """What this node knows about all other hosts at one moment."""

    hosts: Mapping[str, HostStatus] = MappingProxyType({})
    """By host name. This node is not among them."""
    isolated: bool = False
    """Whether most hosts are silent, so that this node is probably cut off."""
    probes: ProbeResults = ProbeResults()

    def status_of(self, name: str) -> HostStatus:
        """Return the status of a host. It is UNKNOWN for a host that is not probed."""
        return self.hosts.get(name, _UNKNOWN_HOST)

    def hosts_where(self, condition: Callable[[HostStatus], bool]) -> frozenset[str]:
        """Return the names of the hosts whose status meets the condition."""
        return frozenset(name for name, status in self.hosts.items() if condition(status))

    def hosts_in(self, *states: HostState) -> frozenset[str]:
        """Return the names of the hosts that are in one of these states."""
        return frozenset(name for name, status in self.hosts.items() if status.state in states)

    def silent_at_least(self, silence: Silence) -> frozenset[str]:
        """Return the names of the hosts whose silence has reached this stage."""
        return frozenset(name for name, status in self.hosts.items() if status.silence >= silence)
