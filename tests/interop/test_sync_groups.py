"""How soon the addresses of a sync group answer again, compared with keepalived's vrrp_sync_group.

Two hosts have an address in each of two networks.
"""

import statistics
import time
from collections.abc import Callable
from typing import Any

import pytest

from lab.hosts.network import Lab
from lab.hosts.peers import Keepalived
from lab.hosts.sidecar import Sidecar, group
from lab.traffic.sweep import Sweep

pytestmark = [pytest.mark.needs("netns", "keepalived"), pytest.mark.timeout(180), pytest.mark.acceptance]

ROUNDS = 3
INTERFACES = {"eth0": "10.77.0.100", "eth1": "10.78.0.100"}
START_S = 30.0
_INSTANCE = """
vrrp_instance {interface} {{
  interface {interface}
  virtual_router_id {number}
  priority {priority}
  advert_int 1
  virtual_ipaddress {{ {address}/24 }}
}}
"""


def kubecarp(lab: Lab, name: str, priority: int) -> Sidecar:
    common: dict[str, Any] = {"advertisement_interval": "1s", "sync_group": "pair", "priority": priority}
    places = [{"interface": interface, "addresses": [address]} for interface, address in INTERFACES.items()]
    return Sidecar(lab, lab[name], [group(f"g{vhid}", vhid, **common) | place for vhid, place in enumerate(places, 1)])


def keepalived(lab: Lab, name: str, priority: int) -> Keepalived:
    member = Keepalived(lab[name], lab.directory, *INTERFACES.values())
    numbered = enumerate(INTERFACES.items(), 1)
    instances = [
        _INSTANCE.format(interface=one, number=vhid, priority=priority, address=address)
        for vhid, (one, address) in numbered
    ]
    member.configure("".join([f"vrrp_sync_group pair {{ group {{ {' '.join(INTERFACES)} }} }}\n", *instances]))
    return member


def outage_s(make: Callable[[Lab, str, int], Sidecar | Keepalived]) -> float:
    """From the death of the master's host until both addresses answer from the other one."""
    with Lab.simple(2) as lab:
        second = lab.segment("second")
        for number, host in enumerate((lab["a"], lab["b"], lab.client), 1):
            lab.plug_in(host, second, "eth1", f"10.78.0.{number}/24")
        make(lab, "a", 200).start()
        with Sweep(lab.client, [*INTERFACES.values()], "eth0") as sweep:
            sweep.wait_answered_by(lab["a"].ttl, START_S)
            make(lab, "b", 100).start()
            time.sleep(3)  # it has to follow the master, and to know it
            lab.kill(lab["a"])
            died_s = time.monotonic()
            sweep.wait_answered_by(lab["b"].ttl, START_S)
            return max(sweep.first_answer(lab["b"].ttl).values()) - died_s


def test_both_networks_are_back_sooner_than_with_keepalived(goal) -> None:
    ours, theirs = [], []
    for _ in range(ROUNDS):
        ours.append(outage_s(kubecarp))
        theirs.append(outage_s(keepalived))
    assert statistics.median(ours) < statistics.median(theirs), (ours, theirs)
    goal(
        "outage, beside half that of keepalived",
        statistics.median(ours) * 1000,
        limit_ms=statistics.median(theirs) * 1000 / 2,
    )
