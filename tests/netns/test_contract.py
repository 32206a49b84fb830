"""The kernel behaviour that the sidecar relies on is the same in Linux and in the fake kernel of tests/virtual."""

import asyncio
import errno
import socket
from functools import partial
from ipaddress import ip_address

import pytest

from carp_protocol.election.failure_detector import ProbeAnswer
from carp_sidecar.fencing import fence
from carp_sidecar.kernel.requests import Sysctl, encode_address_add, encode_address_del, encode_device_sysctls
from carp_sidecar.packets.probe import Prober, Responder
from carp_sidecar.packets.sockets import PacketSockets
from lab.hosts import hands as lab_hands
from lab.hosts.hands import STATE_DIR, group, inside, until
from lab.hosts.sidecar import VIP4, VIP6
from virtual.clock import Loop
from virtual.world import World

OWN, OTHER = "10.77.0.1", "10.77.0.2"
VIRTUAL_MAC = "00:00:5e:00:01:01"
LONG_MS, SHORT_MS = 600_000, 50


class Linux:
    """Host a runs the test, and host b asks."""

    def __init__(self, network):
        self._lab = network
        self.other_mac = network["b"].port().mac

    def run(self, work):
        inside(self._lab["a"], work)

    def on_other(self, function):
        return self._lab["b"].namespace.call(function)

    def unplug(self):
        self._lab.unplug(self._lab["a"])

    def set_down(self, name):
        self._lab["a"].namespace.ip(f"link set {name} down")

    def remove(self, name):
        self._lab["a"].namespace.ip(f"link del {name}")

    def replies(self, address, mac, before=lambda: None):
        """Whether a client that knows the MAC gets an answer. A reset from a closed port is one."""
        client = self._lab.client.namespace
        client.ip(f"neigh replace {address} lladdr {mac} dev eth0")
        with client.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_STREAM) as knock:
            knock.settimeout(0.3)
            before()
            return knock.connect_ex((address, 9)) == errno.ECONNREFUSED


class Memory:
    """The same in tests/virtual."""

    def __init__(self, world):
        self._world = world
        self._host, self._other = world.add_hosts(2)
        self.other_mac = self._other.port().mac
        self._loop = Loop(world.clock, self._host.kernel, world.errors)
        world.loops.append((self._loop, self._host))
        self.unplug = self._host.unplug
        self.set_down = partial(self._host.kernel.set_link, up=False)
        self.remove = self._host.kernel.remove_link

    def run(self, work):
        async def with_hands():
            async with lab_hands.Hands() as hands:
                await work(hands)

        task = self._loop.create_task(with_hands())
        self._world.until(task.done, 100)
        task.result()

    def on_other(self, function):
        self._loop.kernel = self._other.kernel
        try:
            return function()
        finally:
            self._loop.kernel = self._host.kernel

    def replies(self, address, mac, before=lambda: None):
        before()
        return self._host.kernel.answers_packet(self._host.port(), bytes.fromhex(mac.replace(":", "")), address)


@pytest.fixture(params=["memory", pytest.param("Linux", marks=pytest.mark.needs("netns", "ip"))])
def rig(request, tmp_path):
    if request.param == "Linux":
        yield Linux(request.getfixturevalue("lab"))
    else:
        with World(tmp_path) as world:
            yield Memory(world)


class Asker:
    """The product's prober on the other host."""

    def __init__(self, rig):
        self.heard = []
        self.answers = []
        self._rig = rig
        self._sockets = rig.on_other(partial(PacketSockets, "eth0", 2, rig.other_mac))
        self._sockets.start(asyncio.get_running_loop(), self.heard.append, print, print)
        self._sockets.watch([VIP4, VIP6])
        self._prober = Prober(
            asyncio.get_running_loop(), self._sockets, 9112, lambda answer, _: self.answers.append(answer)
        )

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._prober.close()
        self._sockets.close()

    async def macs(self, address):
        """Those that answer for the address.

        The host answers in order, so its answer for its own address comes after them.
        """
        self.heard.clear()
        self._prober.ask_address(address)
        self._prober.ask_address(OWN)
        await until(lambda: any(frame.address == OWN for frame in self.heard))
        return {frame.mac for frame in self.heard if frame.address == address}

    async def wait_for_macs(self, address, expected, before=lambda: None):
        async with asyncio.timeout(lab_hands.TIMEOUT_S):
            before()
            while await self.macs(address) != expected:
                await asyncio.sleep(0.01)
                before()

    async def wait_for_answer(self, expected):
        def ask():
            self._rig.on_other(partial(self._prober.ask_host, OWN, OTHER))
            return expected in self.answers

        await until(ask)


def take(hands, plan):
    """Send the requests of a takeover, with a lifetime that no busy machine outlasts.

    Each address is added once, as in `Lease.begin`. Linux reports a new IPv6 address after a delay. If a second request
    came first, that report could look like one of a renewal, and the socket filter would drop it.
    """
    set_up = plan.take[: -len(plan.keep)]
    return hands.do(*set_up, *plan.keep)


def test_a_macvlan_gets_and_loses_its_addresses(rig):
    async def work(hands):
        links = hands.netlink.snapshot
        plan = await hands.plan(group(1, VIP4, VIP6))
        device = links.get(plan.device)
        assert (device.name, device.kind, device.parent, device.mac, device.up) == (
            "carp1-2",
            "macvlan",
            2,
            VIRTUAL_MAC,
            False,
        )
        assert device.alias == f"kubecarp:{STATE_DIR}:0,0:group-1"
        assert not any(await take(hands, plan))
        await until(lambda: hands.held(plan) == {VIP4, VIP6} and links.get(plan.device).running)
        assert {(own.ours, own.usable, own.is_single) for own in links.addresses(plan.device)} == {(True, False, True)}
        assert not any(await hands.do(*plan.drop, *plan.drop)), "an address that is gone counts as removed"
        await until(lambda: not hands.held(plan))
        assert (await hands.remove(plan), await hands.remove(plan)) == (0, errno.ENODEV)
        assert links.get(plan.device) is None
        assert await hands.do(
            *(encode(plan.device, ip_address(VIP4)) for encode in (encode_address_add, encode_address_del))
        ) == [
            errno.ENODEV,
            0,
        ]

    rig.run(work)


def test_an_address_expires(rig):
    async def work(hands):
        await hands.do(encode_address_add(2, ip_address(VIP4), 1))
        await until(
            lambda: (
                [change.kind.value for change in hands.changes if change.address]
                == ["address-added", "address-removed"]
            )
        )

    rig.run(work)


def test_a_macvlan_follows_the_interface_below_it(rig):
    async def work(hands):
        links = hands.netlink.snapshot
        plan = await hands.plan(group(1, VIP4, VIP6))
        await take(hands, plan)
        await until(lambda: hands.held(plan) == {VIP4, VIP6} and links.get(plan.device).running)
        rig.unplug()
        await until(lambda: not (hands.parent.running or links.get(plan.device).running))
        assert (hands.parent.up, links.get(plan.device).up, hands.held(plan)) == (True, True, {VIP4, VIP6})
        rig.set_down("carp1-2")
        await until(lambda: [own.address for own in links.addresses(plan.device)] == [VIP4])
        rig.remove("eth0")
        await until(lambda: [link.name for link in links] == ["lo"])

    rig.run(work)


def test_the_interface_answers_for_the_addresses_of_its_macvlan_unless_it_has_arp_ignore(rig):
    async def work(hands):
        await take(hands, await hands.plan(group(1, VIP4, VIP6)))
        with Asker(rig) as asker:
            await asker.wait_for_macs(VIP4, {VIRTUAL_MAC, hands.parent.mac})
            await asker.wait_for_macs(VIP6, {VIRTUAL_MAC})
            await hands.do(encode_device_sysctls(2, {Sysctl.ARP_IGNORE: 1}))
            await until(lambda: hands.parent.arp_ignore == 1)
            await asker.wait_for_macs(VIP4, {VIRTUAL_MAC})

    rig.run(work)


def test_a_probe_finds_out_whether_a_sidecar_runs(rig):
    async def work(_hands):
        with Asker(rig) as asker:
            await asker.wait_for_answer(ProbeAnswer.PORT_UNREACHABLE)
            responder = Responder(asyncio.get_running_loop(), 9112)
            await asker.wait_for_answer(ProbeAnswer.PROCESS_ANSWERED)
            responder.close()

    rig.run(work)


@pytest.mark.parametrize("address", [VIP4, VIP6])
def test_the_fence_lets_a_host_answer_only_during_its_lease(rig, address):
    async def guard(guarded, fenced):
        guarded.guard("web", fenced)
        await until(lambda: not guarded.problem and fenced.lease_ms in guarded._lease_lengths)

    async def work(hands):
        plan = await hands.plan(group(1, address, virtual_mac=False))
        await take(hands, plan)
        mac = hands.parent.mac
        guarded = fence.Fence(asyncio.get_running_loop(), STATE_DIR, lambda: None)
        guarded.start()
        with Asker(rig) as asker:
            await guard(guarded, plan.fenced._replace(lease_ms=LONG_MS))
            guarded.renew("web")
            await asker.wait_for_macs(address, {mac})
            await until(lambda: rig.replies(address, mac))

            await asker.wait_for_macs(address, set(), before=partial(guarded.hand_over, "web"))
            await until(lambda: rig.replies(address, mac, before=partial(guarded.hand_over, "web")))
            guarded.renew("web")
            await asker.wait_for_macs(address, {mac})

            await guard(guarded, plan.fenced._replace(lease_ms=SHORT_MS))  # New tables give a master a lease that ends.
            await asker.wait_for_macs(address, set())
            assert not rig.replies(address, mac)
            guarded.release("web")
            await asker.wait_for_macs(address, {mac})
        await guarded.close()

    rig.run(work)
