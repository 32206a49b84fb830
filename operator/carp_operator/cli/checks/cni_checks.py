"""Finds settings of kube-proxy and CNI plugins that conflict with virtual IPs. No IO.

``kubectl carp doctor`` reads the ConfigMaps and DaemonSets of these programs, and prints the
findings.

Many checks depend on a group's MAC address. With the virtual MAC, which moves between nodes
together with the virtual IPs, the node gets an extra network device for them. With the interface
MAC, the virtual IPs are added to the node's own NIC.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from ipaddress import ip_address, ip_network
from typing import Any

from carp_common.documents.schema import salvage
from carp_common.objects import k8s
from carp_common.status.severity import Severity
from carp_operator.api.node import CarpNode, Node
from carp_operator.api.node_addresses import CALICO_REMEDY
from carp_operator.cli.checks.results import CheckResult
from carp_operator.cli.model.snapshot import GroupSnapshot
from carp_operator.cli.text import listed
from carp_protocol.settings.config import MacAddress, PeerMode

_SAMPLE_DEVICE = "carp123-2"
"""A typical name of a device with a virtual MAC, to try the patterns of other programs on."""
_KUBE_PROXY_PORT = 10256


def check_nodes(
    nodes: Iterable[Node],
    groups: Sequence[GroupSnapshot],
    carp_nodes: Mapping[str, CarpNode] | None = None,
) -> Iterator[CheckResult]:
    """Report programs that have already mistaken a virtual IP for the address of their node."""
    virtual = {address for group in groups if group.members for address in group.addresses}
    for node in nodes:
        carp_node = (carp_nodes or {}).get(node.name)
        for detected in node.detected:
            if detected.address in virtual:
                is_own = carp_node is not None and carp_node.has_own(detected.address)
                yield CheckResult(
                    Severity.ERROR, node.name, detected.warning(node.name, is_own=is_own)
                )


def check_kube_proxy(files: Mapping[str, str]) -> Iterator[CheckResult]:
    """Report IPVS mode without strictARP. ``files`` is the data of the ConfigMap kube-proxy."""
    # Without comments and quotes, the same patterns match both YAML and JSON.
    text = re.sub(r"#.*|[\"']", "", "\n".join(files.values()))
    uses_ipvs = re.search(r"\bmode:\s*ipvs\b", text)
    has_strict_arp = re.search(r"\bstrictARP:\s*true\b", text, re.IGNORECASE)
    if uses_ipvs and not has_strict_arp:
        message = (
            "IPVS without strictARP lets several nodes answer ARP for the address of a Service; "
            "set `strictARP: true` in the ConfigMap kube-proxy, and restart its pods"
        )
        yield CheckResult(Severity.WARNING, "kube-proxy", message)


def check_calico(
    daemon_set: Mapping[str, Any], groups: Sequence[GroupSnapshot]
) -> Iterator[CheckResult]:
    """Report a method of address autodetection with which Calico could pick a virtual IP.

    kubecarp keeps Calico's default method from doing that, but cannot protect every other method.
    """
    containers = salvage(k8s.Workload, daemon_set).spec.template.spec.containers
    settings = {entry.name: entry.value for container in containers for entry in container.env}
    for version, variable in ((4, "IP"), (6, "IP6")):
        method = settings.get(f"{variable}_AUTODETECTION_METHOD", "")
        addresses = [
            (group, address)
            for group in groups
            for address in group.addresses
            if ip_address(address).version == version
        ]
        detects = settings.get(variable) == "autodetect"
        if detects and any(
            _misleads_calico(method, group, address) for group, address in addresses
        ):
            yield CheckResult(
                Severity.WARNING,
                "Calico",
                f"with {method}, it can take a wrong address as that of a node; {CALICO_REMEDY}",
            )


def _misleads_calico(method: str, group: GroupSnapshot, address: str) -> bool:
    """Whether Calico could mistake this virtual IP for a node's own address.

    ``method`` is Calico's autodetection method, such as ``cidr=10.0.0.0/8``.
    """
    kind, _, argument = method.partition("=")
    values = [value.strip() for value in argument.split(",")]
    is_ipv6 = ":" in address
    # Calico takes the first address of an interface. On the node's own NIC, a virtual IP comes
    # first only with IPv6.
    is_first_on_nic = is_ipv6 and _uses_interface_mac(group)
    # The device of a virtual MAC has no other address, so there the virtual IP comes first with
    # IPv4 too.
    may_come_first = is_ipv6 or group.mac_address is not MacAddress.INTERFACE
    try:
        if kind in ("interface", "skip-interface"):
            matches_our_devices = any(re.search(value, _SAMPLE_DEVICE) for value in values)
            searches_our_devices = (
                matches_our_devices if kind == "interface" else not matches_our_devices
            )
            return is_first_on_nic or (may_come_first and searches_our_devices)
        if kind == "cidr":
            return may_come_first and any(
                ip_address(address) in ip_network(value, strict=False) for value in values
            )
        # The other methods are safe: kubecarp protects first-found, and kubernetes-internal-ip
        # takes the address from the Node.
        return kind == "can-reach" and ip_address(argument) == ip_address(address)
    except (ValueError, re.error):  # A host name, or a value that only Calico can parse.
        return False


def check_host_endpoints(
    endpoints: Iterable[Mapping[str, Any]], groups: Sequence[GroupSnapshot]
) -> Iterator[CheckResult]:
    """Report Calico HostEndpoints whose policies do not cover a virtual MAC.

    A HostEndpoint covers either one interface or all. Packets to a virtual MAC arrive on a device
    of their own, so a HostEndpoint for the NIC does not see them.
    """
    specs = [endpoint.spec for endpoint in k8s.read_all(k8s.HostEndpoint, endpoints)]
    partly_covered = {spec.node for spec in specs if spec.interface_name != "*"}
    # ``macAddress: Auto`` is included, because a member may choose the virtual MAC.
    with_device = [group for group in groups if group.mac_address is not MacAddress.INTERFACE]
    members = {member.node for group in with_device for member in group.members}
    nodes = sorted(node for node in members if node in partly_covered)
    if nodes:
        problem = (
            f"a HostEndpoint of {listed(nodes)} covers a single interface, "
            "so its policies do not protect addresses with a virtual MAC"
        )
        yield CheckResult(
            Severity.WARNING,
            "Calico",
            f'{problem}; set `interfaceName: "*"` in it, or `macAddress: Interface` in the groups',
        )


def check_cilium(
    settings: Mapping[str, str], nodes: Iterable[Node], groups: Sequence[GroupSnapshot]
) -> Iterator[CheckResult]:
    """Report conflicts with Cilium. ``settings`` is the data of the ConfigMap cilium-config."""
    has_firewall = settings.get("enable-host-firewall") == "true"
    may_use_virtual_mac = any(group.mac_address is not MacAddress.INTERFACE for group in groups)
    if may_use_virtual_mac:
        # A virtual MAC has a device of its own. Cilium's rules apply there only after Cilium has
        # attached to that device.
        if not _selects_our_devices(settings):
            problem = (
                "`devices` leaves out the virtual MACs, "
                "so host policies do not protect their addresses"
            )
            yield _cilium_finding(
                f"{problem}, and its hostPorts and NodePorts do not answer there; "
                "remove `devices`, or add carp+ to it"
            )
        elif has_firewall:
            problem = "host policies protect a virtual MAC only a moment after a takeover"
            yield _cilium_finding(
                f"{problem}; `hostPorts: Closed` and `macAddress: Interface` leave no such gap",
                Severity.INFO,
            )
    if has_firewall:
        yield from _check_host_firewall(settings, groups)
    if replaces_kube_proxy(settings):
        yield from _check_proxy_replacement(settings, nodes, groups)


def replaces_kube_proxy(settings: Mapping[str, str]) -> bool:
    """Return whether Cilium translates all Services with these settings."""
    return settings.get("kube-proxy-replacement") in ("true", "strict")


def _check_host_firewall(
    settings: Mapping[str, str], groups: Sequence[GroupSnapshot]
) -> Iterator[CheckResult]:
    """Report the packets of groups that Cilium's host firewall drops."""
    unicast = [group.name for group in groups if group.peer_mode is PeerMode.UNICAST]
    if unicast and settings.get("enable-extended-ip-protocols") != "true":
        # CARP has the protocol number of VRRP, so a policy has to allow it by that name.
        remedy = "set enable-extended-ip-protocols, and allow VRRP and port 9112 (UDP and TCP)"
        yield _cilium_finding(
            f"an ingress host policy drops the unicast adverts of {listed(unicast)}; {remedy}"
        )
    with_ipv6 = [
        group.name for group in groups if any(":" in address for address in group.addresses)
    ]
    if with_ipv6 and settings.get("enable-ipv6") == "false":
        yield _cilium_finding(
            "its host firewall drops all IPv6 packets, "
            f"also those of {listed(with_ipv6)}; set enable-ipv6, or use IPv4"
        )


def _check_proxy_replacement(
    settings: Mapping[str, str], nodes: Iterable[Node], groups: Sequence[GroupSnapshot]
) -> Iterator[CheckResult]:
    """Report what stops working when Cilium replaces kube-proxy."""
    with_check = [group.name for group in groups if _KUBE_PROXY_PORT in group.checked_ports]
    # Cilium replaces kube-proxy's health server only if this setting gives it an address.
    if with_check and not settings.get("kube-proxy-replacement-healthz-bind-address"):
        yield _cilium_finding(
            f"it replaces kube-proxy, so the health check of {listed(with_check)} on port "
            f"{_KUBE_PROXY_PORT} fails; use port 9879"
        )
    on_nic = [group for group in groups if _uses_interface_mac(group)]
    # A group with `hostPorts: Closed` does not want these ports to answer anyway.
    with_ports = [group.name for group in on_nic if not group.closes_host_ports]
    if with_ports and not settings.get("nodeport-addresses"):
        remedy = "if you need them, add the subnet to nodeport-addresses"
        yield _cilium_finding(
            f"hostPorts and NodePorts do not answer at the addresses of {listed(with_ports)}; "
            f"{remedy}",
            Severity.INFO,
        )
    yield from _check_source_addresses(settings, nodes, on_nic)


def _check_source_addresses(
    settings: Mapping[str, str], nodes: Iterable[Node], on_nic: Sequence[GroupSnapshot]
) -> Iterator[CheckResult]:
    """Report virtual IPs that Cilium could use as the source address of a node.

    Among the addresses of a NIC, Cilium prefers public ones, and then the lowest.
    """
    node_addresses = {node.name: [ip_address(text) for text in node.addresses] for node in nodes}
    routes_natively = settings.get("routing-mode") == "native"
    masquerades = settings.get("enable-bpf-masquerade") == "true"
    for group in on_nic:
        member_addresses = [
            address for member in group.members for address in node_addresses.get(member.node, ())
        ]
        for address in map(ip_address, group.addresses):
            same_family = [other for other in member_addresses if other.version == address.version]
            # False sorts before True, so the smaller pair is the address that Cilium prefers.
            is_preferred = any(
                (address.is_private, int(address)) < (other.is_private, int(other))
                for other in same_family
            )
            is_only_public = not address.is_private and any(
                other.is_private for other in same_family
            )
            # With native routing, Cilium sends from the address that it prefers. BPF masquerading
            # only prefers public to private addresses.
            if (routes_natively and is_preferred) or (masquerades and is_only_public):
                problem = (
                    f"it can use {address} of {group.name} as the source address of a node, "
                    "so other connections fail when it moves"
                )
                yield _cilium_finding(
                    f"{problem}; use the virtual MAC, "
                    "or an address above those of the nodes in their subnet"
                )
                break  # One finding for a group is enough, because the remedy is the same.


def _selects_our_devices(settings: Mapping[str, str]) -> bool:
    """Whether Cilium attaches to virtual MACs. The first matching entry of ``devices`` decides."""
    entries = settings.get("devices", "").replace(",", " ").split()
    for entry in entries:
        if entry.endswith("+") and _SAMPLE_DEVICE.startswith(entry.strip("!+")):
            return not entry.startswith("!")
    return not entries or settings.get("force-device-detection") == "true"


def _uses_interface_mac(group: GroupSnapshot) -> bool:
    """Whether any member uses its NIC's MAC. With ``macAddress: Auto``, each member chooses."""
    return group.mac_address is MacAddress.INTERFACE or any(
        member.interface_mac for member in group.members
    )


def _cilium_finding(message: str, severity: Severity = Severity.WARNING) -> CheckResult:
    return CheckResult(severity, "Cilium", message)
