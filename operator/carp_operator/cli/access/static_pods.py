"""Asks the static pods of a control plane for their status, with ``kubectl exec``.

No object describes their state, because they never talk to an API server.
``model/static_groups.py`` builds groups from the responses.
"""

import json
import math
import subprocess
from collections.abc import Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import replace
from functools import partial

from carp_operator.cli.access.pod_exec import error_output, run_sidecar
from carp_operator.cli.access.session import Session
from carp_operator.cli.model.snapshot import Snapshot, StaticAnswer

_TIMEOUT_S = 5
"""The timeout for one pod. The pod of a dead node delays the whole status for this long."""
_PAUSE_S = 5.0
"""The interval at which ``--watch`` polls the pods. Each poll starts two processes per pod."""
_FORBIDDEN = "you may not run commands in the pods of kube-system"


class StaticPods:
    """Adds the answers of the static pods to snapshots.

    Only the first call waits for them. Later calls return the latest answers and refresh them in
    the background, so that a dead node does not slow ``status --watch`` down.
    """

    def __init__(self, session: Session) -> None:
        self._session = session
        self._answers: Mapping[str, StaticAnswer] | None = None
        self._answered_at = -math.inf
        self._round: Future[dict[str, StaticAnswer]] | None = None
        self._background = ThreadPoolExecutor(1)

    def add_answers(self, snapshot: Snapshot) -> Snapshot:
        """Return the snapshot with the latest status of each static pod in ``static_answers``."""
        pods = snapshot.control_plane.static_pods if snapshot.control_plane else {}
        if not pods:
            return snapshot
        if self._answers is None:
            self._store(_ask_all(self._session, pods))
        elif self._round and self._round.done():
            self._store(self._round.result())
        elif not self._round and self._is_due():
            self._round = self._background.submit(_ask_all, self._session, pods)
        answers = {node: one for node, one in (self._answers or {}).items() if node in pods}
        return replace(snapshot, static_answers=answers)

    def _store(self, answers: Mapping[str, StaticAnswer]) -> None:
        self._answers = answers
        self._answered_at = self._session.clock.monotonic()
        self._round = None

    def _is_due(self) -> bool:
        # Each refused request is an entry in the cluster's audit log, so we do not repeat it.
        errors = {answer.error for answer in (self._answers or {}).values()}
        has_paused = self._session.clock.monotonic() - self._answered_at >= _PAUSE_S
        return has_paused and errors != {_FORBIDDEN}


def _ask_all(session: Session, pods: Mapping[str, str]) -> dict[str, StaticAnswer]:
    with ThreadPoolExecutor(len(pods)) as threads:
        return dict(zip(pods, threads.map(partial(_ask, session), pods.values()), strict=True))


def _ask(session: Session, pod: str) -> StaticAnswer:
    answer = _ask_once(session, pod)
    # kubectl connects to the address of the group, so a move of that address resets it.
    return _ask_once(session, pod) if "connection reset" in answer.error else answer


def _ask_once(session: Session, pod: str) -> StaticAnswer:
    target = ["--namespace=kube-system", pod]
    try:
        process = run_sidecar(session, target, ["status", "--output=json"], _TIMEOUT_S)
    except FileNotFoundError:
        return StaticAnswer(error="kubectl is not installed here")
    except OSError as error:
        return StaticAnswer(error=f"kubectl does not start: {error.strerror}")
    except subprocess.TimeoutExpired:
        return StaticAnswer(error=f"no answer within {_TIMEOUT_S} s")
    try:
        return StaticAnswer(json.loads(process.stdout))
    except ValueError:
        message = error_output(process) or "no answer"
        is_forbidden = "forbidden" in message and "pods/exec" in message
        return StaticAnswer(error=_FORBIDDEN if is_forbidden else message)
