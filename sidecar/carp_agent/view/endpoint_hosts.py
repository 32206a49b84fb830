"""Finds the node of an endpoint whose EndpointSlice does not name one. It does no IO.

Only Kubernetes' own controller always writes ``nodeName``. Another endpoint is on a node if it has
the address of that node, as the API servers do, or an address in the node's ``podCIDRs``.

Some network plugins, such as Calico, ignore the ``podCIDRs``. A wrong node would get working
connections reset, so the ranges count only if a sample of the pods with a known node confirms them.
"""

from collections.abc import Iterable, Mapping
from ipaddress import ip_address, ip_network
from itertools import islice
from typing import NamedTuple, Self

from carp_agent.view.services import Slice, pod_nodes
from carp_common.documents.detour_view import Frontend, Host, Subnet

_SAMPLED_PODS = 20


class EndpointHosts(NamedTuple):
    """The names of the nodes, by their addresses and by the networks of their pods."""

    by_address: Mapping[bytes, str] = {}
    by_network: tuple[tuple[Subnet, str], ...] = ()

    @classmethod
    def of(cls, hosts: Iterable[Host]) -> Self:
        """Index the InternalIPs of these nodes."""
        # If a new node has the address of a dead one, the ready node sorts last and wins.
        by_readiness = sorted(hosts, key=lambda host: host.ready)
        return cls(
            {ip_address(text).packed: host.name for host in by_readiness for text in host.addresses}
        )

    def with_pod_networks(
        self, pod_cidrs: Iterable[tuple[str, str]], slices: Iterable[Slice]
    ) -> Self:
        """Add these pairs of a node and a network, if the pods of ``slices`` are in them."""
        networks = ((ip_network(text), name) for name, text in sorted(pod_cidrs))
        extended = self._replace(
            by_network=tuple(
                (Subnet(network.network_address.packed, network.prefixlen), name)
                for network, name in networks
            )
        )
        pods = (pod for one in slices if one.selected_on for pod in pod_nodes(one))
        in_pod_network = (pod for pod in pods if pod[0] not in self.by_address)
        sample = list(islice(in_pod_network, _SAMPLED_PODS))
        is_confirmed = sample and all(extended.node_of(address) == node for address, node in sample)
        return extended if is_confirmed else self

    def complete(self, frontend: Frontend) -> Frontend:
        """Fill in the node of each endpoint that has none, if it is known."""
        endpoints = (
            pod if pod.host else pod._replace(host=self.node_of(pod.address))
            for pod in frontend.endpoints
        )
        return frontend._replace(endpoints=tuple(endpoints))

    def node_of(self, address: bytes) -> str:
        """Return the node of a packed address, or "" if it is unknown."""
        in_network = (name for network, name in self.by_network if network.has(address))
        return self.by_address.get(address) or next(in_network, "")
