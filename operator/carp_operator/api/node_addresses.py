"""Reads which addresses CNI plugins and the kubelet have detected as a node's own.

Their autodetection can pick a virtual IP by mistake, which breaks traffic between pods as soon as
that address moves. The operator reports this in the status of the group.
"""

import contextlib
from collections.abc import Mapping, Sequence
from ipaddress import ip_interface
from typing import NamedTuple

CALICO_REMEDY = (
    "set IP_AUTODETECTION_METHOD and IP6_AUTODETECTION_METHOD of calico-node to "
    "kubernetes-internal-ip (with Calico's operator, nodeAddressAutodetectionV4 and V6 to "
    "`kubernetes: NodeInternalIP`)"
)
_KUBELET = "the kubelet"
_REMEDIES = {
    "Calico": CALICO_REMEDY,
    "Flannel": (
        "restart flanneld there with the node's own address in --iface and --public-ip or "
        "--public-ipv6"
    ),
    _KUBELET: "restart it with the node's own address in --node-ip",
}
_ANNOTATIONS = {
    "projectcalico.org/IPv4Address": "Calico",
    "projectcalico.org/IPv6Address": "Calico",
    "flannel.alpha.coreos.com/public-ip": "Flannel",
    "flannel.alpha.coreos.com/public-ipv6": "Flannel",
}


class DetectedAddress(NamedTuple):
    """An address that ``program`` has detected for a node, and to which pod traffic is sent."""

    program: str
    address: str

    def warning(self, node: str, *, is_own: bool = False) -> str:
        """Build the warning that this address is also a virtual IP of a group.

        ``is_own`` says that the node really has the address, so the program is not at fault.
        """
        if is_own:
            fault = (
                f"{node} has {self.address} as an address of its own, as from DHCP, so two hosts "
                "can answer for it"
            )
            return (
                f"{fault}; change the address of that node, and keep DHCP away from virtual "
                "addresses"
            )
        fault = f"{self.program} has taken the virtual address {self.address} as that of {node}"
        return f"{fault}, so connections between pods can fail; {_REMEDIES[self.program]}"


def read_detected(
    annotations: Mapping[str, str], internal_ips: Sequence[str]
) -> tuple[DetectedAddress, ...]:
    """Return the detected addresses in a Node's annotations and InternalIPs.

    Cilium and kube-router use the kubelet's address. Any text that is not an address is skipped.
    """
    texts = [
        (program, annotations[key]) for key, program in _ANNOTATIONS.items() if key in annotations
    ]
    for is_ipv6 in (False, True):
        of_family = [text for text in internal_ips if (":" in text) == is_ipv6]
        # A single InternalIP of a family is the kubelet's choice. Several come from a cloud
        # controller, which lists all addresses of the host.
        if len(of_family) == 1:
            texts.append((_KUBELET, of_family[0]))
    detected = []
    for program, text in texts:
        with contextlib.suppress(ValueError):
            detected.append(DetectedAddress(program, str(ip_interface(text).ip)))
    return tuple(detected)
