"""Netlink and address plans on a real kernel: devices, addresses, leases, settings and their notifications."""

import asyncio
import errno
import resource
import select
import socket
import struct
import sys
import time
import traceback
from collections.abc import Iterator, Sequence
from functools import partial

import pytest

from carp_sidecar.kernel import leftovers, macvlan, netlink, own_addresses, requests
from carp_sidecar.kernel.arp_sysctls import ArpSysctls
from carp_sidecar.kernel.links import ChangeKind
from carp_sidecar.kernel.netlink import _Channel
from lab.hosts.hands import STATE_DIR, TIMEOUT_S, Hands, group, inside, until
from lab.hosts.namespace import wait_until
from lab.hosts.network import Host, Lab

NO_DEVICE = 9999

pytestmark = pytest.mark.needs("netns", "ip")


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with Lab.simple(1) as network:
        host = network["a"].namespace
        # The kernel adds this address up to a second after the carrier, and no test expects its report.
        wait_until(lambda: "fe80:" in host.run("ip", "addr", "show", "eth0"), 15, "eth0 has a link-local address")
        yield network


def sysctl(host: Host, device: str, name: str) -> str:
    return host.namespace.run("cat", f"/proc/sys/net/ipv4/conf/{device}/{name}").strip()


@pytest.mark.acceptance
def test_255_groups_are_taken_in_one_send(lab: Lab, goal) -> None:
    async def work(hands: Hands) -> None:
        plans = [await hands.plan(group(vhid)) for vhid in range(1, 256)]
        began = time.perf_counter()
        answers = await asyncio.gather(*(hands.do(*plan.take) for plan in plans))
        took_ms = (time.perf_counter() - began) * 1000
        assert {error for answer in answers for error in answer} == {0}
        goal("255 groups taken", took_ms, limit_ms=500)
        await until(lambda: all(hands.held(plan) for plan in plans))
        await hands.do(*(request for plan in plans for request in plan.drop))
        await until(lambda: not any(hands.held(plan) for plan in plans))

    with Lab.simple(1) as own:  # 255 devices are left to the end of the namespace
        inside(own["a"], work)


def is_asleep(kernel: netlink.Netlink) -> bool:
    """Whether the thread waits for work, and nothing is about to wake it."""
    if select.select([kernel._work, kernel._monitor], [], [], 0)[0]:
        return False
    frame = sys._current_frames()[kernel._thread.ident]
    return traceback.extract_stack(frame)[-1].line == "events.poll()"


def test_the_netlink_requests_of_one_loop_iteration_share_one_send(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    sends: list[int] = []
    exchange = _Channel.exchange

    def watched(channel: _Channel, batch: Sequence[bytes]) -> list[int]:
        sends.append(len(batch))
        return exchange(channel, batch)

    async def work(hands: Hands) -> None:
        plans = [await hands.plan(group(vhid, f"10.77.1.{vhid}", virtual_mac=False)) for vhid in range(1, 101)]
        monkeypatch.setattr(_Channel, "exchange", watched)
        await until(lambda: is_asleep(hands.netlink))  # If the thread is awake, it takes the first one alone.
        for plan in plans:
            hands.netlink.submit(plan.take)
            time.sleep(0.0001)  # noqa: ASYNC251 - as sending does, it lets the other thread run
        await until(lambda: all(hands.held(plan) for plan in plans))
        assert sends == [100]
        await hands.do(*(request for plan in plans for request in plan.drop))

    inside(lab["a"], work)


def test_a_netlink_error_in_a_batch_is_reported_for_its_own_request(lab: Lab) -> None:
    """Only the last request of a send is acknowledged; of the others the kernel reports what it refuses."""

    async def work(hands: Hands) -> None:
        plan = await hands.plan(group(1, "10.77.1.1", "fd77::1:1", virtual_mac=False))
        good, bad = plan.take, requests.encode_link_up(NO_DEVICE)
        answers = await asyncio.gather(hands.do(good[0], bad, good[1], bad), hands.do(bad, *good), hands.do(*good))
        assert list(answers) == [[0, errno.ENODEV, 0, errno.ENODEV], [errno.ENODEV, 0, 0], [0, 0]]
        await hands.do(*plan.drop)

    inside(lab["a"], work)


def test_a_netlink_socket_that_cannot_be_opened_again_is_opened_later(lab: Lab) -> None:
    up = [requests.encode_link_up(1)]

    def work() -> list[list[int]]:
        channel = _Channel()
        assert channel._socket
        channel._socket.close()  # stands for any failure of the socket
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (3, hard))
        try:
            answers = [channel.exchange(up), channel.exchange(up)]
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
        answers.append(channel.exchange(up))
        channel.close()
        return answers

    assert lab["a"].namespace.call(work) == [[errno.EBADF], [errno.EMFILE], [0]]


@pytest.mark.slow
def test_a_lease_that_nobody_renews_ends_by_itself(lab: Lab, goal) -> None:
    async def work(hands: Hands) -> None:
        config = group(1, "10.77.1.1", "fd77::1:1")
        plan = await hands.plan(config)
        assert await hands.do(*plan.take) == [0, 0, 0]
        await until(lambda: hands.held(plan) == {"10.77.1.1", "fd77::1:1"})
        seen = len(hands.changes)
        renewed = time.monotonic()
        assert await hands.do(*plan.renew) == [0, 0]
        await until(lambda: not hands.held(plan))
        lasted_ms = (time.monotonic() - renewed) * 1000
        assert lasted_ms > 1400
        goal("from the renewal to the end", lasted_ms, limit_ms=3200)
        kinds = [change.kind for change in hands.changes[seen:]]
        assert kinds == [ChangeKind.ADDRESS_REMOVED] * 2, "renewals must not be reported"
        await hands.remove(plan)

    inside(lab["a"], work)


def test_addresses_are_marked_and_never_chosen_as_a_source(lab: Lab) -> None:
    async def work(hands: Hands) -> None:
        plan = await hands.plan(group(1, "10.77.1.1", "fd77::1:1", virtual_mac=False))
        await hands.do(*plan.take)
        await until(lambda: len(hands.held(plan)) == 2)
        assert plan.device is not None
        for address, prefix in (("10.77.1.1", 32), ("fd77::1:1", 128)):
            item = hands.netlink.snapshot.address(plan.device, address, prefix)
            assert item is not None
            assert (item.ours, item.usable) == (True, False)
        assert own_addresses.advert_source(hands.netlink.snapshot, plan.device, 4) == "10.77.0.1"
        link_local = own_addresses.advert_source(hands.netlink.snapshot, plan.device, 6)
        assert str(link_local).startswith("fe80::")
        assert await hands.do(*plan.drop) == [0, 0]
        assert await hands.do(*plan.drop) == [0, 0], "removing what is gone is no failure"

    inside(lab["a"], work)


def test_device_settings_are_made_and_put_back(lab: Lab) -> None:
    host = lab["a"]

    async def work(hands: Hands) -> None:
        settings = ArpSysctls(hands.netlink.snapshot)
        plan = await hands.plan(group())
        assert [sysctl(host, plan.device_name, name) for name in ("arp_ignore", "arp_announce", "rp_filter")] == [
            "1",
            "2",
            "2",
        ]
        assert await hands.do(*settings.acquire(hands.parent, "one")) == [0]
        assert settings.acquire(hands.parent, "two") == ()
        assert [sysctl(host, "eth0", name) for name in ("arp_ignore", "arp_announce")] == ["1", "2"]
        assert await hands.remove(plan) == 0
        assert hands.netlink.snapshot.named(plan.device_name) is None
        settings.yield_back("one")
        assert settings.put_back() == ()
        settings.yield_back("two")
        assert await hands.do(*settings.put_back()) == [0]
        assert [sysctl(host, "eth0", name) for name in ("arp_ignore", "arp_announce")] == ["0", "0"]

    inside(host, work)


def test_what_a_dead_predecessor_left_is_adopted_or_removed(lab: Lab) -> None:
    async def work(hands: Hands) -> None:
        plans = [await hands.plan(group(vhid)) for vhid in (1, 2)]
        for plan in plans:
            await hands.do(*plan.take)
        await until(lambda: all(hands.held(plan) for plan in plans))
        found = leftovers.find_leftovers(hands.netlink.snapshot, STATE_DIR, [(group(1), hands.parent)])
        assert leftovers.find_leftovers(hands.netlink.snapshot, "/somewhere/else", []).unused == ()
        assert not any(await hands.do(*found.addresses))
        assert not any([await hands.run(partial(macvlan.remove, index)) for index in found.unused])
        assert not any([await hands.run(partial(macvlan.set_down, index)) for index in found.up])
        left = [(link.name, link.up) for link in hands.netlink.snapshot if link.kind == "macvlan"]
        assert left == [(plans[0].device_name, False)]
        assert not hands.held(plans[0])
        await hands.remove(plans[0])

    inside(lab["a"], work)


def test_a_device_that_is_needed_again_is_not_set_down(lab: Lab) -> None:
    async def work(hands: Hands) -> None:
        plan = await hands.plan(group())
        assert plan.macvlan
        await hands.do(*plan.take)
        assert await hands.run(partial(macvlan.set_down, plan.macvlan, unless=lambda: True)) == 0
        assert hands.held(plan)
        assert await hands.run(partial(macvlan.set_down, plan.macvlan)) == 0
        assert not hands.held(plan), "the table shows the effect when the answer comes"
        assert await hands.do(*plan.take, expires=time.monotonic() - 0.1) == [errno.ETIME] * 2
        assert not hands.held(plan)
        assert await hands.remove(plan) == 0
        assert await hands.remove(plan) == errno.ENODEV

    inside(lab["a"], work)


def test_a_device_that_was_never_marked_is_marked_and_that_of_another_program_is_left_alone(lab: Lab) -> None:
    """A sidecar may be killed between the two steps."""
    host = lab["a"].namespace

    async def work(hands: Hands) -> None:
        config = group()
        name, parent = macvlan.device_name(1, hands.parent.index), hands.parent
        create = f"link add link eth0 name {name} address {config.virtual_mac_address} type macvlan mode bridge"
        host.ip(create)
        plan = await hands.plan(config)
        assert plan.device_name == name
        await hands.remove(plan)
        host.ip(create, f"link set {name} alias mine")
        assert (
            await hands.run(lambda routes: macvlan.make(routes, parent, name, plan.mac, "kubecarp:/:0,0:web"))
            == errno.EEXIST
        )
        host.ip(f"link del {name}")

    inside(lab["a"], work)


def test_the_snapshot_follows_carrier_addresses_and_lost_notifications(lab: Lab) -> None:
    host = lab["a"]

    async def work(hands: Hands) -> None:
        lab.unplug(host)
        assert (await hands.change(ChangeKind.LINK_DOWN)).index == hands.parent.index
        assert (hands.parent.up, hands.parent.running) == (True, False)
        lab.heal(host)
        await hands.change(ChangeKind.LINK_UP)
        monitor = hands.netlink._monitor
        assert monitor is not None
        monitor.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1)  # the smallest the kernel knows
        host.namespace.ip(*(f"addr add 10.78.0.{number}/32 dev eth0" for number in range(1, 60)))
        index = hands.parent.index
        await until(lambda: hands.netlink.snapshot.address(index, "10.78.0.59", 32))
        assert sum(item.address.startswith("10.78.") for item in hands.netlink.snapshot.addresses(index)) == 59
        host.namespace.ip(*(f"addr del 10.78.0.{number}/32 dev eth0" for number in range(1, 60)))
        await until(
            lambda: not any(item.address.startswith("10.78.") for item in hands.netlink.snapshot.addresses(index))
        )

    inside(host, work)


def test_netlink_notifications_from_other_programs_are_ignored(lab: Lab) -> None:
    async def work(hands: Hands) -> None:
        monitor = hands.netlink._monitor
        assert monitor is not None
        forged = struct.pack("=IHHII", 32, 17, 0, 0, 0) + struct.pack("=BxHiII", 0, 0, hands.parent.index, 0, 0)
        with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as liar:
            liar.bind((0, 0))
            liar.sendto(forged, (monitor.getsockname()[0], 0))
        lab["a"].namespace.ip("addr add 10.79.0.1/32 dev eth0")
        await hands.change(ChangeKind.ADDRESS_ADDED)
        lab["a"].namespace.ip("addr del 10.79.0.1/32 dev eth0")
        assert hands.netlink.snapshot.named("eth0")
        assert ChangeKind.LINK_GONE not in [change.kind for change in hands.changes]

    inside(lab["a"], work)


def test_a_kernel_that_does_not_list_its_links_in_time_is_asked_again(
    lab: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Another program may keep the kernel busy for seconds."""
    silent = 0
    ask = netlink._dump

    def slow(request: object, kind: int) -> netlink._Dump:
        nonlocal silent
        if silent:
            silent -= 1
            raise TimeoutError("timed out")
        return ask(request, kind)

    async def work(_: Hands) -> None:
        nonlocal silent
        silent = 7
        monkeypatch.setattr(netlink, "_dump", slow)
        another = netlink.Netlink(asyncio.get_running_loop())
        await another.start()
        assert silent == 0
        assert another.snapshot.named("eth0") is not None
        another.close()

    inside(lab["a"], work)


def test_a_thread_that_ends_first_does_not_disturb_the_stop(lab: Lab) -> None:
    async def work(hands: Hands) -> None:
        stopped = hands.netlink
        stopped._stopping = True  # the thread is awake for another reason, and sees this before ``close`` wakes it
        stopped._wake_now()
        stopped._thread.join(TIMEOUT_S)
        assert not stopped._thread.is_alive()
        stopped.close()  # the thread has not waited for this to wake it

    inside(lab["a"], work)
