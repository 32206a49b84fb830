"""Recognizes platforms by their Node objects, and names the settings that they need. No IO.

Most of these settings are not in the Kubernetes API, so the results are only notes.
"""

import re
from collections.abc import Iterator, Sequence

from carp_common.objects import k8s
from carp_common.status.severity import Severity
from carp_operator.cli.checks.results import CheckResult
from carp_operator.cli.text import listed

_GUIDE = "docs/how-to/distributions.md"


def check_platform(nodes: Sequence[k8s.Node], *, has_pools: bool) -> Iterator[CheckResult]:
    """Yield a note for each setting."""
    if any(node.status.node_info.os_image.startswith("Talos") for node in nodes):
        yield _note(
            "Talos",
            "it can take a virtual IP for the address of its node; exclude all of them with `!` in "
            "nodeIP.validSubnets of KubeNodeConfig (before 1.14, of machine.kubelet) and in "
            "cluster.etcd.advertisedSubnets. If its "
            "ingress firewall blocks, add a NetworkRuleConfig for port 9112 and the ports of "
            f"your Services. See {_GUIDE}#talos",
        )
    if has_pools and (servers := [node.metadata.name for node in nodes if _runs_service_lb(node)]):
        yield _note(
            "k3s",
            "its ServiceLB removes the addresses of Services whenever their pods change; start "
            f"{listed(servers)} with --disable=servicelb. See {_GUIDE}#k3s",
        )
    if has_pools and (
        servers := [node.metadata.name for node in nodes if _enables_service_lb(node)]
    ):
        yield _note(
            "RKE2",
            "its ServiceLB removes the addresses of Services whenever their pods change; start "
            f"{listed(servers)} without enable-servicelb. See {_GUIDE}#rke2",
        )
    if len(nodes) == 1 and "microk8s.io/cluster" in nodes[0].metadata.labels:
        yield _note(
            "MicroK8s",
            "a single node restarts all containers when it gets an address; create the file "
            f"/var/snap/microk8s/current/var/lock/no-cert-reissue. See {_GUIDE}#microk8s",
        )
    if any(node.spec.provider_id.startswith("proxmox:") for node in nodes):
        yield _note(
            "Proxmox",
            "if the firewall of the datacenter is on, handovers, spread and egress need "
            "`nf_conntrack_allow_invalid: 1` in host.fw. See docs/how-to/networks.md#hypervisors",
        )


def _runs_service_lb(node: k8s.Node) -> bool:
    """Return whether this is a server of k3s whose arguments leave ServiceLB on.

    The annotation includes the settings of the configuration file.
    """
    arguments = node.metadata.annotations.get("k3s.io/node-args", "")
    is_server = re.match(r'\[\s*"server"', arguments)
    return bool(is_server) and not re.search(r'[",=]servicelb[",]', arguments)


def _enables_service_lb(node: k8s.Node) -> bool:
    """Return whether this is a server of RKE2 whose arguments switch ServiceLB on."""
    arguments = node.metadata.annotations.get("rke2.io/node-args", "")
    return bool(re.search(r'"--enable-servicelb(=true)?"(?!,\s*"false")', arguments))


def _note(platform: str, message: str) -> CheckResult:
    return CheckResult(Severity.INFO, platform, message)
