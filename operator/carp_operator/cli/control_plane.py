"""The address of the control plane in ``status`` and ``drain``.

No object describes a static sidecar, so ``drain`` asks it with ``kubectl exec``.
"""

__all__ = ["StaticSidecar", "drain_note"]

import json
import subprocess

from carp_common.output import shell_quote
from carp_operator.api.errors import OperatorError

from .session import Session
from .snapshot import Snapshot
from .text import listed
from .waiting import Deadline

_ROLE_LABEL = "node-role.kubernetes.io/control-plane"
_LIMIT_S = 15


class StaticSidecar:
    """The sidecar in a static pod of kubecarp."""

    def __init__(self, session: Session, pod: str) -> None:
        self._session = session
        self._pod = pod

    def addresses(self) -> list[str]:
        """The addresses of the groups whose master it is. Raises OperatorError."""
        return [address for addresses in self._master_of().values() for address in addresses]

    def hand_over(self, timeout_s: float) -> None:
        """Move its addresses to other members, and wait until they have left. Raises OperatorError."""
        obstacle = ""
        for _ in Deadline(timeout_s, self._session.clock):
            try:
                groups = self._master_of()
            except _NoAnswer as error:
                if not obstacle:
                    raise
                obstacle = str(error)  # The API needs a moment to answer at the new master.
                continue
            if not groups:
                return
            # The exit code says nothing, because the move resets the connection of kubectl.
            done = self._run("handover", next(iter(groups)))
            obstacle = _complaint(done) or "the address has not moved"
        raise OperatorError(
            f"after {timeout_s:g} s, the handover in {self._pod} is not done: {obstacle}"
        )

    def _master_of(self) -> dict[str, list[str]]:
        done = self._run("status", "--output=json")
        try:
            groups = [
                group for group in json.loads(done.stdout)["groups"] if group["state"] == "MASTER"
            ]
            return {
                group["name"]: [one["address"] for one in group["addresses"]] for group in groups
            }
        except (ValueError, KeyError, TypeError):
            raise _NoAnswer(
                f"the pod {self._pod} gave no status: {_complaint(done) or 'no answer'}"
            ) from None

    def _run(self, *words: str) -> subprocess.CompletedProcess[str]:
        place = ["--namespace=kube-system", self._pod]
        argv = ["kubectl", *self._session.options, "exec", *place, "--", "carp-sidecar", *words]
        try:
            return subprocess.run(
                argv,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=_LIMIT_S,
                check=False,
            )
        except FileNotFoundError:
            raise OperatorError(
                f"kubectl is not installed here, so the pod {self._pod} cannot be asked"
            ) from None
        except subprocess.TimeoutExpired:
            return subprocess.CompletedProcess(argv, 1, "", f"no answer within {_LIMIT_S} s")


class _NoAnswer(OperatorError):
    """kubectl did not reach the sidecar."""


def _complaint(done: subprocess.CompletedProcess[str]) -> str:
    lines = [line for line in done.stderr.splitlines() if not line.startswith("command terminated")]
    return " ".join(" ".join(lines).split())


def drain_note(session: Session, snapshot: Snapshot, node: str) -> str:
    """What a drain means for the address of the control plane. Empty if the node does not have it."""
    control_plane = snapshot.control_plane
    if control_plane is None:
        return ""
    host = control_plane.endpoint.host
    if node not in control_plane.static_pods:
        known = (snapshot.nodes or {}).get(node)
        if control_plane.static_pods or (known and _ROLE_LABEL not in known.labels):
            return ""
        return f"{node} may have {host}, the address of the control plane; a drain does not move it, and no static pod of kubecarp serves it"
    remedy = f"a drain does not move it, but `kubectl carp drain --move {shell_quote(node)}` does"
    try:
        addresses = StaticSidecar(session, control_plane.static_pods[node]).addresses()
    except OperatorError as error:
        return f"{node} may have {host}, the address of the control plane ({error}); {remedy}"
    return (
        f"the static pod for the control plane on {node} has {listed(addresses)}; {remedy}"
        if addresses
        else ""
    )
