"""When and what to write into the status of the CarpNode: the whole, when something changed, and again until it is written.

No IO but the one request in ``write`` and a look at the default routes. A status is replaced as a whole by one JSON patch: what is not
true any more is not in it, nothing of the object but its status is touched, there is no conflict with the operator, and ``test`` keeps the
report of an object from one of the same name that was made again. A merge patch would leave what is not named, and an apply what another
manager once wrote.
"""

__all__ = ["Report", "Reporter", "write"]

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from carp_agent import __version__
from carp_agent.carpnode import PATH, CarpNode
from carp_agent.errors import ApiError
from carp_agent.gateways import Gateways
from carp_agent.kubeapi import Connection
from carp_agent.report import StatusInput, build_untrusted, unreadable_status
from carp_agent.rollout import RetryTimer, Rollout
from carp_agent.view_file import ViewStatus

_RETRY_S = (0.2, 30.0)
_UNREACHABLE_S = 5.0
"""Longest wait while the API server does not listen, because then an attempt costs it nothing."""
_ONLY_METADATA = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1,application/json"
"""Without this, the answer to a patch holds the whole object."""


@dataclass(frozen=True, slots=True)
class Report:
    """One status that is on its way."""

    name: str
    uid: str
    status: dict[str, Any]


def write(connection: Connection, report: Report) -> ApiError | None:
    """Replace the status; an error if that did not work."""
    patch = [
        {"op": "test", "path": "/metadata/uid", "value": report.uid},
        {"op": "add", "path": "/status", "value": report.status},
    ]
    try:
        connection.request(
            "PATCH",
            f"{PATH}/{report.name}/status?fieldManager=carp-agent",
            patch,
            media_type="application/json-patch+json",
            accept=_ONLY_METADATA,
        )
    except ApiError as error:
        return error
    return None


class Reporter:
    """Knows what the sidecar says, what was written, and what is to be written."""

    def __init__(self) -> None:
        self._uid = ""
        self._last: dict[str, Any] = {}
        self._written: dict[str, Any] | None = None
        self._attempt = RetryTimer(*_RETRY_S)
        self.document: Mapping[str, Any] | None = None
        """What the sidecar says; None: nothing yet, or it is absent."""
        self.groups = frozenset[str]()
        """The groups that the sidecar runs."""
        self.absent = False
        """There is no sidecar."""
        self.gateways = Gateways()
        self.detour: Mapping[str, Any] = {}
        """The status of carp-detour; empty if this node has none."""
        self.view = ViewStatus()

    @property
    def config(self) -> Mapping[str, Any]:
        """``config`` of the sidecar's status."""
        config = (self.document or {}).get("config")
        return config if isinstance(config, dict) else {}

    @property
    def started(self) -> str:
        """When the sidecar started; empty if there is none."""
        return str((self.document or {}).get("started", ""))

    def receive_untrusted(self, document: Mapping[str, Any] | None) -> None:
        """A status of the sidecar, or none because it has ended. Raises BadAnswer, and then keeps the status before."""
        try:
            self.groups = (
                frozenset(str(group["name"]) for group in document["groups"])
                if document
                else frozenset()
            )
        except (KeyError, TypeError) as error:
            raise unreadable_status(error) from error
        self.document, self.absent = document, document is None
        self.gateways.refresh()

    def receive_detour(self, status: Mapping[str, Any]) -> None:
        """A new verdict gets an attempt at once, whatever has failed before."""
        if _silent_hosts(status) != _silent_hosts(self.detour):
            self._attempt.reset()
        self.detour = status

    def found(self, node: CarpNode) -> None:
        """The CarpNode is there; that of an agent before this one, or of an object before this one, is where we go on from."""
        if node.uid != self._uid:
            self._attempt.reset()
            self._last = self._last if self._uid else node.status
            self._uid = node.uid
        self._written = node.status  # not what we sent: etcd may have been restored from a backup, or an old definition dropped a field

    def next_untrusted(
        self,
        rollout: Rollout,
        handovers: Mapping[str, dict[str, Any]],
        public_key: str,
        time: str,
        now: float,
    ) -> Report | None:
        """What to write now. Raises BadAnswer."""
        node = rollout.node
        knows_of_sidecar = self.absent or bool(self.document)
        if node is None or not knows_of_sidecar:
            return None
        # With the first interface that it learns of, the operator gives out VHIDs. So a new node first listens for those of others.
        is_listening = self.document and self.document.get("listening_s")
        is_new = not node.groups and not self._last.get("interfaces")
        if is_listening and is_new:
            return None
        generation = rollout.running_generation(self.config)
        # Without a generation, the problems of the sidecar may be those of an earlier CarpNode.
        of_sidecar = self.config.get("problems", ()) if generation else ()
        given = StatusInput(
            self.document,
            time=time,
            agent_version=__version__,
            generation=generation,
            problems=dict.fromkeys([*rollout.problems, *of_sidecar]),
            handovers=handovers,
            gateways=self.gateways.addresses,
            public_key=public_key,
            without_pods=self.view.without_pods,
            outdated_view=self.view.outdated,
        )
        self._last = build_untrusted(given, self._last)
        if self.detour:
            self._last["detour"] = self.detour
        if self._last == self._written or now < self._attempt.due:
            return None
        return Report(node.name, node.uid, self._last)

    def ended(self, report: Report, error: ApiError | None, now: float) -> None:
        """What came of it."""
        if error is not None:
            self._attempt.failed(now, longest_s=_UNREACHABLE_S if error.unreachable else None)
        elif report.uid == self._uid:
            self._attempt.reset()
            self._written = report.status

    def hurry(self) -> None:
        """The API server answers again."""
        self._attempt.reset()

    @property
    def settled(self) -> bool:
        """Whether all that is known is written."""
        return self._last == self._written

    @property
    def has_new_verdict(self) -> bool:
        """Whether a host has fallen silent since the written status, or answers again."""
        written = (self._written or {}).get("detour")
        return _silent_hosts(self.detour) != _silent_hosts(written)

    @property
    def due(self) -> float:
        """When a failed one is tried again."""
        return 0.0 if self.settled else self._attempt.due


def _silent_hosts(detour: Any) -> set[str]:
    """Anyone may have changed the status, and one of another shape names no host."""
    try:
        return {
            host["name"] for host in detour["avoidedHosts"] if host["state"] in ("Silent", "Dead")
        }
    except (KeyError, TypeError):
        return set()
