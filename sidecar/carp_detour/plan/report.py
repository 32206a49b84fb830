"""What users learn about the other hosts: the fields of the status, and a sentence for each
change.
"""

__all__ = ["HostReport"]

from typing import Any

from carp_detour.plan.hosts import Findings, HostState

_MAX_HOSTS = 64
"""A limit of the schema of CarpNode."""
_AVOIDED = (HostState.SILENT, HostState.DEAD, HostState.RETURNING)
_SENTENCES = {
    HostState.SILENT: "{} does not answer, so new connections avoid its pods",
    HostState.DEAD: "{} is dead, so clients that wait for its pods are reset",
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
_SENTENCES_WITHOUT_RULES = {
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
    """Remembers since when each host is avoided."""

    def __init__(self) -> None:
        self._findings = Findings({})
        self._since: dict[str, str] = {}

    def follow(self, findings: Findings, time: str, *, has_rules: bool = True) -> dict[str, str]:
        """What has changed, by host.

        Without rules this node avoids no host, so its sentences promise nothing.
        """
        before = self._findings
        self._findings = findings
        avoided = findings.named(*_AVOIDED)
        changed = [
            name
            for name in sorted(avoided.union(self._since))
            if findings.states.get(name) is not before.states.get(name)
        ]
        self._since = {name: self._since.get(name, time) for name in sorted(avoided)}
        sentences = _SENTENCES if has_rules else _SENTENCES_WITHOUT_RULES
        return {
            name: sentences[findings.states.get(name, HostState.ALIVE)].format(name)
            for name in changed
        }

    def status(self) -> dict[str, Any]:
        findings = self._findings
        avoided = [
            {"name": name, "state": findings.states[name].value, "since": since}
            for name, since in self._since.items()
        ]
        unknown = sorted(findings.named(HostState.UNKNOWN, HostState.OUT_OF_REACH))
        fields = {
            "avoidedHosts": avoided[:_MAX_HOSTS],
            "unknownHosts": unknown[:_MAX_HOSTS],
            "isolated": findings.isolated,
        }
        return {name: value for name, value in fields.items() if value}
