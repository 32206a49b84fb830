"""Builds the nftables rules that keep a new pod from leaving before it is known. It does no IO.

The kubelet publishes the address of a pod only after it has started the containers. So while a pod
with egress starts on this node, the new connections of every unknown source are dropped, if they
would leave the cluster. Their retries succeed once the address is known. Pods that already run are
known, and do not wait.

An unknown source may also be a virtual machine or a container of another runtime, which never
becomes known. And a pod may take hours to start. So only what arrives through the kinds of device
that CNI plugins use is held, and each sender only for ``HOLD_S``. Senders are identified by their
MAC, because a new pod may get the IP address of one that has just waited.
"""

from collections.abc import Iterator, Sequence

from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_detour.egress.guard_rules import Traffic, select

HOLD_S = 30
_REMEMBER_S = 24 * 3600
_MAX_SENDERS = 4096
_POD_DEVICES = b"veth", b"bridge", b"openvswitch", b"netkit"
_HELD = "held"
_WAS_HELD = "was-held"


def build(
    table: nft.Table, version: ip.Version, holds: Sequence[Traffic], known: frozenset[bytes]
) -> Iterator[bytes]:
    """Append the rules to the chain ``guarded``. ``known`` are the addresses of the node's pods."""
    for name in _HELD, _WAS_HELD:
        yield table.set(name, ip.MAC, flags=nft.TIMEOUT | nft.DYNAMIC, size=_MAX_SENDERS)
    if not holds:
        yield from map(table.flush_set, (_HELD, _WAS_HELD))
        return
    yield table.set("known", version.address)
    yield table.flush_set("known")
    yield from table.elements("known", list(map(nft.element, sorted(known))))
    yield from map(table.chain, ("unknown-pod", "hold"))
    is_unknown = ip.is_new() + version.source() + nft.lookup("known", inverted=True)
    for kind in _POD_DEVICES:
        # nft: ct state new ip saddr != @known meta iifkind "veth" goto unknown-pod
        yield table.rule("guarded", is_unknown, ip.arrives_on_kind(kind), nft.goto("unknown-pod"))
    for index in sorted({index for traffic in holds for index in traffic.devices}):
        # The node's own interface can be a bridge too.
        # nft: iif "DEVICE" accept
        yield table.rule("unknown-pod", ip.arrives_on(index), ip.ACCEPT)
    for number, traffic in enumerate(holds, 1):
        name = f"hold-{number}"
        yield from select(table, version, traffic, "unknown-pod", name, nft.goto("hold"))
        # nft: jump hold-1-devices
        yield table.rule("unknown-pod", ip.jump(f"{name}-devices"))

    sender = ip.source_mac()
    # nft: jump accept-inside
    yield table.rule("hold", ip.jump("accept-inside"))
    # nft: ether saddr @held drop
    yield table.rule("hold", sender, nft.lookup(_HELD), ip.DROP)
    # nft: ether saddr @was-held accept
    yield table.rule("hold", sender, nft.lookup(_WAS_HELD), ip.ACCEPT)
    for name, lasts_s in (_HELD, HOLD_S), (_WAS_HELD, _REMEMBER_S):
        # nft: update @held { ether saddr timeout 30s }
        yield table.rule("hold", sender, ip.add_to_set(name, lasts_s))
    # nft: drop
    yield table.rule("hold", ip.DROP)
