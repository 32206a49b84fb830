"""Runs ``carp-sidecar`` inside a pod, with ``kubectl exec``."""

import re
import subprocess
from collections.abc import Sequence

from carp_operator.cli.access import kubectl
from carp_operator.cli.access.session import Session

_NOISE = re.compile(r"command terminated|[EIW]\d{4} \d\d:\d\d:")
"""The start of kubectl's note about the exit code, or of a line of its log (``E0103 11:34:``)."""


def run_sidecar(
    session: Session, target: Sequence[str], arguments: Sequence[str], timeout_s: float
) -> subprocess.CompletedProcess[str]:
    """Run ``carp-sidecar`` with ``arguments``. ``target`` names the pod, in kubectl's arguments.

    Raises FileNotFoundError if kubectl is not installed, and subprocess.TimeoutExpired.
    """
    options = kubectl.arguments(session.pinned_options)
    return subprocess.run(
        [kubectl.program(), *options, *kubectl.EXEC, *target, "--", "carp-sidecar", *arguments],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=timeout_s,
        check=False,
    )


def error_output(process: subprocess.CompletedProcess[str]) -> str:
    """Return stderr as one line, without kubectl's log and its note about the exit code."""
    lines = process.stderr.splitlines()
    relevant = [line for line in lines if not _NOISE.match(line)]
    return " ".join(" ".join(relevant).split())
