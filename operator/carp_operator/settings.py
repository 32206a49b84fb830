"""The settings of the operator, from its command line."""

from dataclasses import dataclass

LEADER_MODULE = "carp_operator.term"
"""The module that imports everything that only the leader needs."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """The options of ``carp-operator run``."""

    namespace: str
    first_vhid: int = 1
    last_vhid: int = 255
    metrics_address: str = ""
    leader_election: bool = True
    services: bool = True
    """Give addresses to Services of type LoadBalancer."""
    classless: bool = True
    """Also give addresses to Services without a loadBalancerClass."""
    extra_classes: tuple[str, ...] = ()
    """Further values of loadBalancerClass to serve."""
    values_config_map: str = ""
    """The ConfigMap with the pools and groups of the Helm values, if there are any."""
    node_labels: bool = False
    """Label each Node with the virtual IPs that it holds."""
    mark_pods: bool = False
    """Set the pods of a host to not ready when the host stops answering pings."""
