"""The label that names the node of an address. ``chart/test_node_labels.py`` has a real API server."""

from carp_operator.api.names import address_label
from carp_operator.api.node import read_node
from carp_operator.groups.node_labels import label_changes
from lab.fakes.world import Cluster

LABEL = address_label("10.77.0.100")


def test_the_former_master_loses_the_label_before_the_new_one_gets_it():
    cluster = Cluster()
    cluster.apply_group("web", "10.77.0.100")
    cluster.settle()
    groups = cluster.cache.world.groups.values()
    master = cluster.status("web")["master"]["node"]

    def changes(labelled):
        nodes = [
            read_node({"metadata": {"name": name, "labels": {LABEL: "true"} if name == labelled else {}}})
            for name in (master, "old")
        ]
        return label_changes(groups, nodes)

    assert changes(labelled="old") == [("old", {LABEL: None}), (master, {LABEL: "true"})]
    assert changes(labelled=master) == []
