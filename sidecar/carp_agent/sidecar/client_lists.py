"""Condenses the state of each group's client list for the status of the CarpNode. No IO.

After a failover, the new master uses the list to tell waiting clients that their connection is
gone. The list is incomplete for a moment after every start and every move. So a failure counts only
if a later status of the sidecar still shows it.
"""

import math

from carp_common.documents.schema import PARSE_ERRORS
from carp_common.objects.group_report import ClientListState
from carp_common.runtime.debouncer import Debouncer
from carp_common.status.codes import Code
from carp_common.status.sidecar import ClientListStatus, ConfirmedClientList, SidecarStatus

_CONFIRM_S = 4.0
"""How long a failure has to last. The sidecar retries a connection every 3 s at the latest."""


class ClientLists:
    """Follows the statuses of one connection to the sidecar."""

    def __init__(self) -> None:
        self._confirmed: dict[str, ConfirmedClientList] = {}
        self._failures = Debouncer()

    def confirm(self, document: SidecarStatus, now: float) -> float:
        """Add ``confirmed_client_list`` to each group. Return when to poll again."""
        confirmed = {}
        failures = self._failures.next_round()
        try:
            for group in document["groups"]:
                name = group["name"]
                report = _condense(group["client_list"])
                fails = report["state"] in (ClientListState.FAILING, ClientListState.ALONE)
                if fails and not failures.has_lasted(name, _CONFIRM_S, now):
                    report = self._confirmed.get(name, {})
                confirmed[name] = group["confirmed_client_list"] = report
        except PARSE_ERRORS:
            return math.inf  # The code that builds the status reports the malformed document.
        self._confirmed = confirmed
        self._failures = failures
        return failures.next_at(now) or math.inf


def _condense(status: ClientListStatus) -> ConfirmedClientList:
    reason = str(status["reason"])
    if status.get("unprotected"):
        return {"state": ClientListState.FAILING, "reason": "; ".join(status["unprotected"])}
    if status["reason_code"] == Code.NO_PEER:
        return {"state": ClientListState.ALONE}
    if status["state"] == "Off":
        return {"state": ClientListState.OFF, "reason": reason}
    if reason and status["state"] != "Standby":
        return {"state": ClientListState.FAILING, "reason": reason}
    return {"state": ClientListState.WORKING}
