"""Lists the writes of kubecarp that the API server refuses. No IO.

The operator lists them on its Lease. That cannot work for the Lease itself, and an agent may write
nothing but its report. So the reasons for these two come from the logs of their pods.
"""

from collections.abc import Collection, Iterator

from carp_operator.api.reasons import Note
from carp_operator.api.refused_writes import Written, refusal_message

from .findings import Finding, Level
from .snapshot import Snapshot
from .text import age


def refusal_findings(
    snapshot: Snapshot, now: float, names: Collection[str] | None
) -> Iterator[Finding]:
    """Yield a finding for each refused write, or only for those of the objects in ``names``."""
    for target, error in (snapshot.operator.refused if snapshot.operator else {}).items():
        if names is None or target.name in names:
            # No user waits for an Event.
            level = Level.NOTE if target.kind == Written.EVENT else Level.LOOK
            yield Finding(level, Note.WRITE_REFUSED, refusal_message(target, error))
    if names is None:
        for logged in snapshot.logged_refusals:
            # It may be over, and the silence of its pod has a finding of its own.
            message = f"a write of the {logged.target} failed {age(logged.time, now)} ago"
            yield Finding(Level.NOTE, Note.WRITE_REFUSED, f"{message}: {logged.error}")
