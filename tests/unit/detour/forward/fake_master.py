"""The master of a spread address in a cluster of three nodes, with the real ``Spreader``."""

from ipaddress import ip_address

from carp_common.documents.detour_view import SLOTS, Endpoint, Frontend, Host, Spread, View, packed
from carp_common.documents.schema import write
from carp_common.kernel import nft_encoding as nft
from carp_detour.avoid.translation_rules import encode_key
from carp_detour.forward.spreader import Spreader
from unit.detour.fake_node import Node, alive

TCP, UDP, SCTP = 6, 17, 132
VIP, VIP6 = "10.0.0.100", "fd00::100"
NODES = {name: (f"10.0.0.{number}", f"fd00::{number}") for number, name in enumerate("abc", 1)}
NAMES = {packed(address): name for name, addresses in NODES.items() for address in addresses}
HEALTHY = alive(b=NODES["b"], c=NODES["c"])


def frontend(hosts="abc", protocol=TCP, address=VIP, **fields):
    """Return port 80 with a pod on each of the hosts."""
    network = "fd44::" if ":" in address else "10.244.0."
    pods = tuple(Endpoint(packed(f"{network}{number}"), 8080, host) for number, host in enumerate(hosts, 1))
    return Frontend("default/web", packed(address), protocol, 80, pods)._replace(**fields)


class Master(Node):
    def __init__(self, monkeypatch):
        super().__init__(monkeypatch, *NODES["a"], VIP, VIP6)
        self.part = Spreader(self.kernel)

    def show(self, *frontends, snapshot=HEALTHY, members="abc", **fields):
        addresses = tuple(dict.fromkeys(str(ip_address(one.address)) for one in frontends if one.external))
        hosts = tuple(Host(*node) for node in NODES.items())
        view = View("a", hosts, frontends, addresses, spread=(Spread(addresses, tuple(members)),))
        self.part.update(view._replace(**fields), snapshot)

    def chain(self, one):
        table = self.netfilter.table("slots", nft.IPV4 if len(one.address) == 4 else nft.IPV6)
        return table, table and table.sets["frontends"].get(encode_key(one.key))

    def owners(self, one):
        """The node that gets each slot of a frontend."""
        table, chain = self.chain(one)
        targets = table.sets[chain] if chain else {}
        nodes = (targets.get(slot.to_bytes(4, "little"), packed(NODES["a"][0])) for slot in range(SLOTS))
        return [NAMES[bytes.fromhex(node[3:]) if isinstance(node, str) else node] for node in nodes]

    @property
    def report(self):
        (report,) = write(self.part.status())["spread"]
        return report

    @property
    def own_pods(self):
        """The pods to which this node sends the clients of its own slots."""
        table = self.netfilter.table("own-pods", nft.INET)
        maps = [elements for name, elements in table.sets.items() if name.startswith("pod4")] if table else []
        return {str(ip_address(pod[:4])) for elements in maps for pod in elements.values()}
