"""Defines what a check of ``kubectl carp doctor`` returns."""

from typing import NamedTuple, Self

from carp_common.status.severity import Severity
from carp_operator.cli.health.findings import Finding


class CheckResult(NamedTuple):
    """One line of the output. ``subject`` is the program or the object that it concerns."""

    severity: Severity
    subject: str
    message: str

    @classmethod
    def from_finding(cls, subject: str, finding: Finding) -> Self:
        """Return the line for a finding of ``kubectl carp status``."""
        return cls(finding.severity, subject, finding.message)
