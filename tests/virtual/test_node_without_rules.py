"""A node that has rebooted stays behind the other members until its detour has written its rules again."""

import asyncio
import errno
import json
from ipaddress import ip_address

import pytest

from carp_common.documents.egress_file import EGRESS_FILE, EGRESS_TABLE
from carp_common.kernel import nft_decoding as decode
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.table_names import RING_TABLE
from lab.hosts.sidecar import VIP4, VIP6, group
from unit.fake_netfilter import FakeNetfilter
from virtual.observe import demotions


@pytest.fixture(autouse=True)
def _netfilter_in_memory(monkeypatch):
    monkeypatch.setattr(Netfilter, "dump", lambda _, request: firewall().dump(request))
    monkeypatch.setattr(Netfilter, "commit", lambda _, messages: firewall().commit(messages))
    monkeypatch.setattr(Netfilter, "generation", lambda _: firewall().generation())


def firewall(host=None):
    kernel = host.kernel if host else asyncio.get_running_loop().kernel
    return vars(kernel).setdefault("firewall", FakeNetfilter())


def write_rules(host, address=VIP4, table=RING_TABLE, lease=(b"on",)):
    family = nft.IPV6 if ":" in address else nft.IPV4
    packed = [ip_address(address).packed]
    firewall(host).add_table(family, table, lease=lease, services=packed, addresses=packed)


def start_nodes(world, *addresses, **fields):
    """Start a master and a backup whose detours have their rules."""
    for host in world.add_hosts(2):
        host.is_pod = True
        host.configure(group(advskew=host.number, addresses=list(addresses), **fields))
        for address in addresses:
            write_rules(host, address)
    return world.start_in_order(*world.hosts)


def demotion(host):
    return host.group()["demotion"]["total"]


def test_a_backup_is_demoted_after_a_reboot_until_each_family_has_rules(world):
    _, b = start_nodes(world, VIP4, VIP6)
    b.boot()
    world.run(0.1)
    assert demotions(b) == {"detour": 1}
    write_rules(b, "10.77.0.101")  # The Services may have changed in the meantime.
    write_rules(b, VIP6, lease=())
    world.run(3)
    assert demotion(b) == 1
    write_rules(b, VIP6)
    world.run(0.6)
    assert demotion(b) == 0


def test_a_new_sidecar_beside_working_rules_is_not_demoted(world):
    _, b = start_nodes(world, VIP4)
    b.stop()
    b.start()
    world.run(0.1)
    assert demotion(b) == 0


def test_a_node_without_rules_does_not_preempt_but_takes_over_and_is_not_demoted_as_master(world):
    a, b = start_nodes(world, VIP4, preemption={"enabled": True})
    a.cut_power()
    world.run(4)
    a.boot()
    world.run(3)
    assert world.masters() == "b"
    b.cut_power()
    world.run(2)
    assert (world.masters(), demotion(a)) == ("a", 0)


def start_backup(world):
    """Start a node that never becomes master, so that minutes cost the test little."""
    (a,) = world.add_hosts(1)
    a.is_pod = True
    world.client().ask = lambda: None
    return a.configure(group(priority=0, advertisement_interval="10s"))


def test_a_detour_that_was_switched_off_is_awaited_for_ten_minutes_and_only_once(world):
    a = start_backup(world)
    write_rules(a)
    a.start()
    world.run(2)
    a.boot()
    world.run(1)
    a.freeze(590)
    world.run(595)
    assert demotion(a) == 1
    world.run(6)
    assert demotion(a) == 0
    a.boot()
    world.run(1)
    assert demotion(a) == 0


def test_an_error_of_nftables_does_not_end_the_wait(world):
    _, b = start_nodes(world, VIP4)
    b.boot()
    world.run(0.1)
    firewall(b).read_error = OSError(errno.ENOBUFS, "no room")
    write_rules(b)
    world.run(2)
    assert demotion(b) == 1
    firewall(b).read_error = None
    world.run(0.6)
    assert demotion(b) == 0


@pytest.mark.parametrize("content", ["", "5", '["no address"]', "[" * 10_000])
def test_a_damaged_record_demotes_no_group(world, content):
    a = start_backup(world)
    (a.directory / "state").mkdir(mode=0o700)
    (a.directory / "state/detour.json").write_text(content)
    a.start()
    world.run(1)
    assert demotion(a) == 0


def use_egress(host, *addresses):
    (host.directory / EGRESS_FILE).write_text(json.dumps({"addresses": addresses}))


def silence(host):
    """The table that drops the resets for replies to the pods of other nodes, if there is one."""
    return next((table for (_, name), table in firewall(host).tables.items() if "silence" in name), None)


def silenced(host):
    sets = silence(host).sets if silence(host) else {}
    return {str(ip_address(key)) for name in ("addresses4", "addresses6") for key in sets.get(name, ())}


def test_a_node_drops_its_resets_at_each_address_until_that_has_rules_for_egress(world):
    a = start_backup(world)
    use_egress(a, VIP4, VIP6)
    a.start()
    world.run(0.1)
    assert (silenced(a), demotion(a)) == ({VIP4, VIP6}, 1)
    write_rules(a, VIP4, EGRESS_TABLE)
    write_rules(a, VIP6, EGRESS_TABLE, lease=())
    world.run(0.6)
    assert (silenced(a), demotion(a)) == ({VIP6}, 0)
    a.stop()
    assert silence(a) is None


def test_only_bare_resets_and_port_unreachable_from_the_ports_of_blocks_are_dropped(world):
    a = start_backup(world)
    use_egress(a, VIP4)
    a.start()
    world.run(0.1)
    (rules,) = silence(a).chains.values()
    assert [describe(rule) for rule in rules] == [
        "genuine, pass",
        "meta == 02, addresses4, meta == 06, @13 != 00, @13 == 00, @0 >= 0400, drop",
        "meta == 02, addresses4, meta == 01, @0 == 03, @1 == 03, @30 >= 0400, drop",
        "meta == 0a, addresses6, meta == 06, @13 != 00, @13 == 00, @0 >= 0400, drop",
        "meta == 0a, addresses6, meta == 3a, @0 == 01, @1 == 04, @50 >= 0400, drop",
    ]


def describe(rule):
    """Return the comparisons of a rule. ``@N`` is an offset in a header."""
    parts = []
    loaded = ""
    for name, fields in decode.expressions(rule):
        if name in ("meta", "payload"):
            loaded = "meta" if name == "meta" else f"@{int.from_bytes(fields[nft.PAYLOAD_OFFSET])}"
        elif name == "cmp":
            operator = ("==", "!=", "<", "<=", ">", ">=")[int.from_bytes(fields[nft.CMP_OP])]
            parts.append(f"{loaded} {operator} {decode.value(fields, nft.CMP_DATA).hex()}")
        elif name == "lookup":
            parts.append(decode.text(fields[nft.LOOKUP_SET]))
    return ", ".join([*parts, "drop" if rule.endswith(nft.verdict(nft.DROP)) else "pass"])


def test_the_detour_gets_one_poll_for_a_new_address_and_the_master_is_not_demoted(world):
    a, b = start_nodes(world, VIP4, advertisement_interval="1s")
    for host in (a, b):
        use_egress(host, VIP4)
    assert 5 <= world.until(lambda: silenced(a) and silenced(b), 11) <= 10
    world.run(0.1)
    assert (demotion(a), demotion(b)) == (0, 1)
    (b.directory / EGRESS_FILE).unlink()
    world.run(0.6)
    assert (silenced(b), demotion(b)) == (set(), 0)
