"""Reads from a cluster the objects that an import needs. It sends nothing but GET requests."""

from carp_common.documents.json_types import Json
from carp_operator.api.errors import OperatorError
from carp_operator.cli.access.cluster import Cluster
from carp_operator.cli.importer.kube_vip import CONFIG_MAPS
from carp_operator.cli.importer.report import Report
from carp_operator.cli.static.manifests import Document
from carp_operator.kube import paths

_METALLB = ("metallb.io/v1beta2", "metallb.io/v1beta1")
_CILIUM = ("cilium.io/v2", "cilium.io/v2alpha1")
_CUSTOM_KINDS = {
    "IPAddressPool": _METALLB[1:],
    "L2Advertisement": _METALLB[1:],
    "BGPAdvertisement": _METALLB[1:],
    "BGPPeer": _METALLB,
    "AddressPool": _METALLB[1:],
    "CiliumLoadBalancerIPPool": _CILIUM,
    "CiliumL2AnnouncementPolicy": _CILIUM,
    "CiliumBGPClusterConfig": _CILIUM,
    "CiliumBGPPeeringPolicy": _CILIUM[1:],
}
"""The API versions of each kind, the newest first."""
_OLD_METALLB_CONFIG_MAPS = ("config", "metallb")
_NEEDED = {"Service": paths.services(), "Namespace": paths.namespaces()}
_HELPFUL = {
    "DaemonSet": paths.daemon_sets(),
    "Deployment": paths.deployments(),
    "Pod": paths.pods("kube-system"),
    "Node": paths.nodes(),
    "CarpNode": paths.carp_nodes(),
    "CarpPool": paths.carp_pools(),
    "CarpGroup": paths.carp_groups(),
}
_SOURCE = "cluster"


def read_cluster(cluster: Cluster, report: Report) -> list[Document]:
    """Return the objects. Raises OperatorError if the user may not list Services or namespaces."""

    def listed(kind: str, path: str, name: str = "") -> list[Json]:
        bodies = cluster.foreign_objects(path, name)
        if bodies is None:
            resource = path.rpartition("/")[2]
            remedy = f"ask for the right to list {resource}, or give files with -f"
            if kind in _NEEDED:
                raise OperatorError(f"you may not list the {kind}s; {remedy}")
            report.differs(f"{_SOURCE}: {kind}", f"may not be read, and is left out; {remedy}")
        # The items of a list of built-in objects have no kind.
        return [body | {"kind": kind} for body in bodies or ()]

    bodies = [body for kind, path in (_NEEDED | _HELPFUL).items() for body in listed(kind, path)]
    for name in (*CONFIG_MAPS, *_OLD_METALLB_CONFIG_MAPS):
        bodies += listed("ConfigMap", paths.config_maps(), name)
    for kind, versions in _CUSTOM_KINDS.items():
        plural = f"{kind.lower()}s".replace("policys", "policies")
        lists = (listed(kind, f"/apis/{version}/{plural}") for version in versions)
        bodies += next(filter(None, lists), [])
    return [Document(_SOURCE, body) for body in bodies]
