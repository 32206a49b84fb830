"""What the list of clients costs in memory and processor time. ``silent_clients`` runs these measurements."""

import contextlib
import itertools
import socket
import statistics
import struct
import sys
import time
from collections import defaultdict
from pathlib import Path

from bench import crowd_program
from carp_common.kernel.socket_buffers import enlarge_buffers
from carp_protocol.packets.messages import Kind
from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import VIP4, Sidecar, group, start_cluster
from lab.traffic.silent_clients import wait_copied, wait_rules

CROWD = 10_000
"""The connections of one process, to one port."""
INTERVAL_S = 0.2
PARTS = ("the kernel", "the master's sidecar", "the backup's sidecar")
MANY_GROUPS = 255
HANDSHAKES_S = 5
"""For how long adverts are timed after a backup was told to fetch the lists."""
_SO_TIMESTAMP = 29
_VHID_AT = 20 + 1
_KIND_AT = 20 + 37


def start_crowd(lab, stack, port):
    """Open CROWD idle connections to host a. They wait in the queue of a listener, which costs no thread."""
    server = lab["a"].namespace
    server.sysctl("net.core.somaxconn", 2 * CROWD)
    stack.enter_context(server.call(lambda: socket.create_server(("", port), backlog=2 * CROWD)))
    argv = [sys.executable, "-IS", crowd_program.__file__, VIP4, str(port), str(CROWD)]
    crowd = lab.client.namespace.start(argv, lab.directory / "crowd.log", pipe=True)
    stack.enter_context(crowd.stdout)
    assert crowd.stdout.readline(), (lab.directory / "crowd.log").read_text()
    return crowd


def _megabytes(*members):
    return [member.memory_kb() / 1024 for member in members]


def _largest_growth(before, after):
    return max(late - early for early, late in zip(before, after, strict=True))


def _listen_to_adverts(host):
    listener = host.namespace.socket(socket.AF_INET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, 112)
    listener.setsockopt(
        socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton("224.0.0.18") + socket.inet_aton(host.address())
    )
    listener.setsockopt(socket.SOL_SOCKET, _SO_TIMESTAMP, 1)
    enlarge_buffers(listener, receive=32 << 20)
    return listener


def _latest_advert_ms(listener):
    """How much longer than the interval the longest gap between two adverts of a group was."""
    times = defaultdict(list)
    with contextlib.suppress(BlockingIOError):
        while True:
            packet, ((_, _, stamp),), _, _ = listener.recvmsg(1500, 64)
            seconds, microseconds = struct.unpack("@ll", stamp)
            if packet[_KIND_AT] == Kind.ADVERT.value:
                times[packet[_VHID_AT]].append(seconds + microseconds / 1e6)
    gaps = [later - earlier for stamps in times.values() for earlier, later in itertools.pairwise(stamps)]
    return 1000 * (max(gaps) - INTERVAL_S)


def memory(count):
    """The memory of both members beside two that keep no list, and then with ``count`` connections."""
    with Lab.simple(4) as lab, contextlib.ExitStack() as stack:
        without_list = [
            Sidecar(lab, lab[name], [group(vhid=2, addresses=["10.77.0.101"], reset_after="Never")]).start()
            for name in "cd"
        ]
        members = start_cluster(lab, 2)
        wait_rules(members[0])
        wait_copied(members[1], 0)
        time.sleep(2)
        idle = _megabytes(*members)
        growth = _largest_growth(_megabytes(*without_list), idle)
        figures = {"memory without connections, more than with reset_after Never (MB)": growth}
        for member in without_list:
            member.stop()
        adverts = stack.enter_context(_listen_to_adverts(lab["c"]))
        for port in range(8000, 8000 + count // CROWD):
            start_crowd(lab, stack, port)
        wait_copied(members[1], count)
        members[1].stop()
        wait_copied(members[1].start(), count)
        figures[f"memory with {count} connections, more than without (MB)"] = _largest_growth(
            idle, _megabytes(*members)
        )
        figures["the latest advert while they open and a backup fetches them (ms late)"] = _latest_advert_ms(adverts)
        return figures


def _many_groups(**settings):
    return [group(f"g{vhid}", vhid, addresses=[f"10.88.{vhid}.1"], **settings) for vhid in range(1, MANY_GROUPS + 1)]


def _wait_all(member, predicate, what):
    wait_until(lambda: all(map(predicate, member.status()["groups"])), 60, what, every_s=0.5)


def _latest_advert_after_reload_ms(reset_after, list_state):
    """The backup gets the setting by a reload, because the challenges after a start would keep the master busy too."""
    with Lab.simple(3) as lab:
        master = Sidecar(lab, lab["a"], _many_groups(reset_after=reset_after)).start()
        _wait_all(master, lambda one: one["state"] == "MASTER", "a is master of all groups")
        backup = Sidecar(lab, lab["b"], _many_groups(reset_after="Never", advskew=50)).start()
        _wait_all(backup, lambda one: one["master"] and one["state"] == "BACKUP", "b follows in all groups")
        backup.configure(_many_groups(reset_after=reset_after, advskew=50))
        time.sleep(2)
        with _listen_to_adverts(lab["c"]) as adverts:
            time.sleep(2 * INTERVAL_S)
            backup.request("reload")
            time.sleep(HANDSHAKES_S)
            late_ms = _latest_advert_ms(adverts)
        states = {(one["state"], one["client_list"]["state"]) for one in backup.status()["groups"]}
        assert states == {("BACKUP", list_state)}, states
        return late_ms


def handshakes():
    """How late a master's adverts are while a backup opens the channels of all groups, and without the list."""
    row = f"the latest advert of {MANY_GROUPS} groups"
    return {
        f"{row} during their handshakes (ms late)": _latest_advert_after_reload_ms("3s", "Copied"),
        f"{row} without the list (ms late)": _latest_advert_after_reload_ms("Never", "Off"),
    }


def _processor_s(members):
    """Of this thread, and of each sidecar.

    The kernel charges the packets of a namespace to the thread that sends them.
    """
    times = [time.thread_time()]
    for member in members:
        threads = Path(f"/proc/{member.pid}/task").glob("*/schedstat")
        times.append(sum(int(path.read_text().split()[0]) for path in threads) / 1e9)
    return times


def _exchange(client, server):
    client.send(b"?")
    server.send(server.recv(1))
    client.recv(1)


def _request_us(listener, members, *, reconnects):
    """The time in all, and that of each of PARTS. Call this in the client's namespace."""

    def connect():
        client = socket.socket()
        client.connect((VIP4, 80))
        return client, listener.accept()[0]

    count = 1000 if reconnects else 10_000
    client, server = connect()
    began_s = _processor_s(members)
    for _ in range(count):
        _exchange(client, server)
        if reconnects:
            server.close()
            client.close()
            client, server = connect()
    time.sleep(0.03)  # for the last reports
    used_us = [1e6 * (late - early) / count for early, late in zip(began_s, _processor_s(members), strict=True)]
    server.close()
    client.close()
    return [sum(used_us), *used_us]


def _medians(rows):
    return [statistics.median(column) for column in zip(*rows, strict=True)]


def processor_time():
    """The time of client, server and both sidecars for a one-byte request, with and without the feature in turn."""
    with contextlib.ExitStack() as stack:
        setups = []
        for setting in ("3s", "Never"):
            lab = stack.enter_context(Lab.simple(2))
            members = start_cluster(lab, 2, reset_after=setting)
            setups.append((lab, stack.enter_context(lab["a"].namespace.call(socket.create_server, ("", 80))), members))
        wait_rules(setups[0][2][0])
        wait_copied(setups[0][2][1], 0)
        figures = {}
        for name, reconnects in (("an open", False), ("a new", True)):

            def measure(lab, listener, members, reconnects=reconnects):
                return lab.client.namespace.call(lambda: _request_us(listener, members, reconnects=reconnects))

            runs = [[measure(*setup) for setup in setups] for _ in range(5)]
            on, *parts_on = _medians(with_list for with_list, _ in runs)
            off, *parts_off = _medians(without for _, without in runs)
            figures[f"processor time of a request on {name} connection, without the list (µs)"] = off
            figures[f"processor time of a request on {name} connection, more with the list (%)"] = 100 * (on / off - 1)
            for part, part_on, part_off in zip(PARTS, parts_on, parts_off, strict=True):
                figures[f"of that on {name} connection, in {part} (%)"] = 100 * (part_on - part_off) / off
        return figures
