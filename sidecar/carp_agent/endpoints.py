"""The HTTP endpoints of ``carp-agent``: /healthz, /readyz and /metrics.

/healthz does not fail while the API server is down, because restarting the agent would not help.
/readyz needs the API server only once, as ``readiness.py`` explains. The metrics include those of
the detour, because the detour has no HTTP server of its own.
"""

__lazy_modules__ = ["prometheus_client", "prometheus_client.core"]  # Many clusters never scrape.

import time
from collections.abc import Iterator, Mapping
from itertools import product
from typing import Any, NamedTuple

from prometheus_client import Metric, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily

from carp_agent import __version__
from carp_agent.errors import UsageError
from carp_agent.kube.kubeapi import ApiHealth
from carp_common.documents.detour_view import SLOTS
from carp_common.objects.detour_report import NO_DETOUR, DetourReport
from carp_common.runtime.logs import Log
from carp_common.runtime.times import read_time
from carp_common.runtime.webserver import HttpResponse, WebServer
from carp_protocol.settings.host_port import parse_host_port

_HUNG_S = 60.0
"""After this time without an iteration, the main loop is considered hung. It wakes every 10 s."""
_BIND_RETRY_S = 10.0
_CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"


class Stats:
    """The values behind the endpoints. The main loop writes them, and any thread may read them."""

    def __init__(self, contact: ApiHealth) -> None:
        self.contact = contact
        """Whether the API server responds, and the counts of requests to it."""
        self.beat = time.monotonic()
        """The monotonic time of the main loop's last iteration."""
        self.connected = False
        """Whether the sidecar, the CARP daemon of this node, responds on its control socket."""
        self.reports = {"ok": 0, "failed": 0}
        """The number of writes of this node's status to the API server, by result."""
        self.applies = {"ok": 0, "failed": 0, "refused": 0}
        """The number of attempts to apply a configuration, by result."""
        self.detour = NO_DETOUR
        """The last status of the detour. Empty if this node runs none."""
        self.view_is_outdated = False
        """Whether the agent's copy of the Services and their pods is stale."""
        self.lacks_api = ""
        """Why the API server has not answered for a while. Empty if it has."""
        self.waits_for = ""
        """Why this new pod is not ready yet. Empty once it has become ready."""
        self.is_stopping = False


def handle_request(path: str, stats: Stats, now: float) -> tuple[int, str]:
    """Return the HTTP status and the body of the response to a request for ``path``."""
    if path == "/healthz":
        idle_s = now - stats.beat
        if idle_s < _HUNG_S:
            return 200, "ok\n"
        return 503, f"the main loop has been stuck for {idle_s:.0f} s\n"
    if path == "/readyz":
        return _readiness(stats)
    if path == "/metrics":
        return 200, _metrics(stats, now)
    return 404, "not found; this server has /metrics, /healthz and /readyz\n"


def _readiness(stats: Stats) -> tuple[int, str]:
    # Stay ready while the pod stops. The sidecar exits first, and the kubelet would record the
    # failed readiness probe as a Warning Event.
    if not (stats.connected or stats.is_stopping):
        return 503, "the sidecar does not answer\n"
    if stats.waits_for:
        return 503, f"{stats.waits_for}\n"
    return 200, "ok\n"


def _metrics(stats: Stats, now: float) -> str:
    """Render the metrics anew for each scrape, so that removed hosts and addresses disappear."""
    families = [*_agent_metrics(stats, now), *_detour_metrics(stats.detour)]
    return generate_latest(_Collector(families)).decode()


class _Collector(NamedTuple):
    """A fixed list of metrics, in the form that prometheus_client expects."""

    families: "list[Metric]"

    def collect(self) -> list[Metric]:
        return self.families


def _agent_metrics(stats: Stats, now: float) -> Iterator[Metric]:
    api_health = stats.contact
    yield _family(GaugeMetricFamily, "build_info", "always 1", ["version"], {(__version__,): 1})
    yield _gauge("sidecar_up", "1 if the sidecar answers", stats.connected)
    yield _gauge(
        "view_outdated",
        "1 if the view of Services and their pods is old",
        stats.view_is_outdated or bool(stats.lacks_api),
    )
    requests = {
        (verb, str(code)): count for (verb, code), count in sorted(api_health.counts().items())
    }
    description = "requests to the API server, by verb and HTTP status; 0: no answer"
    yield _family(
        CounterMetricFamily, "api_requests_total", description, ["verb", "code"], requests
    )
    if api_health.last is not None:
        description = "time since the last response of the API server; watch events do not count"
        yield _gauge("api_last_answer_seconds", description, round(now - api_health.last, 3))
    yield _by_result(
        "reports_total", "reports to the status of the CarpNode, by result", stats.reports
    )
    yield _by_result(
        "configurations_total",
        "attempts to make the sidecar run a configuration, by result",
        stats.applies,
    )


def _detour_metrics(status: DetourReport) -> Iterator[Metric]:
    if not status.reported:
        return
    works = bool(status.active) and not status.problems
    yield _gauge("detour_active", "1 if the detour works on this node", works)
    description = "1 if kube-proxy on this node has lacked a ready pod for long"
    yield _gauge("proxy_outdated", description, bool(status.outdated_proxy))
    yield _gauge(
        "detour_unknown_hosts",
        "hosts whose death this node would not notice",
        len(status.unknown_hosts),
    )
    yield _gauge(
        "detour_translated_services",
        "Services whose traffic currently avoids a host",
        status.translated_services or 0,
    )
    description = "open connections at addresses that this node has handed over"
    yield _gauge("detour_older_connections", description, status.draining_connections or 0)
    avoided = {
        (host.name, host.state): read_time(host.since) or 0.0 for host in status.avoided_hosts
    }
    description = "since when new connections avoid a host, as Unix time"
    yield _family(
        GaugeMetricFamily, "detour_avoided_since_seconds", description, ["host", "state"], avoided
    )
    # A spread address is served by several nodes. Its clients are hashed into SLOTS buckets, and
    # each node serves some of the buckets.
    shares = {
        (address, node.name): node.slots / SLOTS
        for spread in status.spread
        for address, node in product(spread.addresses, spread.nodes)
    }
    description = (
        "the share of the clients of a spread address that a node serves, as its master reports it"
    )
    yield _family(GaugeMetricFamily, "detour_share", description, ["address", "member"], shares)
    usage = {
        (report.address,): report.ports_used_percent / 100
        for report in status.egress
        if report.reason
    }
    description = "the share of this node's egress ports that the busiest destination takes"
    yield _family(GaugeMetricFamily, "egress_port_usage_ratio", description, ["address"], usage)


def _gauge(name: str, description: str, value: float) -> Metric:
    return GaugeMetricFamily(f"carp_agent_{name}", description, value)


def _by_result(name: str, description: str, counts: Mapping[str, int]) -> Metric:
    return _family(
        CounterMetricFamily,
        name,
        description,
        ["result"],
        {(result,): count for result, count in counts.items()},
    )


def _family(
    kind: type[GaugeMetricFamily | CounterMetricFamily],
    name: str,
    description: str,
    labels: list[str],
    samples: Mapping[Any, float],
) -> Metric:
    """Build a metric family. ``samples`` maps tuples of label values to numbers."""
    family = kind(f"carp_agent_{name}", description, labels=labels)
    for values, number in samples.items():
        family.add_metric(values, number)
    return family


class Endpoints:
    """The HTTP server. Raises UsageError if ``address`` is not HOST:PORT."""

    def __init__(self, address: str, stats: Stats, log: Log) -> None:
        try:
            self._host, self._port = parse_host_port(address)
        except ValueError as error:
            raise UsageError(
                f"{address!r} is not HOST:PORT; "
                'write for example "127.0.0.1:10113", or "" for no endpoints'
            ) from error
        self._stats = stats
        self._log = log
        self.bound: tuple[str, int] | None = None
        """The host and port on which the server listens, or None until it does."""

    def run(self, retry_s: float = _BIND_RETRY_S) -> None:
        """Serve forever, in a dedicated thread. Retries while the address cannot be bound."""
        server = WebServer(self._respond)
        self.bound = server.listen_when_possible(
            self._host, self._port, retry_s=retry_s, warn=self._log.warning
        )
        server.run()

    def _respond(self, path: str, _accept: str) -> HttpResponse:
        status, text = handle_request(path, self._stats, time.monotonic())
        return HttpResponse(status, text.encode(), _CONTENT_TYPE)
