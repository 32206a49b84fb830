"""Services come and go, share and exchange addresses, and are restored. Pools change, and the operator dies at any
write.

No address is doubled, lost or changed.

``--hypothesis-profile=fuzz`` looks for hours where the default looks for seconds.
"""

from collections import Counter
from ipaddress import ip_address
from itertools import islice
from typing import Any

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import (
    RuleBasedStateMachine,
    initialize,
    invariant,
    precondition,
    rule,
    run_state_machine_as_test,
)

from carp_operator.controller.cache import Kind
from lab.fakes.service_world import ServiceWorld

NAMES = st.sampled_from("stuvwxyz")
SHARERS = st.sampled_from("pqr")
"""They have a text for sharing and ports of their own."""
LAST = st.integers(199, 206)
"""Last address of the pool, which begins with 10.77.0.200."""


class Services(RuleBasedStateMachine):
    """Users, agents, and operators that die; ``teardown`` lets them come to rest and looks at what is left."""

    @initialize()
    def begin(self) -> None:
        self.cluster = ServiceWorld()
        self.has: dict[str, list[str]] = {}
        """The addresses of every Service that has some, by its name."""
        self.is_restored = False
        self.pool(206)
        for name in "st":
            self.apply(name, local=False)
        for name in "pq":
            self.apply_sharer(name, local=False, text="dns")
        self.cluster.rest()

    # ---- users ------------------------------------------------------------------------------------------------

    @rule(last=LAST)
    def pool(self, last: int) -> None:
        """It grows, shrinks or disappears."""
        if last >= 200:
            self.cluster.pool("lan", f"10.77.0.200-10.77.0.{last}")
        elif "lan" in self.cluster.objects[Kind.POOL]:
            self.cluster.delete(Kind.POOL, "lan")

    @rule(name=NAMES, local=st.booleans())
    def apply(self, name: str, local: bool) -> None:
        """A new Service, or another policy for one that there is."""
        policy: dict[str, Any] = (
            {"externalTrafficPolicy": "Local", "healthCheckNodePort": 30000 + ord(name)} if local else {}
        )
        self.cluster.service(name, **policy)

    @rule(name=SHARERS, local=st.booleans(), text=st.sampled_from(["dns", "new"]))
    def apply_sharer(self, name: str, local: bool, text: str) -> None:
        """One of several is edited. It may move only if it gets the text of a Service at another address."""
        services = self.cluster.objects[Kind.SERVICE]
        texts = {key: body["metadata"]["annotations"].get("kubecarp.io/share") for key, body in services.items()}
        policy: dict[str, Any] = (
            {"externalTrafficPolicy": "Local", "healthCheckNodePort": 30000 + ord(name)} if local else {}
        )
        self.cluster.service(name, annotations={"kubecarp.io/share": text}, ports=[{"port": ord(name)}], **policy)
        others = [self.cluster.addresses(key) for key in services if key != name and texts.get(key) == text]
        may_join = texts.get(name, text) != text and any(theirs != self.cluster.addresses(name) for theirs in others)
        if texts.get(name, text) != text:
            self.cluster.rest()
        if may_join:
            self.has.pop(name, None)

    @rule(data=st.data(), writes=st.integers(0, 6))
    def exchange(self, data: st.DataObject, writes: int) -> None:
        """Two or three Services ask for each other's addresses, and the operator dies in the middle."""
        cluster = self.cluster
        pools = cluster.cache.world.pools.values()
        cluster.deliver()
        names = [
            name
            for name in sorted(self.has)
            if name not in "pqr" and any(ip_address(self.has[name][0]) in pool for pool in pools)
        ]
        circle = data.draw(st.permutations(names))[:3]
        wanted = {name: self.has[circle[place - 1]] for place, name in enumerate(circle)}
        specs = {name: cluster.objects[Kind.SERVICE][name]["spec"] for name in circle}
        for name, (address,) in wanted.items():
            cluster.service(name, loadBalancerIP=address, **specs[name])
        self.operator_dies(writes)
        cluster.rest()
        self.has |= wanted
        for name in circle:
            cluster.service(name, **specs[name])

    @precondition(lambda self: not self.is_restored)
    @rule(data=st.data())
    def restore(self, data: st.DataObject) -> None:
        """Into a new cluster without statuses, in any order, while its operator works. Once, because it takes long."""
        self.is_restored = True
        self.cluster.rest()
        self.no_service_gets_another_address()
        backup = data.draw(st.permutations(self.cluster.backup(Kind.POOL, Kind.GROUP, Kind.SERVICE)))
        self.cluster.deliver()
        pools = self.cluster.cache.world.pools.values()
        is_outside = not all(any(ip_address(address) in pool for pool in pools) for address in self.assigned)
        is_in_conflict = any(self.cluster.said(name)[0] == "SharingConflict" for name in self.has)
        if (
            is_outside or is_in_conflict
        ):  # A Service could not ask for such an address, so only its group can return it.
            backup.sort(key=lambda item: item[0] is Kind.POOL)
        now, self.cluster = self.cluster.now, ServiceWorld()
        self.cluster.now = now + 86_400
        for kind, body in backup:
            self.cluster.restore(kind, body)
            self.cluster.work()
        self.cluster.rest()
        self.cluster.now += 7200
        self.cluster.rest()

    @rule(name=NAMES | SHARERS)
    def delete(self, name: str) -> None:
        if name in self.cluster.objects[Kind.SERVICE]:
            self.cluster.delete(Kind.SERVICE, name)
            self.has.pop(name, None)

    @rule(name=NAMES | SHARERS)
    def reassign(self, name: str) -> None:
        if name in self.has:
            self.cluster.reassign(name)
            del self.has[name]

    # ---- the operator -----------------------------------------------------------------------------------------

    @rule()
    def operator_restarts(self) -> None:
        self.cluster.begin()

    @rule(writes=st.integers(0, 4))
    def operator_dies(self, writes: int) -> None:
        """After that many writes."""
        for write in islice(self.cluster.service_writes(), writes):
            write()
        self.cluster.begin()

    @rule()
    def operator_works(self) -> None:
        self.cluster.work()

    # ---- what is promised -------------------------------------------------------------------------------------

    @property
    def grouped(self) -> Counter[str]:
        return Counter(
            address for group in self.cluster.objects[Kind.GROUP].values() for address in group["spec"]["addresses"]
        )

    @property
    def assigned(self) -> Counter[str]:
        """The addresses in the statuses of all Services."""
        services = self.cluster.objects[Kind.SERVICE].values()
        return Counter(
            entry["ip"]
            for one in services
            for entry in one.get("status", {}).get("loadBalancer", {}).get("ingress", ())
        )

    @property
    def endpoint_ports(self) -> dict[str, int]:
        """Where kube-proxy says whether a pod is there, by address; 0 with policy Cluster."""
        ports: dict[str, int] = {}
        for name, body in sorted(self.cluster.objects[Kind.SERVICE].items()):
            for address in self.cluster.addresses(name):
                ports[address] = ports.get(address) or body["spec"].get("healthCheckNodePort", 0)
        return ports

    @invariant()
    def no_service_gets_another_address(self) -> None:
        """Unless a user wanted that."""
        now = {name: self.cluster.addresses(name) for name in self.cluster.objects[Kind.SERVICE]}
        assert all(now[name] == addresses for name, addresses in self.has.items())
        self.has = {
            name: addresses for name, addresses in now.items() if addresses and self.cluster.said(name)[0] != "Reassign"
        }

    @invariant()
    def no_address_is_doubled_or_lost(self) -> None:
        alone = [
            address
            for name in self.cluster.objects[Kind.SERVICE]
            if name not in "pqr"
            for address in self.cluster.addresses(name)
        ]
        assert all(self.assigned[address] == 1 for address in alone), "two Services have an address"
        assert not self.assigned.keys() - self.grouped.keys(), "the address of a Service is in no group"

    def teardown(self) -> None:
        if not hasattr(self, "cluster"):
            return
        self.cluster.rest()
        assert self.grouped == Counter(self.assigned.keys()), (
            "every address is in one group, and only those that a Service has"
        )
        for group in self.cluster.objects[Kind.GROUP].values():
            ports = {self.endpoint_ports[address] for address in group["spec"]["addresses"]}
            checks = [check["httpGet"]["port"] for check in group["spec"].get("healthChecks", ())]
            assert ports == ({*checks} or {0}), "the master is a node with a pod exactly where the Service wants it"
        free = {f"10.77.0.{number}" for number in range(200, 207)} - self.assigned.keys()
        waiting = [name for name in self.cluster.objects[Kind.SERVICE] if not self.cluster.addresses(name)]
        pools = self.cluster.objects[Kind.POOL].values()
        last = next((int(pool["spec"]["addresses"][0].rpartition(".")[2]) for pool in pools), 199)
        assert not (waiting and any(int(address.rpartition(".")[2]) <= last for address in free)), (
            f"{waiting} wait, and {free} are free"
        )


@pytest.mark.slow
@pytest.mark.parametrize("percent", [8, pytest.param(50, marks=pytest.mark.acceptance)])
@pytest.mark.timeout(3600)
def test_no_address_is_doubled_lost_or_changed(percent: int) -> None:
    examples = settings().max_examples * percent // 100
    run_state_machine_as_test(Services, settings=settings(max_examples=examples, stateful_step_count=30))
