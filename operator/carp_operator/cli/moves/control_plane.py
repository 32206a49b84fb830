"""Finds and moves the virtual IP of the control plane, for ``kubectl carp drain``.

The address belongs either to a CarpGroup, or to static pods that run the sidecar from a
configuration file. No object describes the state of a static pod, so we query it with
``kubectl exec``.
"""

import json
import subprocess
import sys
from collections.abc import Callable, Iterable
from contextlib import redirect_stdout
from functools import partial
from typing import TypeVar

from carp_common.runtime.output import shell_quote
from carp_common.status.notes import describe_draining
from carp_common.status.sidecar import DrainingState, GroupStatus, SidecarStatus
from carp_operator.api.errors import OperatorError
from carp_operator.api.names import CONTROL_PLANE_LABEL
from carp_operator.cli.access.pod_exec import error_output, run_sidecar
from carp_operator.cli.access.session import Session
from carp_operator.cli.access.waiting import Deadline
from carp_operator.cli.model.snapshot import GroupSnapshot, Snapshot
from carp_operator.cli.moves.handover import hand_over
from carp_operator.cli.text import listed

_T = TypeVar("_T")
_EXEC_TIMEOUT_S = 15


def hand_over_groups(
    session: Session, groups: Iterable[GroupSnapshot], node: str, timeout_s: float
) -> None:
    """Move those of the CarpGroups whose master is the node. Raises OperatorError."""
    for group in groups:
        # An earlier handover may have moved this group too, if both have the same syncGroup.
        current = Deadline(timeout_s, session.clock).ask(partial(session.cluster.group, group.name))
        if current.master == node:
            with redirect_stdout(sys.stderr):  # stdout may be JSON for a script.
                hand_over(session, current, "", timeout_s, no_wait=False)


class StaticSidecar:
    """Controls the CARP daemon in a static pod. Its methods raise OperatorError."""

    def __init__(self, session: Session, pod: str) -> None:
        self._session = session
        self._pod = pod

    def addresses(self) -> list[str]:
        """Return the addresses of the groups that this sidecar is master of."""
        return [address for addresses in self._master_groups().values() for address in addresses]

    def hand_over(self, timeout_s: float) -> None:
        """Move the addresses to other members, and wait until they have left this node."""
        last_error: str | None = None
        for _ in Deadline(timeout_s, self._session.clock):
            try:
                groups = self._master_groups()
            except _NoStatus as error:
                if last_error is None:
                    raise  # No handover has begun, so waiting would not help.
                # kubectl reaches the API server through the address that has just moved, so it may
                # fail for a moment.
                last_error = str(error)
                continue
            if not groups:
                return
            self._session.name_target()
            # We ignore the exit code, because moving the address resets kubectl's own connection.
            process = self._run("handover", next(iter(groups)))
            last_error = error_output(process) or "the address has not moved"
        raise OperatorError(
            f"after {timeout_s:g} s, the handover in {self._pod} is not done: {last_error}"
        )

    def wait_drained(self, timeout_s: float) -> str:
        """Wait for the connections of groups with ``drain_for``, and describe any resets.

        A reset is no error here, because the watches of a cluster never end by themselves.
        """
        problem = ""
        for _ in Deadline(timeout_s, self._session.clock):
            try:
                statuses = self._read(
                    lambda groups: [one["draining"] for one in groups if "draining" in one]
                )
            except _NoStatus as error:
                problem = str(error)
                continue
            problem = "; ".join(filter(None, map(describe_draining, statuses)))
            if all(status["state"] != DrainingState.DRAINING for status in statuses):
                return problem
        raise OperatorError(f"after {timeout_s:g} s, {self._pod} has not drained: {problem}")

    def _master_groups(self) -> dict[str, list[str]]:
        """Return the addresses of each group that this sidecar is master of."""
        return self._read(
            lambda groups: {
                group["name"]: [entry["address"] for entry in group["addresses"]]
                for group in groups
                if group["state"] == "MASTER"
            }
        )

    def _read(self, select: Callable[[list[GroupStatus]], _T]) -> _T:
        """Fetch the sidecar's status, and return the result of ``select`` for its groups."""
        process = self._run("status", "--output=json")
        try:
            status: SidecarStatus = json.loads(process.stdout)
            return select(status["groups"])
        except (ValueError, KeyError, TypeError):
            cause = error_output(process) or "no answer"
            raise _NoStatus(f"the pod {self._pod} gave no status: {cause}") from None

    def _run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        target = ["--namespace=kube-system", self._pod]
        try:
            return run_sidecar(self._session, target, arguments, _EXEC_TIMEOUT_S)
        except FileNotFoundError:
            message = f"kubectl is not installed here, so the pod {self._pod} cannot be asked"
            raise OperatorError(message) from None
        except subprocess.TimeoutExpired:
            message = f"no answer within {_EXEC_TIMEOUT_S} s"
            return subprocess.CompletedProcess(arguments, 1, "", message)


class _NoStatus(OperatorError):
    """kubectl did not reach the sidecar."""


def drain_note(session: Session, snapshot: Snapshot, node: str) -> str | None:
    """Return a warning if the node holds, or may hold, the address of the control plane."""
    control_plane = snapshot.control_plane
    if control_plane is None:
        return None
    may_have = f"{node} may have {control_plane.endpoint.host}, the address of the control plane"
    if node not in control_plane.static_pods:
        # If kubecarp has no static pods at all, another program may hold the address on any node
        # of the control plane.
        node_object = (snapshot.nodes or {}).get(node)
        is_worker = node_object is not None and CONTROL_PLANE_LABEL not in node_object.labels
        if control_plane.static_pods or is_worker:
            return None
        return f"{may_have}; a drain does not move it, and no static pod of kubecarp serves it"
    remedy = f"a drain does not move it, but `kubectl carp drain --move {shell_quote(node)}` does"
    try:
        addresses = StaticSidecar(session, control_plane.static_pods[node]).addresses()
    except OperatorError as error:
        return f"{may_have} ({error}); {remedy}"
    if not addresses:
        return None
    return f"the static pod for the control plane on {node} has {listed(addresses)}; {remedy}"
