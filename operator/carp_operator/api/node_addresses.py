"""The addresses that CNI plugins and the kubelet have detected as those of a node. None of them may be a virtual one."""

__all__ = ["CALICO_REMEDY", "DetectedAddress", "read_detected"]

import contextlib
from collections.abc import Mapping, Sequence
from ipaddress import ip_interface
from typing import NamedTuple

CALICO_REMEDY = (
    "set IP_AUTODETECTION_METHOD and IP6_AUTODETECTION_METHOD of calico-node to kubernetes-internal-ip "
    "(with Calico's operator, nodeAddressAutodetectionV4 and V6 to `kubernetes: NodeInternalIP`)"
)
_KUBELET = "the kubelet"
_REMEDIES = {
    "Calico": CALICO_REMEDY,
    "Flannel": "restart flanneld there with the node's own address in --iface and --public-ip or --public-ipv6",
    _KUBELET: "restart it with the node's own address in --node-ip",
}
_ANNOTATIONS = {
    "projectcalico.org/IPv4Address": "Calico",
    "projectcalico.org/IPv6Address": "Calico",
    "flannel.alpha.coreos.com/public-ip": "Flannel",
    "flannel.alpha.coreos.com/public-ipv6": "Flannel",
}


class DetectedAddress(NamedTuple):
    """Other nodes send the packets for the pods of a node to this address."""

    program: str
    address: str

    def complaint(self, node: str, *, is_own: bool = False) -> str:
        """The sentence for the case that a group has this address. ``is_own``: the node really has it, so the program is right."""
        if is_own:
            fault = f"{node} has {self.address} as an address of its own, as from DHCP, so two hosts can answer for it"
            return f"{fault}; change the address of that node, and keep DHCP away from virtual addresses"
        fault = f"{self.program} has taken the virtual address {self.address} as that of {node}"
        return f"{fault}, so connections between pods can fail; {_REMEDIES[self.program]}"


def read_detected(
    annotations: Mapping[str, str], internal_ips: Sequence[str]
) -> tuple[DetectedAddress, ...]:
    """What a Node shows. Cilium and kube-router use the kubelet's address. A text that is no address is left out."""
    texts = [
        (program, annotations[key]) for key, program in _ANNOTATIONS.items() if key in annotations
    ]
    for is_ipv6 in (False, True):
        of_family = [text for text in internal_ips if (":" in text) == is_ipv6]
        if (
            len(of_family) == 1
        ):  # Several are from a cloud controller, which lists all addresses of the host.
            texts.append((_KUBELET, of_family[0]))
    found = []
    for program, text in texts:
        with contextlib.suppress(ValueError):
            found.append(DetectedAddress(program, str(ip_interface(text).ip)))
    return tuple(found)
