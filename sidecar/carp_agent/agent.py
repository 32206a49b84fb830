"""The loop between the API server and the sidecar. One thread has all state, and everything that may block runs in others.

    watcher    CarpNode as it is now     ─┐               ┌─►  applier   keys, file, reload, handover
    follower   what the sidecar does     ─┴─►  the loop  ─┴─►  reporter  CarpNode.status

While the API server does not answer, the sidecar goes on, and what happens meanwhile is reported later.
"""

__all__ = ["Agent", "Options"]

import time
from dataclasses import KW_ONLY, dataclass
from functools import partial
from pathlib import Path
from typing import Any

from carp_agent import __version__, reporter, sidecar
from carp_agent.carpnode import CarpNode
from carp_agent.configurator import Configurator, Outcome
from carp_agent.departure import Departure
from carp_agent.detour_status import DetourStatus
from carp_agent.document import Settings
from carp_agent.endpoints import Endpoints, Stats
from carp_agent.errors import ApiError, BadResponse, SidecarGone, SidecarRefused
from carp_agent.handovers import HandoverRequest, Handovers
from carp_agent.kubeapi import ApiHealth, Connection, Server
from carp_agent.reporter import Report, Reporter
from carp_agent.rollout import Rollout
from carp_agent.sidecar import StatusFollower
from carp_agent.view_file import ViewFile
from carp_agent.watcher import Watcher
from carp_common.inbox import Inbox, Worker, start_thread
from carp_common.logs import Log
from carp_common.times import write_time

_BEAT_S = 10.0
"""The loop turns at least this often, so that /healthz can recognise a loop that hangs."""
_REPORT_PAUSE = 5.0
"""After a written report, the next one waits for this many times as long as the API server took. A busy one gets fewer reports."""
_LONGEST_RETRY_AFTER_S = 60.0
"""An overloaded API server names the pause itself. A longer one would hide a new master for too long."""
_STOP_S = 5.0
"""After SIGTERM, the agent follows the sidecar for this many seconds, because it may be ending as well."""
_USER_AGENT = f"carp-agent/{__version__}"


@dataclass(frozen=True, slots=True)
class Options:
    """What the command line says."""

    server: Server
    settings: Settings
    _: KW_ONLY
    config: str
    control_socket: str
    gone_after_s: float
    detour_folder: str = ""
    """Empty: no detour runs on this node."""
    detour_cluster_ips: bool = False
    daemon_set: str = ""
    detour_always_probe: bool = False


class Agent:
    """``run`` it in one thread, ``stop`` it from another."""

    def __init__(self, options: Options, log: Log) -> None:
        self._options = options
        self._log = log
        self._inbox = Inbox()
        self._contact = ApiHealth(log)
        self.stats = Stats(self._contact)
        settings = options.settings
        self._configurator = Configurator(settings, options.config, options.control_socket)
        self._report_connection = self._connection()
        self._applier = Worker("applier", self._inbox, log)
        self._writer = Worker("reporter", self._inbox, log, self._report_connection.close)
        self._watcher = Watcher(self._connection(), settings.node, self, log)
        self._follower = StatusFollower(
            options.control_socket, partial(self._inbox.put, "sidecar"), log.warning
        )
        # A refusal of these requests is no outage of the API server, so they have a contact of their own, which logs none.
        connect = partial(Connection, options.server, ApiHealth(None), _USER_AGENT)
        self._view_file = ViewFile(
            options.detour_folder,
            settings.node,
            connect,
            log,
            cluster_ips=options.detour_cluster_ips,
            always_probe=options.detour_always_probe,
            on_change=partial(self._inbox.put, "view"),
        )
        self._detour_status = DetourStatus(
            options.detour_folder, partial(self._inbox.put, "detour")
        )
        sidecar_folder = str(Path(options.config).parent)
        self._departure = Departure(
            options.detour_folder, options.daemon_set, connect, log, sidecar_folder=sidecar_folder
        )
        self._rollout = Rollout(options.gone_after_s)
        self._reporter = Reporter()
        self._handovers = Handovers()
        self._report_began = self._report_at = 0.0
        """When the last report was sent, and when the next one may be."""
        self._urgent_report_at = 0.0
        """When a report that needs no pause may be sent. Only an overloaded API server puts that off."""
        self._stop_at: float | None = None
        self._complaint = ""
        self._exit_code: int | None = None

    def _connection(self) -> Connection:
        """Each thread has its own."""
        return Connection(self._options.server, self._contact, _USER_AGENT)

    # ---- called by other threads ------------------------------------------------------------------------------

    def found(self, node: CarpNode) -> None:
        self._inbox.put("node", node)

    def missing(self) -> None:
        self._inbox.put("node", None)

    def reached(self) -> None:
        self._inbox.put("reached")

    def stop(self) -> None:
        """End after the last report, which says whether the sidecar ends as well."""
        self._departure.report()
        self._inbox.put("stop")

    def serve(self, endpoints: Endpoints) -> None:
        """Serve the endpoints beside the loop."""
        start_thread("endpoints", endpoints.run, self._inbox, self._log)

    # ---- the loop ---------------------------------------------------------------------------------------------

    def run(self) -> int:
        """Until ``stop``; the exit code."""
        self._log.info(
            f"carp-agent {__version__} follows CarpNode {self._options.settings.node}",
            config=self._options.config,
        )
        self._applier.start()
        self._writer.start()
        start_thread("watcher", self._watcher.run, self._inbox, self._log)
        start_thread("follower", self._follower.run, self._inbox, self._log)
        self._departure.withdraw()
        if self._options.detour_folder:
            self._view_file.start()
            start_thread("detour", self._detour_status.run, self._inbox, self._log)
        while self._exit_code is None:
            news = self._inbox.take(self._wait_s(time.monotonic()))
            now = self.stats.beat = time.monotonic()
            for kind, value in news.items():
                self._handle(kind, value, now)
            self._decide(now)
        for part in (
            self._watcher,
            self._follower,
            self._applier,
            self._writer,
            self._view_file,
            self._detour_status,
        ):
            part.end()
        self._log.info("stopped; the sidecar is not touched by it")
        return self._exit_code

    def _wait_s(self, now: float) -> float:
        times = [now + _BEAT_S, self._rollout.next_at(now)]
        times += [
            at for at in (self._reporter.due, self._report_at, self._urgent_report_at) if at > now
        ]
        if self._stop_at is not None:
            times.append(self._stop_at)
        return max(0.0, min(times) - now)

    def _handle(self, kind: str, value: Any, now: float) -> None:
        match kind, value:
            case "node", CarpNode():
                self._found(value)
            case "node", None:
                self._missing(now)
            case "reached", _:
                # The API server answers, so what has failed need not wait for the end of its backoff.
                self._rollout.hurry()
                self._reporter.hurry()
            case "sidecar", _:
                self._receive_status(value)
                self._view_file.follow(self._reporter.groups)
            case "detour", _:
                self._reporter.receive_detour(value)
                self.stats.detour = value
            case "view", _:
                self._reporter.view = value
                self.stats.view_is_outdated = bool(value.outdated)
            case "applied", (outcome, node):
                # The sidecar learns here that the agent will say, when the pod ends, whether another one follows.
                # On a new node this fails until the sidecar has shared its folder, so it is tried after each configuration.
                self._departure.announce()
                self._applied(outcome, node, now)
            case "handed-over", (request, refusal):
                self._handed_over(request, refusal)
            case "written", (report, error):
                self._written(report, error, now)
            case "stop", _:
                if self._stop_at is None:  # A second signal does not prolong the wait.
                    self._stop_at = now + _STOP_S
            case "crashed", _:
                # A thread has died. We end, so that the container starts again with all of them.
                self._exit_code = 1

    def _decide(self, now: float) -> None:
        """Begin what is due now."""
        is_stopping = self._stop_at is not None
        if not is_stopping and not self._applier.busy:
            self._apply_next(now)
        # The operator marks the pods of a host that has been silent for a second, so a verdict does not wait for the pause.
        report_at = self._urgent_report_at if self._reporter.has_new_verdict else self._report_at
        # Neither does the last report, because the time to stop is short.
        may_report = now >= report_at or is_stopping
        if may_report and not self._writer.busy:
            self._report(now)
        if self._exit_code is None and self._may_end(now):
            self._exit_code = 0

    def _may_end(self, now: float) -> bool:
        """After ``stop``, we wait for the end of the sidecar and report it, or the status would show a master that is gone."""
        if self._stop_at is None:
            return False
        has_nothing_to_report = self._rollout.node is None or self._reporter.settled
        has_reported = has_nothing_to_report and not self._writer.busy
        return now >= self._stop_at or (self._reporter.absent and has_reported)

    # ---- configuration down -----------------------------------------------------------------------------------

    def _found(self, node: CarpNode) -> None:
        if self._rollout.node is None:
            self._handovers.learn_untrusted(node)
        self._rollout.found(node)
        self._reporter.found(node)

    def _missing(self, now: float) -> None:
        if self._rollout.node is not None:
            self._log.warning(
                f"the CarpNode is gone; unless it comes back, no group runs here in {self._options.gone_after_s:g} s",
                node=self._options.settings.node,
            )
        self._rollout.missing(now)

    def _apply_next(self, now: float) -> None:
        node, there = self._rollout.node, self._reporter.document is not None
        if self._rollout.begin(self._reporter.started, now):
            config = self._reporter.config if there else None
            self._applier.do("applied", lambda: (self._configurator.apply(node, config), node))
        elif node is not None and there:
            request = self._handovers.next_untrusted(node, self._reporter.groups, time.time())
            if request:
                self._applier.do("handed-over", lambda: (request, self._hand_over(request)))

    def _applied(self, outcome: Outcome, node: CarpNode | None, now: float) -> None:
        self._applier.busy = False
        said = self._rollout.problems
        self._rollout.ended(outcome, node, now)
        if outcome.refused:
            self.stats.applies["refused"] += 1
        else:
            self.stats.applies["failed" if outcome.problems else "ok"] += 1
        generation = node.generation if node else None
        if outcome.problems and outcome.problems != said:
            self._log.warning(
                f"the newest configuration does not run: {'; '.join(outcome.problems)}",
                generation=generation,
            )
        elif outcome.reloaded:
            count = len(node.groups) if node else 0
            self._log.info(
                f"the sidecar runs the configuration with {count} group{'' if count == 1 else 's'}",
                generation=generation,
            )

    def _hand_over(self, request: HandoverRequest) -> str:
        """In the applier's thread: the refusal, empty when it has begun."""
        try:
            sidecar.handover(
                self._options.control_socket, request.group, request.to, force=request.force
            )
        except (SidecarRefused, SidecarGone, BadResponse) as error:
            return str(error) or "the sidecar does not run"
        return ""

    def _handed_over(self, request: HandoverRequest, refusal: str) -> None:
        self._applier.busy = False
        self._handovers.done(request, refusal)
        outcome = f"was refused: {refusal}" if refusal else "has begun"
        self._log.info(
            f"the handover that was asked for {outcome}",
            group=request.group,
            id=request.id,
            to=request.to or None,
        )

    # ---- status up --------------------------------------------------------------------------------------------

    def _receive_status(self, document: dict[str, Any] | None) -> None:
        was, known_problem = self.stats.connected, self._reporter.gateways.problem
        try:
            self._reporter.receive_untrusted(document)
        except BadResponse as error:
            self._complain(str(error))
            return
        if self._reporter.gateways.problem not in ("", known_problem):
            self._log.warning(self._reporter.gateways.problem)
        self.stats.connected = not self._reporter.absent
        if was != self.stats.connected:
            self._log.info(
                "the sidecar answers" if self.stats.connected else "the sidecar does not run"
            )

    def _report(self, now: float) -> None:
        try:
            public_key = self._configurator.key_chain.public_key
            report = self._reporter.next_untrusted(
                self._rollout, self._handovers.results, public_key, write_time(time.time()), now
            )
        except BadResponse as error:
            self._complain(str(error))
            return
        if report:
            self._report_began = now
            self._writer.do(
                "written", lambda: (report, reporter.write(self._report_connection, report))
            )

    def _written(self, report: Report, error: ApiError | None, now: float) -> None:
        self._writer.busy = False
        asked_s = min(error.retry_after_s, _LONGEST_RETRY_AFTER_S) if error else 0.0
        self._urgent_report_at = now + asked_s
        # A failure has its own backoff. A server that is starting takes seconds to refuse a report, and is well a moment later.
        pause_s = asked_s if error else _REPORT_PAUSE * (now - self._report_began)
        self._report_at = now + pause_s
        self._reporter.ended(report, error, now)
        self.stats.reports["failed" if error else "ok"] += 1
        if error is None:
            self._complaint = ""
            self._watcher.hurry()
        elif error.status:
            self._complain(f"the status cannot be written: {error}")

    def _complain(self, sentence: str) -> None:
        """Log a sentence once, and not with every attempt."""
        if sentence != self._complaint:
            self._complaint = sentence
            self._log.warning(sentence)
