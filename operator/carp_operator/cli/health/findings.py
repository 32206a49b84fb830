"""Defines the ``Finding``, which describes one problem of the cluster.

Code decides from the severity, the reason code, the cause and the objects of a finding. Its message
is only printed, so rewording a message never changes what the plugin concludes.
"""

from collections.abc import Hashable, Iterable
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import NamedTuple, Self

from carp_common.status.severity import Severity

_RELAYED = "Relayed"
_REPEAT = "Repeat"


class Cause(NamedTuple):
    """Identifies the fault behind a finding. Findings with equal causes are printed once."""

    code: str
    """The kind of fault. It can differ from the reason code of a finding that shows its effect."""
    facts: tuple[Hashable, ...] = ()
    """What distinguishes this fault from others of its kind."""


class Kind(StrEnum):
    """The kinds of object that a finding can refer to. Refused writes use ``Written`` instead."""

    GROUP = "group"
    POOL = "pool"
    HEALTH_CHECK = "health check"


class ObjectRef(NamedTuple):
    """The kind and name of an object that a finding refers to.

    ``kind`` is a ``Kind``, or a ``Written`` value if the API server refuses to store the object.
    """

    kind: str
    name: str


@dataclass(frozen=True, slots=True)
class Finding:
    """One problem, or one fact that the user should know.

    ``ClusterStatus`` files each finding under its *subject*, such as a node or a group. In the
    JSON output, the code is called ``word`` and the message ``sentence``.
    """

    severity: Severity
    code: str
    """The reason code, in CamelCase."""
    message: str
    """The message for the user."""
    is_risk: bool = False
    """Whether this note is a warning of a node's program that clients could notice."""
    brief: str | None = field(default=None, compare=False)
    """The message to print if another finding explains this one, or "" to print none.

    It is None if the finding repeats nothing. ``mark_repeats`` sets it.
    """
    facts: tuple[Hashable, ...] = field(default=(), compare=False)
    """The values that distinguish this fault from others with the same code.

    List all that the message shows, except the subject. Only one message of a cause is printed.
    """
    cause_code: str = field(default="", compare=False)
    """The kind of the fault, if ``code`` names only its effect."""
    objects: tuple[ObjectRef, ...] = field(default=(), compare=False)
    """The objects that the finding concerns besides its subject."""
    remedy: str = field(default="", compare=False)
    """What to do, if the message does not say so. It is printed after the message."""

    @classmethod
    def relayed(cls, severity: Severity, code: str, message: str, remedy: str = "") -> Self:
        """Return a finding with the message of another program, such as that of a condition.

        The facts behind that message are not stored, so the message as a whole stands for them.
        """
        return cls(severity, code, message, facts=(message,), cause_code=_RELAYED, remedy=remedy)

    @property
    def cause(self) -> Cause:
        """The fault behind the finding."""
        return Cause(self.cause_code or self.code, self.facts)

    def shortened(self) -> Self:
        """Return the finding as it is printed: its ``brief``, or else its message and remedy."""
        if not self.brief:
            message = f"{self.message}; {self.remedy}" if self.remedy else self.message
            return replace(self, message=message, remedy="")
        return replace(self, message=self.brief, facts=(self.brief,), cause_code=_REPEAT)

    def names_of(self, *kinds: str) -> list[str]:
        """Return the names of the ``objects`` that have one of these kinds."""
        return [one.name for one in self.objects if one.kind in kinds]


def worst(findings: Iterable[Finding]) -> Severity:
    """Return the highest severity among the findings, or INFO if there are none."""
    return max((finding.severity for finding in findings), default=Severity.INFO)
