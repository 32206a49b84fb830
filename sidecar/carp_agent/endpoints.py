"""/healthz, /readyz and /metrics.

None of them fails while the API server is down, because a restart of the agent would not help.
"""

__all__ = ["Endpoints", "Stats", "handle_request"]

import threading
import time
from collections.abc import Iterator, Mapping
from itertools import product
from typing import Any, NamedTuple

from prometheus_client import Metric, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily

from carp_agent import __version__
from carp_agent.errors import UsageError
from carp_agent.kubeapi import ApiHealth
from carp_common.detour_view import SLOTS
from carp_common.logs import Log
from carp_common.times import read_time
from carp_common.webserver import HttpResponse, listen_when_possible
from carp_protocol.host_port import parse_host_port

_HUNG_S = 60.0
"""Seconds without a turn of the loop, which turns every 10 s, after which it counts as hung."""
_BIND_RETRY_S = 10.0
_METRICS = "text/plain; version=0.0.4; charset=utf-8"


class Stats:
    """Numbers for the metrics; written by the agent's loop, read by every thread."""

    def __init__(self, contact: ApiHealth) -> None:
        self.contact = contact
        self.beat = time.monotonic()
        """When the loop turned last."""
        self.connected = False
        """The sidecar answers."""
        self.reports = {"ok": 0, "failed": 0}
        self.applies = {"ok": 0, "failed": 0, "refused": 0}
        self.detour: dict[str, Any] = {}
        self.view_is_outdated = False


def handle_request(path: str, stats: Stats, now: float) -> tuple[int, str]:
    """Status and text of a page."""
    if path == "/healthz":
        silent_s = now - stats.beat
        return (
            (200, "ok\n")
            if silent_s < _HUNG_S
            else (503, f"the loop has not turned for {silent_s:.0f} s\n")
        )
    if path == "/readyz":
        return (200, "ok\n") if stats.connected else (503, "the sidecar does not answer\n")
    if path == "/metrics":
        return 200, _metrics(stats, now)
    return 404, "not found; this server has /metrics, /healthz and /readyz\n"


def _metrics(stats: Stats, now: float) -> str:
    """Each scrape makes them again, so that a host or an address that is gone has no sample any more."""
    families = [*_agent_metrics(stats, now), *_detour_metrics(stats.detour)]
    return generate_latest(_Collected(families)).decode()


class _Collected(NamedTuple):
    """What prometheus_client calls a collector."""

    families: list[Metric]

    def collect(self) -> list[Metric]:
        return self.families


def _agent_metrics(stats: Stats, now: float) -> Iterator[Metric]:
    contact = stats.contact
    yield _family(GaugeMetricFamily, "build_info", "always 1", ["version"], {(__version__,): 1})
    yield _gauge("sidecar_up", "1 if the sidecar answers", stats.connected)
    yield _gauge(
        "view_outdated", "1 if the view of Services and their pods is old", stats.view_is_outdated
    )
    requests = {
        (verb, str(code)): count for (verb, code), count in sorted(contact.counts().items())
    }
    meaning = "requests to the API server, by verb and HTTP status; 0: no answer"
    yield _family(CounterMetricFamily, "api_requests_total", meaning, ["verb", "code"], requests)
    if contact.last is not None:
        meaning = "time since the API server answered last; a watch alone is no answer"
        yield _gauge("api_last_answer_seconds", meaning, round(now - contact.last, 3))
    yield _by_result(
        "reports_total", "reports to the status of the CarpNode, by result", stats.reports
    )
    yield _by_result(
        "configurations_total",
        "attempts to make the sidecar run a configuration, by result",
        stats.applies,
    )


def _detour_metrics(status: dict[str, Any]) -> Iterator[Metric]:
    if not status:
        return
    works = bool(status.get("active")) and not status.get("problems")
    yield _gauge("detour_active", "1 if the detour works on this node", works)
    yield _gauge(
        "detour_unknown_hosts",
        "hosts whose death this node would not notice",
        len(status.get("unknownHosts", ())),
    )
    yield _gauge(
        "detour_translated_services",
        "Services that are led around a host now",
        status.get("translatedServices", 0),
    )
    meaning = "open connections at addresses that this node has handed over"
    yield _gauge("detour_older_connections", meaning, status.get("olderConnections", 0))
    avoided = {
        (host["name"], host["state"]): read_time(host["since"]) or 0.0
        for host in status.get("avoidedHosts", ())
    }
    meaning = "since when new connections avoid a host, as Unix time"
    yield _family(
        GaugeMetricFamily, "detour_avoided_since_seconds", meaning, ["host", "state"], avoided
    )
    shares = {
        (address, node["name"]): node["slots"] / SLOTS
        for spread in status.get("spread", ())
        for address, node in product(spread["addresses"], spread["nodes"])
    }
    meaning = (
        "the share of the clients of a spread address that a node serves, as its master reports it"
    )
    yield _family(GaugeMetricFamily, "detour_share", meaning, ["address", "member"], shares)


def _gauge(name: str, meaning: str, value: float) -> Metric:
    return GaugeMetricFamily(f"carp_agent_{name}", meaning, value)


def _by_result(name: str, meaning: str, counts: Mapping[str, int]) -> Metric:
    return _family(
        CounterMetricFamily,
        name,
        meaning,
        ["result"],
        {(result,): count for result, count in counts.items()},
    )


def _family(
    kind: type[GaugeMetricFamily | CounterMetricFamily],
    name: str,
    meaning: str,
    labels: list[str],
    samples: Mapping[Any, float],
) -> Metric:
    """``samples``: by the values of their labels."""
    family = kind(f"carp_agent_{name}", meaning, labels=labels)
    for values, number in samples.items():
        family.add_metric(values, number)
    return family


class Endpoints:
    """``run`` it in a thread of its own. Raises UsageError for an address that is none."""

    def __init__(self, address: str, stats: Stats, log: Log) -> None:
        try:
            self._host, self._port = parse_host_port(address)
        except ValueError as error:
            raise UsageError(
                f'{address!r} is not HOST:PORT; write for example "127.0.0.1:10113", or "" for no endpoints'
            ) from error
        self._stats = stats
        self._log = log
        self.bound: tuple[str, int] | None = None
        """Where it listens, once it does."""

    def run(self) -> None:
        """Serve without end. If the address is not available, try again."""
        never = threading.Event()
        server = listen_when_possible(
            self._host,
            self._port,
            self._page,
            retry_s=_BIND_RETRY_S,
            stop=never,
            complain=self._log.warning,
            rationed=False,
        )
        assert server is not None
        self.bound = server.bound
        server.run(None)

    def _page(self, path: str, _accept: str) -> HttpResponse:
        status, text = handle_request(path, self._stats, time.monotonic())
        return HttpResponse(status, text.encode(), _METRICS)
