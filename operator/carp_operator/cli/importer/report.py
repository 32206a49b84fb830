"""Collects what the user has to know about an import."""

from dataclasses import dataclass, field

from carp_protocol.errors import Problem


@dataclass(slots=True)
class Report:
    """The result of an import, apart from its pools."""

    differences: list[Problem] = field(default_factory=list)
    """The settings that were not translated exactly."""
    services: list[Problem] = field(default_factory=list)
    """The Services that would lose or change their address, or would behave differently."""
    notes: list[str] = field(default_factory=list)
    """Remarks that do not change the exit code."""

    def differs(self, place: str, message: str) -> None:
        """Record a setting that was not translated exactly. Several pools may share a setting."""
        if (problem := Problem(place, message)) not in self.differences:
            self.differences.append(problem)

    def note(self, message: str) -> None:
        """Record a remark, once."""
        if message not in self.notes:
            self.notes.append(message)
