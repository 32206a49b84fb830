"""Removes what an uninstallation leaves."""

from lab.clusters.real_cluster import READY_S
from lab.hosts.namespace import wait_until

CRDS = [f"{plural}.kubecarp.io" for plural in ("carpgroups", "carppools", "carpnodes")]


def delete_crds(cluster):
    """The API server needs a moment to notice that the policy that keeps them is gone."""

    def are_gone():
        cluster.plane.run("kubectl", "delete", "crd", "--ignore-not-found", *CRDS, timeout_s=READY_S, check=False)
        return not cluster.plane.run("kubectl", "get", "crd", "--ignore-not-found", *CRDS)

    wait_until(are_gone, READY_S, "the CRDs are gone", 0.5)
