"""Translates kube-vip and its cloud provider.

The cloud provider's ConfigMap has the ranges, and kube-vip's pods have the nodes and the interface.
kube-vip itself has no pools, and serves every address that a Service asks for.

The global ranges become the pool ``global``, without ``.0`` and ``.255``, and those of a namespace
become a pool with its name. As in kube-vip, ``cidr-global`` hides every range. Addresses that
Services ask for outside of these become the pool ``fixed``, with ``autoAssign: false``.

``allow-share-*`` for new Services, ``search-order``, BGP, routing tables, WireGuard, UPnP and DHCP
have no counterpart.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from carp_common.objects import k8s
from carp_operator.api.group import read_addresses
from carp_operator.api.pool import AddressRange
from carp_operator.api.selector import Selector
from carp_operator.api.service import Service
from carp_operator.cli.importer.announcements import NO_BGP, ONLY_ONE_CLASS, Announcement, announce
from carp_operator.cli.importer.draft import PoolDraft
from carp_operator.cli.importer.ranges import (
    MAX_RANGES,
    merged,
    parse_range,
    without_0_and_255,
    without_ends,
)
from carp_operator.cli.importer.reading import Input, read_document
from carp_operator.cli.importer.report import Report
from carp_operator.cli.importer.selectors import (
    EVERYTHING,
    all_of,
    namespaces_named,
    parse_selectors,
)
from carp_operator.cli.importer.workloads import find_programs
from carp_operator.services.pools import Address

CONFIG_MAPS = ("kubevip", "plndr")
"""The default name of the cloud provider's ConfigMap, and its former one."""
_GLOBAL = "global"
_KEY = re.compile(r"(cidr|range|allow-share|interface)-(.+)")
_PROGRAM = re.compile(r"svc_enable|kube-vip(-iptables)?[:@]")
"""Matches a variable or the image of kube-vip."""
_CLOUD_PROVIDER = re.compile(r"kube-vip-cloud-provider[:@]")
_TRUE = ("1", "t", "T", "true", "True", "TRUE")
_NO_UPNP = "kubecarp has no UPnP; forward the ports on your router"
_WITHOUT_COUNTERPART = {
    "bgp_enable": NO_BGP,
    "vip_routingtable": "kubecarp has no routing table mode; keep kube-vip if you need the routes",
    "vip_wireguard": "kubecarp has no WireGuard mode; keep kube-vip for those addresses",
    "enable_upnp": _NO_UPNP,
    "enableUPNP": _NO_UPNP,  # Its former name.
    "lb_enable": "kubecarp does not balance the API's requests; the master's API server gets all",
    "lb_class_only": ONLY_ONE_CLASS,
    "enable_node_labeling": (
        "kubecarp does not set kube-vip's labels on the nodes; change whatever selects by them"
    ),
    "disable_service_updates": (
        "kubecarp writes the address into the status of a Service; stop any program that does too"
    ),
    "cp_enable": (
        "these pods also have the address of your control plane, which no CarpPool takes over; "
        "before you stop them, see docs/how-to/migrate-services.md#move-the-control-plane"
    ),
}
"""The switches whose effect is lost if they are on."""
_PREFIX_LENGTHS = ("vip_subnet", "vip_cidr")
_READ = (
    *("svc_enable", "vip_interface", "vip_servicesinterface", "config_file"),
    *_PREFIX_LENGTHS,
    *_WITHOUT_COUNTERPART,
)
_WITHOUT_EFFECT = (
    # These concern only kube-vip's own operation and its election.
    *("vip_arp", "vip_nodename", "vip_loglevel", "vip_logformat", "vip_logtimestampformat"),
    *("instance_name", "prometheus_server", "enable_pprof", "pprof_server", "health_check_port"),
    *(
        "k8s_config_file",
        "kubernetes_addr",
        "enable_endpoints",
        "iptables_backend",
        "debounce_time",
    ),
    *("vip_leaderelection", "vip_leasename", "vip_leaseduration", "vip_leaseannotations"),
    *(
        "vip_renewdeadline",
        "vip_retryperiod",
        "vip_loseleadership*",
        "svc_election",
        "svc_leasename",
    ),
    *("per_service_election_on_demand", "vip_preserve_on_leadership_loss", "cp_namespace"),
    # These need a switch above, or a request of a Service, which is reported.
    *("address", "vip_address", "port", "vip_ddns", "dns_mode", "cp_detect", "lb_port"),
    *("lb_fwdmethod", "control_plane_health_check_*", "bgp_*", "mpbgp_*", "zebra_*"),
    *("vip_routingtableid", "vip_routingtabletype", "vip_routingprotocol", "vip_cleanroutingtable"),
    *("dhcp_mode", "dhcp_backoff_attempts", "lb_class_name", "lb_class_legacy_handling"),
    *("egress_podcidr", "egress_servicecidr", "egress_withnftables", "egress_clean"),
    "egress_verification_interval",
)
_VARIABLE_OF_OPTION = {
    "--services": "svc_enable",
    "--interface": "vip_interface",
    "--serviceInterface": "vip_servicesinterface",
    "--controlplane": "cp_enable",
    "--address": "address",
    "--arp": "vip_arp",
    "--bgp": "bgp_enable",
    "--table": "vip_routingtable",
    "--wireguard": "vip_wireguard",
    "--leaderElection": "vip_leaderelection",
    "--servicesElection": "svc_election",
    "--log": "vip_loglevel",
    "--prometheusHTTPServer": "prometheus_server",
    "--config-file": "config_file",
}
_CLOUD_PROVIDER_SETTINGS = (
    *("--leader-elect*", "--v", "KUBEVIP_NAMESPACE", "KUBEVIP_CONFIG_MAP"),
    *("KUBEVIP_ENABLE_LOADBALANCERCLASS", "KUBEVIP_CUSTOM_LOADBALANCERCLASS_NAME"),
)


@dataclass(frozen=True, slots=True)
class _Settings:
    """The ConfigMap of the cloud provider."""

    place: str
    data: Mapping[str, str]

    def key_for(self, namespace: str, *names: str) -> str:
        """Return the key that applies to a namespace, or "".

        The global key of one name comes before the namespace's key of the next, so ``cidr-global``
        hides every range.
        """
        keys = (f"{name}-{scope}" for name in names for scope in (namespace, _GLOBAL))
        return next((key for key in keys if key in self.data), "")


def translate(source: Input, report: Report) -> list[PoolDraft]:
    """Return a pool for each range, and one for the addresses of Services outside of them."""
    announcements = list(_announcements(source, report))
    settings, *others = list(_config_maps(source)) or [_Settings("", {})]
    for other in others:
        message = f"is left out, because {settings.place} is used; name the right one with -f"
        report.differs(other.place, message)
    _report_other_keys(settings, report)
    _report_cloud_provider(source, report)
    drafts = _range_pools(settings, source.services, report)
    if announcements and not drafts:
        report.note(
            "kube-vip has no range here, so a new Service gets no address unless it asks for one "
            "of a pool. If the cloud provider's ConfigMap is not called kubevip, name it with -f."
        )
    if announcements or drafts:
        drafts += _fixed_pools(drafts, source.services, report)
    for draft in drafts:
        announce(draft, EVERYTHING, announcements, report)
        if name := settings.data.get(settings.key_for(draft.name, "interface")):
            draft.interface = {"name": name}
    return drafts


def _config_maps(source: Input) -> Iterator[_Settings]:
    for document in source.by_kind["ConfigMap"]:
        data = document.body.get("data")
        has_global = isinstance(data, dict) and data.keys() & {"cidr-global", "range-global"}
        if has_global or k8s.metadata_of(document.body).name in CONFIG_MAPS:
            yield _Settings(document.place, read_document(k8s.DataObject, document).data)


def _report_other_keys(settings: _Settings, report: Report) -> None:
    for key, value in settings.data.items():
        place = f"{settings.place}: {key}"
        name, namespace = match.groups() if (match := _KEY.fullmatch(key)) else (key, "")
        used = settings.key_for(namespace, "cidr", "range")
        if name in ("cidr", "range"):
            if used != key:
                report.differs(place, f"is left out, because kube-vip uses {used} instead")
        elif name == "allow-share":
            if value in _TRUE:
                report.differs(
                    place,
                    "Services that share an address keep it, but a new Service gets its own; to "
                    "share one, use the annotation kubecarp.io/share",
                )
        elif name == "interface":
            if namespace not in (_GLOBAL, used.partition("-")[2]):
                message = "only a pool has an interface; give this namespace a pool of its own"
                report.differs(place, message)
        elif name == "search-order":
            report.note("search-order has no effect: kubecarp derives an address from the name.")
        elif name != "skip-end-ips-in-cidr":
            report.differs(place, "is left out, because the key is unknown; check its spelling")


def _range_pools(
    settings: _Settings, services: Sequence[Service], report: Report
) -> list[PoolDraft]:
    """Return the global pool, and a pool for each namespace that has its own addresses."""
    drafts = {}
    for key, text in settings.data.items():
        name, _, namespace = key.partition("-")
        if settings.key_for(namespace, "cidr", "range") != key:
            continue
        place = f"{settings.place}: {key}"
        ranges = [parse_range(part, place) for part in text.split(",")]
        if name == "cidr" and settings.data.get("skip-end-ips-in-cidr") == "true":
            ranges = [without_ends(span) if span.version == 4 else span for span in ranges]
        drafts[namespace] = PoolDraft(
            place=place,
            name=namespace,
            ranges=without_0_and_255(ranges, place, report),
            namespaces=EVERYTHING if namespace == _GLOBAL else namespaces_named([namespace]),
        )
    if (general := drafts.pop(_GLOBAL, None)) is None:
        return list(drafts.values())
    # A namespace with its own range gets nothing from the global one. But the selector must not
    # take away an address that it has asked for, or had before it got its range.
    users = {
        service.namespace
        for service in services
        if any(address in span for address in _addresses(service) for span in general.ranges)
    }
    users |= {
        name
        for name, draft in drafts.items()
        if any(own.overlap(span) for own in draft.ranges for span in general.ranges)
    }
    if excluded := drafts.keys() - users:
        general.namespaces = namespaces_named(excluded, "NotIn")
    return [general, *drafts.values()]


def _fixed_pools(
    drafts: Sequence[PoolDraft], services: Sequence[Service], report: Report
) -> list[PoolDraft]:
    """Return pools for the addresses that Services ask for outside of all ranges."""
    listed = [span for draft in drafts for span in draft.ranges]
    ranges = merged(
        AddressRange(address.version, int(address), int(address))
        for service in services
        if service.is_load_balancer
        if not service.load_balancer_class or "kube-vip" in service.load_balancer_class
        for address in read_addresses(service.requests)
        if not address.is_unspecified and not any(address in span for span in listed)
    )
    if ranges:
        report.note("CarpPool fixed has the addresses that Services ask for outside of any range.")
    return [
        PoolDraft(
            place="the Services of kube-vip",
            name=f"fixed-{start // MAX_RANGES + 1}" if start else "fixed",
            ranges=ranges[start : start + MAX_RANGES],
            auto_assign=False,
        )
        for start in range(0, len(ranges), MAX_RANGES)
    ]


def _addresses(service: Service) -> tuple[Address, ...]:
    return (*service.addresses, *read_addresses(service.requests))


def _announcements(source: Input, report: Report) -> Iterator[Announcement]:
    """Yield the nodes and the interface of each DaemonSet or static pod that serves Services."""
    for program in find_programs(source, _PROGRAM):
        # Names in capitals, such as TZ, are not kube-vip's. A variable overrules its option.
        settings = {
            _VARIABLE_OF_OPTION.get(name, name): value
            for name, value in program.settings().items()
            if not name.isupper()
        }
        if program.container.env_from:
            program.report_elsewhere("envFrom", report)
        for name, value in settings.items():
            if name == "config_file" or (value is None and name in _READ):
                program.report_elsewhere(name, report)
        if settings.get("svc_enable") not in _TRUE:
            continue
        program.report_unknown(settings, (*_READ, *_WITHOUT_EFFECT), report)
        for name, message in _WITHOUT_COUNTERPART.items():
            if settings.get(name) in _TRUE:
                report.differs(f"{program.place}: {name}", message)
        for name in _PREFIX_LENGTHS:
            if set(re.findall(r"\w+", settings.get(name) or "")) - {"32", "128"}:
                report.differs(
                    f"{program.place}: {name}",
                    "kubecarp adds no route to the subnet of an address; if the nodes have no "
                    "address in that subnet, write it into group.network.subnets",
                )
        interface = settings.get("vip_servicesinterface") or settings.get("vip_interface")
        pod = program.pod
        labels = Selector.from_spec(k8s.LabelSelector(match_labels=pod.node_selector))
        required = pod.affinity.node_affinity.required
        terms = parse_selectors(required.node_selector_terms, program.place)
        yield Announcement(
            place=program.place,
            nodes=[all_of([labels, term]) for term in terms or [EVERYTHING]],
            # In BGP mode, the addresses are usually on the loopback interface.
            interfaces=[interface] if interface and interface != "lo" else [],
        )


def _report_cloud_provider(source: Input, report: Report) -> None:
    for program in find_programs(source, _CLOUD_PROVIDER):
        settings = {
            name: value
            for name, value in program.settings().items()
            if name.startswith(("--", "KUBEVIP_"))
        }
        program.report_unknown(settings, _CLOUD_PROVIDER_SETTINGS, report)
        if settings.get("KUBEVIP_ENABLE_LOADBALANCERCLASS") in _TRUE:
            report.differs(f"{program.place}: KUBEVIP_ENABLE_LOADBALANCERCLASS", ONLY_ONE_CLASS)
        name = settings.get("KUBEVIP_CONFIG_MAP")
        if source.is_cluster and name and name not in CONFIG_MAPS:
            message = f"the ConfigMap {name} is left out; save it in a file, and name that with -f"
            report.differs(f"{program.place}: KUBEVIP_CONFIG_MAP", message)
