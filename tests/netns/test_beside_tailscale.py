"""The marks of our replies beside the policy rules of Tailscale."""

import pytest

from lab.hosts.sidecar import STEADY, Sidecar, group
from lab.hosts.vlan import NETWORK, NODE_PORT, POD_PORT, build_with_index, connect

pytestmark = pytest.mark.needs("netns", "nft")

ADDRESSES = ["198.51.100.10", "2001:db8:1::10"]
TAILSCALE = (
    "priority 5210 fwmark 0x80000/0xff0000 lookup main",
    "priority 5230 fwmark 0x80000/0xff0000 lookup default",
    "priority 5250 fwmark 0x80000/0xff0000 unreachable",
    "priority 5270 lookup 52",
)


@pytest.mark.slow
def test_clients_behind_the_router_reach_a_group_on_the_eighth_interface(lab):
    build_with_index(lab, 8)
    node = lab["a"]
    for version in ("-4", "-6"):
        for rule in TAILSCALE:
            node.namespace.run("ip", version, "rule", "add", *rule.split())
    member = Sidecar(lab, node, [group(interface="eth1", addresses=ADDRESSES, network=NETWORK, **STEADY)]).start()
    member.wait_state("MASTER", 30)
    for address in ADDRESSES:
        connect(lab["far"], address, POD_PORT, lab["poda"])
        connect(lab["far"], address, NODE_PORT, node)
