"""The loop of the detour. It never needs the API server, because the last view stays valid.

agent   view.json  ─┐               ┌─►  parts        rules in the kernel, under a lease
prober  verdicts   ─┴─►  the loop  ─┴─►  status.json  which the agent reports
"""

__all__ = ["DetourLoop"]

import faulthandler
import json
import time
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from carp_common.atomic_files import replace_file
from carp_common.detour_view import REWRITE_S, VIEW_FILE, Frontend, View, decode_untrusted, packed
from carp_common.inbox import Inbox, start_thread
from carp_common.kernel.netfilter import Netfilter
from carp_common.logs import Log
from carp_common.times import write_time
from carp_detour import STATUS_FILE
from carp_detour.kernel.proxy import unsupported_reason
from carp_detour.kernel.uplink import own_subnets
from carp_detour.part import RENEW_S, Part
from carp_detour.plan.hosts import RESET_AFTER_S, Findings
from carp_detour.plan.report import HostReport
from carp_detour.plan.snapshot import Verdicts
from carp_detour.prober import HostProber

_LOOK_S = 0.1
"""Between two looks at the agent's file."""
_HUNG_S = 120
"""If the loop has not turned for so long, the process ends, and its container starts again."""
_STALE_S = 4 * REWRITE_S
"""Without its agent, the view would lead clients to addresses that other pods have by now, and by
source ranges that have changed.
"""
_TRUST_PROXY_S = 5.0
"""With iptables-legacy, each look at kube-proxy copies all its rules."""
_MAX_PROBLEMS = 8
_SENTENCE = 1024
"""Limits of the schema of CarpNode."""
_NO_VIEW = "the agent has not listed the Services; if this lasts, look at its log"


class DetourLoop:
    """``run`` it in the main thread. A signal handler may call ``stop``."""

    def __init__(
        self, folder: Path, parts: Sequence[Part], log: Log, reset_after_s: float = RESET_AFTER_S
    ) -> None:
        self._folder = folder
        self._parts = parts
        self._log = log
        self._inbox = Inbox()
        self._prober = HostProber(partial(self._inbox.put, "findings"), reset_after_s)
        self._netfilter = Netfilter()
        self._report = HostReport()
        self._view: View | None = None
        self._completed: View | None = None
        """The view with the subnets of this node."""
        self._completed_from: View | None = None
        self._service_addresses = frozenset[bytes]()
        self._frontends: dict[int, Frontend] = {}
        self._file_version = (0, 0)
        self._stale_at = 0.0
        self._obstacle = "it is not known whether kube-proxy runs on this node"
        self._trust_proxy_until = 0.0
        self._applied: tuple[View, Findings] | None = None
        self._problems: dict[object, str] = {}
        """By the part or the step that has failed."""
        self._is_stopping = False

    def stop(self) -> None:
        self._is_stopping = True

    def run(self) -> int:
        """Until ``stop``; the exit code."""
        start_thread("prober", self._prober.run, self._inbox, self._log)
        renew_at = 0.0
        has_crashed = False
        while not (self._is_stopping or has_crashed):
            is_due = time.monotonic() >= renew_at
            if is_due:
                renew_at = time.monotonic() + RENEW_S
                faulthandler.dump_traceback_later(_HUNG_S, exit=True)
            self._turn(is_due=is_due)
            # New findings end this wait early.
            has_crashed = "crashed" in self._inbox.take(_LOOK_S)
        self._attempt("view", f"reading {VIEW_FILE}", self._read_view)
        for part in self._parts:
            self._attempt(part, "removing the rules", partial(part.close, self._view))
        return int(has_crashed)

    def _turn(self, *, is_due: bool) -> None:
        """A change is carried out at once. All else happens only when a renewal ``is_due``."""
        if is_due:
            self._attempt("proxy", "looking for kube-proxy", self._find_obstacle)
        # A bad file would be parsed again in every turn, so it waits for the renewal.
        if is_due or "view" not in self._problems:
            self._attempt("view", f"reading {VIEW_FILE}", self._read_view)
        if is_due or self._view is not self._completed_from:
            self._attempt("subnets", "reading the addresses of this node", self._read_subnets)
        has_changed = self._apply()
        if is_due:
            self._renew()
        if is_due or has_changed:
            self._attempt("status", f"writing {STATUS_FILE}", self._write_status)

    def _attempt(self, key: object, doing: str, step: Callable[[], None]) -> None:
        """An error stops this step alone.

        It is logged once, and stands in the status until the step works.
        """
        try:
            step()
        except Exception as error:  # noqa: BLE001  a container that keeps failing would hold up the upgrade of all sidecars
            sentence = f"{doing} failed: {getattr(error, 'strerror', None) or error}"
            if sentence == self._problems.get(key):
                return
            self._problems[key] = sentence
            if isinstance(error, OSError | ValueError):
                self._log.warning(sentence)
            else:
                self._log.crash(doing, error)
        else:
            self._problems.pop(key, None)

    def _find_obstacle(self) -> None:
        if not self._obstacle and time.monotonic() < self._trust_proxy_until:
            return
        self._trust_proxy_until = time.monotonic() + _TRUST_PROXY_S
        before = self._obstacle
        self._obstacle = unsupported_reason(self._netfilter)
        if self._obstacle != before:
            self._log.info(
                f"the detour only reports dead hosts, because {self._obstacle}"
                if self._obstacle
                else "the detour is on"
            )

    def _read_view(self) -> None:
        path = self._folder / VIEW_FILE
        try:
            found = path.stat()
        except FileNotFoundError:
            self._distrust(_NO_VIEW)  # The agent removes a file that it cannot bring up to date.
            return
        if (version := (found.st_ino, found.st_mtime_ns)) != self._file_version:
            view = decode_untrusted(path.read_bytes(), self._frontends)
            self._file_version = version
            self._stale_at = time.monotonic() + _STALE_S
            if view.problem and self._view is not None:
                self._distrust(view.problem)
            else:
                self._view = view
        elif self._view is not None and self._view.frontends and time.monotonic() > self._stale_at:
            self._distrust(_NO_VIEW)

    def _read_subnets(self) -> None:
        is_new = self._view is not self._completed_from
        self._completed_from = self._view
        if self._view is None:
            return
        if is_new:
            self._service_addresses = frozenset(map(packed, self._view.addresses))
        completed = self._view._replace(subnets=own_subnets(self._service_addresses))
        if completed != self._completed:
            self._completed = completed

    def _distrust(self, problem: str) -> None:
        """Forget the pods.

        The ring needs none and goes on, because the connections of a spread address depend on it.
        """
        if self._view is not None and self._view.problem != problem:
            self._view = self._view._replace(frontends=(), problem=problem)

    def _apply(self) -> bool:
        """Give the parts what has changed. Whether anything has."""
        if self._completed is None:
            return False
        # Only the rules need kube-proxy. The verdicts also serve the operator, which marks the pods
        # of dead hosts for every proxy.
        self._prober.view = self._completed
        view = View(self._completed.node) if self._obstacle else self._completed
        findings = self._prober.findings
        if findings is None or (view, findings) == self._applied:
            return False
        self._applied = view, findings
        for part in self._parts:
            self._attempt(part, "changing the rules", partial(self._update, part, view, findings))
        changes = self._report.follow(
            findings, write_time(time.time()), has_rules=not self._obstacle
        )
        for host, sentence in changes.items():
            self._log.info(sentence, event="host", host=host)
        return True

    def _update(self, part: Part, view: View, findings: Findings) -> None:
        part.update(view, Verdicts() if self._obstacle else findings.verdicts)

    def _renew(self) -> None:
        if self._applied is None:
            return
        view, findings = self._applied
        for part in self._parts:
            step = (
                partial(self._update, part, view, findings)
                if part in self._problems
                else part.renew
            )
            self._attempt(part, "changing the rules", step)

    def _write_status(self) -> None:
        """Also without a change, so that the agent sees that this process works."""
        reason = self._obstacle or (self._applied[0].problem if self._applied else _NO_VIEW)
        is_probing = bool(self._applied and self._completed and self._completed.hosts)
        status: dict[str, Any] = {
            "active": not reason,
            "probing": is_probing,
        } | self._report.status()
        problems = [*self._problems.values(), self._prober.problem]
        for part in self._parts:
            status |= part.status()
            problems += status.pop("problems", ())
        if reason:
            status["reason"] = reason[:_SENTENCE]
        if any(problems):
            status["problems"] = [
                problem[:_SENTENCE] for problem in dict.fromkeys(problems) if problem
            ][:_MAX_PROBLEMS]
        replace_file(
            self._folder / STATUS_FILE, json.dumps(status).encode(), mode=0o644, durable=False
        )
