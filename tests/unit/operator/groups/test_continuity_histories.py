"""Random histories of wrong edits, deletions and node failures never take an address offline needlessly.

No desired address may lose its last working member while another node could serve it. A seed always gives the same
history. ``KUBECARP_HISTORIES=500`` tries more of them.
"""

import os
import random
from itertools import islice

import pytest

from carp_operator.api.names import EXCLUDE_LABEL
from carp_operator.controller.cache import Kind
from carp_operator.groups.plan import continuity
from lab.fakes.service_world import ServiceWorld

ZONES = {"a": "east", "b": "east", "c": "east", "d": "west"}
SERVICES = "stuv"
OWN_ADDRESS = "10.77.0.100"
SETTINGS = [
    {},
    {"interface": {"name": "eth0"}},
    {"interface": {"name": "etho"}},
    {"interface": {"pattern": "(eth"}},
    *({"nodeSelector": {"matchLabels": {"zone": zone}}} for zone in ("east", "west", "wets")),
]
HISTORIES = int(os.environ.get("KUBECARP_HISTORIES", "10"))
SEEDS = [
    0,
    *(pytest.param(seed, marks=pytest.mark.slow) for seed in (1, 2)),
    *(pytest.param(seed, marks=pytest.mark.acceptance) for seed in range(3, HISTORIES)),
]


class History:
    """Four nodes, few VHIDs, Services, and the group of a user."""

    def __init__(self, seed):
        self.dice = random.Random(seed)
        self.cluster = ServiceWorld(nodes=ZONES, last_vhid=self.dice.randint(3, 5))
        for node, zone in ZONES.items():
            self.cluster.add_node(node, labels={"zone": zone})
        self.cluster.apply_group("own", OWN_ADDRESS)
        self.cluster.pool("lan", "10.77.0.200-10.77.0.205")
        for name in SERVICES:
            self.cluster.service(name)
        self.cluster.rest()

    def edit_pool(self):
        name = self.dice.choice(["lan", "dmz"])
        addresses = self.dice.choice(
            ["10.77.0.200-10.77.0.205", "10.77.0.200-10.77.0.202", "10.77.0.203-10.77.0.209", "10.99.0.0/28"]
        )
        self.cluster.pool(name, addresses, group=(settings := self.dice.choice(SETTINGS)))
        return name, addresses, settings

    def edit_service(self):
        name = self.dice.choice(SERVICES)
        policy = self.dice.choice([{}, {"externalTrafficPolicy": "Local", "healthCheckNodePort": 30000 + ord(name)}])
        wish = self.dice.choice([{}, {}, {"kubecarp.io/pool": "dmz"}, {"kubecarp.io/addresses": "10.77.0.204"}])
        self.cluster.service(name, annotations=wish, **policy)
        return name, policy, wish

    def edit_group(self):
        taken = self.cluster.addresses("s") if "s" in self.cluster.objects[Kind.SERVICE] else []
        more = self.dice.choice([[], [], ["10.77.0.1"], taken])
        self.cluster.apply_group("own", OWN_ADDRESS, *more, **(settings := self.dice.choice(SETTINGS)))
        return more, settings

    def delete(self):
        kind = self.dice.choice([Kind.POOL, Kind.GROUP, Kind.GROUP, Kind.SERVICE, Kind.CARP_NODE])
        names = [name for name in sorted(self.cluster.objects[kind]) if name != "own" and self.dice.random() < 0.5]
        for name in names:
            self.cluster.delete(kind, name)
        return kind, names

    def change_node(self):
        node, state = (
            self.dice.choice(list(ZONES)),
            self.dice.choice(["dead", "dead", "no sidecar", "cordoned", "excluded", "well", "well"]),
        )
        agent = self.cluster.agents[node]
        agent.up, agent.reporting = state not in ("dead", "no sidecar"), state != "dead"
        labels = {"zone": ZONES[node]} | ({EXCLUDE_LABEL: ""} if state == "excluded" else {})
        self.cluster.add_node(node, labels=labels, ready=state != "dead", cordoned=state == "cordoned")
        agent.report()
        return node, state

    def operator_dies(self):
        for write in islice(self.cluster.service_writes(), writes := self.dice.randint(0, 2)):
            write()
        self.cluster.begin()
        self.cluster.work()
        return writes

    def wanted(self):
        """The address of each Service that has one, and of the user's group."""
        shown = {
            name: address for name in self.cluster.objects[Kind.SERVICE] for address in self.cluster.addresses(name)
        }
        return shown | {"own": OWN_ADDRESS}

    def served(self):
        return {name for name, address in self.wanted().items() if self.cluster.serving(address)}

    def in_wrong_pool(self):
        """The Services that ask for a pool, and have no address because they may not keep that of another one."""
        return {
            name
            for name, body in self.cluster.objects[Kind.SERVICE].items()
            if "kubecarp.io/pool" in body["metadata"]["annotations"]
            and not self.cluster.addresses(name)
            and self.cluster.said(name)[0] in ("NoPool", "NoNetwork", "PoolExhausted", "GroupRefused")
        }

    def could_serve(self, address):
        """The working nodes that the selector of the address's group allows. All nodes are on one network."""
        cluster = self.cluster
        group = next(name for name in cluster.groups() if address in cluster.status(name).get("addresses", ()))
        zone = cluster.objects[Kind.GROUP][group]["spec"].get("nodeSelector", {}).get("matchLabels", {}).get("zone")
        return [node for node in ZONES if cluster.agents[node].up and zone in (None, ZONES[node])]

    def step(self):
        """Run only one or a few rounds of the operator, so that the next event often hits a moving address."""
        happen = self.dice.choice(
            [self.edit_pool, self.edit_service, self.change_node] * 2
            + [self.edit_group, self.delete, self.operator_dies]
        )
        before = self.served()
        self.cluster.now += 10
        print(happen.__name__, happen())
        if happen == self.change_node:
            before = self.served()
        before &= {"own", *self.cluster.objects[Kind.SERVICE]}
        for _ in range(self.dice.randint(1, 3)):
            self.cluster.work()
            print("   ", self.cluster.groups())
            assert before - self.in_wrong_pool() <= self.served(), (
                "the operator took an address from its last working member"
            )
            before = self.served()
        for name, address in self.wanted().items():
            assert name in before or not self.could_serve(address), f"{address} has no working member"


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_no_desired_address_loses_its_last_working_member(seed, monkeypatch):
    monkeypatch.setattr(continuity, "_SERVICE_GROUP_MEMBERS", 2)  # So four nodes are more than a group takes.
    history = History(seed)
    for _ in range(30):
        history.step()
    history.cluster.rest()
