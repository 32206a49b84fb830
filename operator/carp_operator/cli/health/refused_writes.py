"""Lists the writes of kubecarp that the API server refuses. No IO.

The operator lists them in an annotation of its Lease. If the Lease itself is refused, or the report
of an agent, the error comes from the log of the pod.
"""

import re
from collections.abc import Collection, Iterator

from carp_common.status.severity import Severity
from carp_operator.api.reasons import Note
from carp_operator.api.refused_writes import WriteTarget, Written, one_line, refusal_message
from carp_operator.cli.health.findings import Finding, ObjectRef
from carp_operator.cli.model.snapshot import Snapshot
from carp_operator.cli.text import age


def refusal_findings(
    snapshot: Snapshot, now: float, names: Collection[str] | None
) -> Iterator[Finding]:
    """Yield a finding for each refused write, or only for those of the objects in ``names``."""
    for target, error in (snapshot.operator.refused if snapshot.operator else {}).items():
        if names is None or target.name in names:
            yield Finding(
                Severity.INFO
                if target.kind == Written.EVENT
                else Severity.WARNING,  # No user waits for it.
                Note.WRITE_REFUSED,
                refusal_message(target, error),
                objects=(ObjectRef(*target),),
                facts=(target.kind, _without_name(error, target)),
            )
    if names is None:
        for logged in snapshot.logged_refusals:
            # This is only a note, because it may be over, and the silent pod has its own finding.
            message = f"a write of the {logged.target} failed {age(logged.time, now)} ago"
            yield Finding(
                Severity.INFO,
                Note.WRITE_REFUSED,
                f"{message}: {one_line(logged.error)}",
                facts=(logged,),
            )


def _without_name(error: str, target: WriteTarget) -> str:
    """Remove the object's name and namespace from the API server's error, to compare the rest."""
    names = "|".join(map(re.escape, target.name.split("/")))
    return re.sub(rf"(?:{names})(?![\w-])", "", error)
