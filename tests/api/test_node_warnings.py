"""With real agents and sidecars, a new group is quiet, and a closed port is reported."""

import contextlib

import pytest

from lab.fakes.manifests import carp_group
from lab.hosts.sidecar import VIP4
from lab.kube.cluster import Cluster
from lab.kube.groups import CARP_NODE, GROUP

pytestmark = [pytest.mark.acceptance, pytest.mark.needs("netns", "nft", "kubernetes"), pytest.mark.timeout(600)]
pytestmark.append(pytest.mark.timing)


def client_list(node):
    return node["status"]["groups"][0]["clientList"]


def is_ready(group):
    return group["status"]["readyCount"] == 3 and "master" in group["status"]


def test_a_new_group_is_quiet_and_a_closed_port_reaches_the_status(control_plane, lab):
    with contextlib.closing(Cluster(control_plane, lab)) as cluster:
        api = cluster.api
        api.create(carp_group("web", VIP4))
        for name in cluster.members:
            node = api.wait(CARP_NODE, name, lambda node: client_list(node) == {"state": "Working"}, "has the list")
            assert "loggedWarnings" not in node["status"]
        status = api.wait(GROUP, "web", is_ready, "has a master and two backups")["status"]
        master, backup = status["master"]["node"], status["successor"]

        rules = "table inet owner { chain input { type filter hook input priority 0; tcp dport 9112 drop; }; }"
        cluster[master].host.namespace.run("nft", rules)
        api.wait(CARP_NODE, backup, lambda node: "9112" in client_list(node)["reason"], "names the port", timeout_s=30)
