"""The operator's metrics for Prometheus. docs/reference/metrics.md describes them."""

__lazy_modules__ = ["carp_operator.groups.world"]  # A waiting operator needs it only for a scrape.

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram, generate_latest

from carp_common.objects.group import outage_of
from carp_operator.api.reasons import Reason, ServiceReason
from carp_operator.api.refused_writes import Written
from carp_operator.groups.world import World

_DURATION_BUCKETS_S = (0.001, 0.005, 0.01, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)


class Metrics:
    """Holds all metrics in one registry. ``text`` renders them for a scrape."""

    def __init__(self) -> None:
        self._registry = CollectorRegistry()
        self.reconciles = Counter(
            "carp_operator_reconcile", "Plans carried out", ["result"], registry=self._registry
        )
        self.duration = Histogram(
            "carp_operator_reconcile_duration_seconds",
            "From the change to everything written",
            buckets=_DURATION_BUCKETS_S,
            registry=self._registry,
        )
        self.writes = Counter(
            "carp_operator_api_writes",
            "Objects written to the API server",
            ["kind", "result"],
            registry=self._registry,
        )
        self.objects = Gauge(
            "carp_operator_objects", "Objects known", ["kind"], registry=self._registry
        )
        self.leader = Gauge(
            "carp_operator_leader", "1 while this operator acts on changes", registry=self._registry
        )
        self.groups = Gauge(
            "carp_operator_groups",
            "Groups by condition",
            ["condition", "status"],
            registry=self._registry,
        )
        self.members = Gauge(
            "carp_operator_group_members",
            "Nodes that should run a group",
            ["group"],
            registry=self._registry,
        )
        self.parked = Gauge(
            "carp_operator_group_parked",
            "1 while a node serves a group although its sidecar is being replaced",
            ["group"],
            registry=self._registry,
        )
        self.probing = Gauge(
            "carp_operator_group_probing",
            "1 while a group only probes for addresses for which Services wait",
            ["group"],
            registry=self._registry,
        )
        self.pools = Gauge(
            "carp_operator_pool_addresses",
            "Addresses of a CarpPool",
            ["pool", "state"],
            registry=self._registry,
        )
        self.waiting = Gauge(
            "carp_operator_services_waiting",
            "Services that wait for an address",
            ["reason"],
            registry=self._registry,
        )
        self.refused = Gauge(
            "carp_operator_refused_writes",
            "Objects that the API server refuses to write",
            ["kind"],
            registry=self._registry,
        )
        self.unserved = Gauge(
            "carp_operator_unserved",
            "1 while clients get no answer",
            ["group", "name", "reason"],
            registry=self._registry,
        )
        self.egress = Gauge(
            "carp_operator_egress",
            "1 for the reason in the egress condition of a Service",
            ["name", "reason"],
            registry=self._registry,
        )
        self.marking = Gauge(
            "carp_operator_marking",
            "1 while this operator would mark the pods of a silent host",
            registry=self._registry,
        )
        self.pod_marks = Counter(
            "carp_operator_pod_marks",
            "Writes that set a pod to not ready",
            ["result"],
            registry=self._registry,
        )
        # Both series start at 0, because Prometheus would miss an increase in their first sample.
        for result in ("ok", "error"):
            self.pod_marks.labels(result)
        self.last_reconcile = Gauge(
            "carp_operator_last_reconcile_timestamp_seconds",
            "When the last plan was carried out",
            registry=self._registry,
        )

    def text(self, world: World | None) -> bytes:
        """Update the gauges from ``world``, the cached objects, and render all metrics.

        ``world`` is None unless this replica is the leader and its watches work.
        """
        self.leader.set(world is not None)
        world = world or World()
        self.objects.labels("CarpGroup").set(len(world.groups))
        self.objects.labels("Node").set(len(world.nodes))
        self.objects.labels("CarpNode").set(len(world.carp_nodes))
        self.groups.clear()
        self.members.clear()
        self.parked.clear()
        self.probing.clear()
        self.pools.clear()
        self.waiting.clear()
        self.egress.clear()
        for pool in world.pools.values():
            self.pools.labels(pool.name, "total").set(pool.status.total)
            self.pools.labels(pool.name, "assigned").set(pool.status.assigned)
        for service in world.services.values():
            if service.condition.status == "False":
                self.waiting.labels(service.condition.reason).inc()
            elif not service.addresses and (Written.SERVICE_STATUS, service.key) in world.refused:
                self.waiting.labels(ServiceReason.WRITE_REFUSED).inc()
            if reason := service.egress.condition.reason:
                self.egress.labels(service.key, reason).set(1)
        for name, group in world.groups.items():
            self.members.labels(name).set(group.status.member_count)
            if group.made and not group.status.master_node and group.only_probes:
                self.probing.labels(name).set(1)
            for condition in group.status.conditions:
                self.groups.labels(condition.type, condition.status).inc()
                if condition.reason == Reason.PARKED:
                    self.parked.labels(name).set(1)
        self._count_unserved(world)
        self._count_refused(world)
        return generate_latest(self._registry)

    def _count_refused(self, world: World) -> None:
        self.refused.clear()
        for target in world.refused:
            self.refused.labels(target.kind).inc()
        for entries in world.altered_entries.values():
            if any(entry.error for entry in entries.values()):
                self.refused.labels(Written.CARP_NODE).inc()

    def _count_unserved(self, world: World) -> None:
        """Set one series for each Service whose clients get no answer.

        A group without Services gets one series with an empty name.
        """
        self.unserved.clear()
        for group in world.groups.values():
            outages = group.status.unserved
            if not outages:
                continue
            addresses = group.accepted_addresses
            names = [
                service.key
                for service in world.services.values()
                if addresses.intersection(map(str, service.addresses))
            ]
            for name in names or [""]:
                if outage := outage_of(name, outages):
                    self.unserved.labels(group.name, name, outage.reason).set(1)
