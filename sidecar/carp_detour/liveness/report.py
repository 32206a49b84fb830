"""Turns changes in the state of the other hosts into log messages and status fields.

The status appears in the CarpNode resource of this node.
"""

from carp_common.objects.detour_report import AvoidedHost, DetourReport
from carp_detour.liveness.snapshot import HostSnapshot, HostState

_MESSAGES = {
    HostState.SILENT: "{} does not answer, so new connections avoid its pods",
    HostState.DEAD: "{} is dead, so the connections that depend on it may be reset",
    HostState.RETURNING: "{} answers again, and stays avoided until its pods can be trusted",
    HostState.ALIVE: "{} is no longer avoided",
    HostState.UNKNOWN: (
        "{} is no longer avoided, because it lives and only ignores pings; allow them between "
        "the nodes"
    ),
    HostState.OUT_OF_REACH: (
        "{} is out of reach like most hosts, so new connections go to the other pods; check the "
        "network of this node"
    ),
}
_MESSAGES_WITHOUT_RULES = {
    HostState.SILENT: "{} does not answer",
    HostState.DEAD: "{} is dead",
    HostState.RETURNING: "{} answers again",
    HostState.ALIVE: "{} counts as alive again",
    HostState.UNKNOWN: "{} lives and only ignores pings; allow them between the nodes",
    HostState.OUT_OF_REACH: (
        "{} no longer counts as silent, because most hosts do not answer; check the network of "
        "this node"
    ),
}


class HostReport:
    """Reports which hosts this node avoids, and since when."""

    def __init__(self) -> None:
        self._snapshot = HostSnapshot()
        self._avoided_since: dict[str, str] = {}

    def follow(
        self, findings: HostSnapshot, time: str, *, has_rules: bool = True
    ) -> dict[str, str]:
        """Record the snapshot ``findings``, and return a log message for each host that changed.

        ``time`` is the current time as the status shows it. Pass ``has_rules=False`` if the detour
        cannot redirect connections on this node, so that the messages do not claim that it does.
        """
        before = self._snapshot
        self._snapshot = findings
        avoided = findings.hosts_where(lambda host: host.is_avoided)
        templates = _MESSAGES if has_rules else _MESSAGES_WITHOUT_RULES
        messages = {}
        for name in sorted(avoided.union(self._avoided_since)):
            # A host that has left the cluster is reported as no longer avoided.
            state = findings.hosts[name].state if name in findings.hosts else HostState.ALIVE
            if state is not before.status_of(name).state:
                messages[name] = templates[state].format(name)
        self._avoided_since = {
            name: self._avoided_since.get(name, time) for name in sorted(avoided)
        }
        return messages

    def status(self) -> DetourReport:
        """Return the fields about hosts for ``status.detour`` of the CarpNode."""
        snapshot = self._snapshot
        return DetourReport(
            avoided_hosts=tuple(
                AvoidedHost(name, snapshot.hosts[name].state.value, since)
                for name, since in self._avoided_since.items()
            ),
            unknown_hosts=tuple(
                sorted(snapshot.hosts_in(HostState.UNKNOWN, HostState.OUT_OF_REACH))
            ),
            isolated=snapshot.isolated,
        )
