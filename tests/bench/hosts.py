"""Measures a reload, a failover and starting pods on hosts with many groups and many interfaces.

And a small host beside an earlier release. ``make bench-hosts``.
"""

import argparse
import contextlib
import os
import socket
import struct
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

from bench.contenders import WIDE, Cell
from bench.runs import Pair, run
from bench.successors import measure
from carp_common.kernel.socket_buffers import enlarge_buffers
from carp_sidecar.kernel.socket_options import attach, doctor_filter, drop_all
from lab.hosts.namespace import become_root, wait_until
from lab.hosts.network import Lab
from lab.hosts.peers import Keepalived
from lab.hosts.sidecar import BURST_S, ENVIRONMENT, SOURCES, VIP4, Sidecar, group
from lab.released import LAST_RELEASE, unpack

CASES = ("pods", "reload", "death", "interfaces", "beside")
ON_REQUEST = ("successors", "takeover")
PODS = 40
_SO_TIMESTAMP, _ETH_P_ALL = 29, 3
_IPV4, _ARP = b"\x08\x00", b"\x08\x06"

missed: list[str] = []


def show(what, value, unit="", limit=None):
    """Print a figure, and note it if it is above its limit."""
    outcome = ""
    if limit is not None:
        outcome = f"(at most {limit:g})"
        if value > limit:
            outcome += " MISSED"
            missed.append(what)
    print(f"{what:<66}{round(value, 2):>8g} {unit:<3}{outcome}", flush=True)


@contextlib.contextmanager
def recorded(host, interface=WIDE):
    """Adverts and ARP with the kernel's time.

    They are read afterwards, so that recording takes no processor from the sidecars.
    """
    frames = []
    with host.namespace.socket(socket.AF_PACKET, socket.SOCK_RAW) as wire:
        attach(wire, doctor_filter(0))
        enlarge_buffers(wire, receive=256 << 20)
        wire.setsockopt(socket.SOL_SOCKET, _SO_TIMESTAMP, 1)
        wire.bind((interface, _ETH_P_ALL))
        yield frames
        attach(wire, drop_all())
        ended = time.time()
        with contextlib.suppress(BlockingIOError):
            while True:
                frame, ((_, _, stamp),), _, _ = wire.recvmsg(64, 64, socket.MSG_DONTWAIT)
                seconds, microseconds = struct.unpack("@ll", stamp)
                if (
                    when := seconds + microseconds / 1e6
                ) < ended:  # The kernel may stamp the first frames only when they are read.
                    frames.append((when, frame))


def loop_s(sidecar):
    """Processor time of the thread of the event loop, with the kernel's part."""
    return int(Path(f"/proc/{sidecar.pid}/schedstat").read_text().split()[0]) / 1e9


def transitions(*sidecars):
    return sum(entry["transitions"] for sidecar in sidecars for entry in sidecar.status()["groups"])


def wait_serving(sidecar):
    def serves():
        groups = sidecar.status()["groups"]
        return groups and all(
            entry["state"] == "MASTER" and all(held["held"] for held in entry["addresses"]) for entry in groups
        )

    wait_until(serves, 60, f"{sidecar.host.name} serves all addresses", every_s=1)


class LargePair:
    """A master and a backup of many groups with many addresses."""

    def __init__(self, lab, options):
        self.lab, self.options = lab, options
        wide = lab.segment("wide")
        for number, host in enumerate((lab["a"], lab["b"], lab.client), 1):
            lab.plug_in(host, wide, WIDE, f"10.88.0.{number}/13")
        self.master = Sidecar(lab, lab["a"], self.groups(200)).start()
        wait_serving(self.master)
        self.backup = Sidecar(lab, lab["b"], self.groups(100)).start()
        wait_until(
            lambda: all(entry["master"] for entry in self.backup.status()["groups"]),
            60,
            "the backup follows",
            every_s=1,
        )
        time.sleep(BURST_S)
        show("start: groups that the backup took", self.backup.log().count('"to": "MASTER"'), limit=0)

    def groups(self, priority):
        options = self.options
        common = {
            "interface": WIDE,
            "advertisement_interval": f"{options.interval}ms",
            "virtual_mac": not options.interface_mac,
        }
        return [
            group(
                f"g{vhid}",
                vhid,
                addresses=[f"10.90.{place}.{vhid}" for place in range(options.addresses)],
                priority=priority,
                **common,
            )
            for vhid in range(1, options.groups + 1)
        ]

    def show_latest_advert(self, case, frames, sender, since=0.0):
        """By how much the longest pause between two packets of a group exceeded the interval."""
        source, last, pauses = socket.inet_aton(sender), {}, []
        for when, frame in frames:
            if frame[12:14] == _IPV4 and frame[26:30] == source and when > since:
                vhid = frame[35]
                pauses.append(when - last.get(vhid, when))
                last[vhid] = when
        show(
            f"{case}: delay of the latest advert",
            max(pauses) * 1000 - self.options.interval,
            "ms",
            self.options.interval / 4,
        )

    def pods(self):
        """What a CNI plugin does on the node. The time that the loop needs for adverts meanwhile is subtracted."""
        with recorded(self.lab.client) as frames:
            before_s, began = loop_s(self.master), time.monotonic()
            for pod in range(PODS):
                self.master.host.namespace.ip(
                    f"link add pod{pod} type veth peer name pod{pod} netns {self.lab.client.namespace.pid}",
                    f"link set pod{pod} up",
                    f"route add 10.244.0.{pod + 1} dev pod{pod}",
                )
                self.lab.client.namespace.ip(f"link set pod{pod} up")
            time.sleep(2)  # until the link-local addresses are usable
            between_s = loop_s(self.master)
            time.sleep(time.monotonic() - began)
            idle_s = loop_s(self.master) - between_s
        show("pods: time of the event loop for each", (between_s - before_s - idle_s) / PODS * 1000, "ms", 5)
        self.show_latest_advert("pods", frames, "10.88.0.1")

    def reload(self):
        before = transitions(self.master, self.backup)
        self.master.configure(self.groups(201))
        with recorded(self.lab.client) as frames:
            time.sleep(2 * self.options.interval / 1000)
            began = time.monotonic()
            self.master.request("reload")
            show("reload: duration", time.monotonic() - began, "s")
            time.sleep(3)
        show("reload: transitions", transitions(self.master, self.backup) - before, limit=0)
        self.show_latest_advert("reload", frames, "10.88.0.1")

    def death(self):
        """The time from the host's last advert to the first announcement of each address.

        The announcement follows the answer of the kernel.
        """
        before = transitions(self.backup)
        with recorded(self.lab.client) as frames:
            time.sleep(2 * self.options.interval / 1000)
            self.lab.kill(self.master.host)
            time.sleep(6)
            wait_serving(self.backup)
        died = max(
            when for when, frame in frames if frame[12:14] == _IPV4 and frame[26:30] == socket.inet_aton("10.88.0.1")
        )
        frames = [(when, frame) for when, frame in frames if when > died]
        announced = {
            frame[28:32]: when
            for when, frame in reversed(frames)
            if frame[12:14] == _ARP and frame[28:32] == frame[38:42]
        }
        show(
            "death: addresses that were not announced",
            self.options.groups * self.options.addresses - len(announced),
            limit=0,
        )
        show("death: until the last address is served", max(announced.values()) - died, "s", 2)
        show(
            "death: transitions beyond one for each group",
            transitions(self.backup) - before - self.options.groups,
            limit=0,
        )
        self.show_latest_advert("death", frames, "10.88.0.2", min(announced.values()))


def interfaces(options):
    """One group on each interface, as on a gateway with a VLAN for each customer."""
    subnets = {f"v{number}": f"10.{100 + number // 250}.{number % 250}" for number in range(options.interfaces)}
    with Lab.simple(1) as lab:
        steps = (
            "link add {0} type veth peer name p{0}",
            "link set p{0} up",
            "link set {0} up",
            "addr add {1}.2/24 dev {0}",
        )
        # All namespaces share one table of 1024 neighbors.
        lab["a"].namespace.sysctl("net.ipv6.conf.default.addr_gen_mode", 1)
        lab["a"].namespace.ip(*(step.format(name, subnet) for name, subnet in subnets.items() for step in steps))
        common = {"advertisement_interval": "1s", "virtual_mac": not options.interface_mac}
        groups = [group(name, interface=name, addresses=[f"{subnet}.1"], **common) for name, subnet in subnets.items()]
        began = time.monotonic()
        member = Sidecar(lab, lab["a"], groups).start()
        wait_serving(member)
        show(f"{len(groups)} interfaces: until all are served", time.monotonic() - began, "s")
        time.sleep(BURST_S)
        used_s = member.cpu_s()
        time.sleep(4)
        show("interfaces: share of a processor", (member.cpu_s() - used_s) / 4 * 100, "%")
        show("interfaces: open files", len(os.listdir(f"/proc/{member.pid}/fd")))
        began = time.monotonic()
        show("interfaces: transitions beyond the start", transitions(member) - 2 * len(groups), limit=0)
        show("interfaces: until status has answered", time.monotonic() - began, "s", 5)


def _probed(contender, fault, runs):
    with contextlib.closing(Pair(Cell(contender, fault, 0.1, contender == "kubecarp", (4,)))) as pair:
        return [run(pair, 0.3)["4"] for _ in range(runs)]


def _memory_mb():
    with Lab.simple(1) as lab:
        member = Sidecar(
            lab, lab["a"], [group(f"g{vhid}", vhid, addresses=[f"10.77.0.{100 + vhid}"]) for vhid in range(1, 11)]
        ).start()
        wait_serving(member)
        return member.memory_kb() / 1024


def beside(options):
    """One group at 100 ms.

    The host dies at a random moment between two adverts, so medians of few runs differ by half an interval.
    """
    outage_ms = median(seen["longest_ms"] for seen in _probed("keepalived", "host dies", options.runs))
    show("keepalived: median outage when the host dies", outage_ms, "ms")
    with tempfile.TemporaryDirectory() as folder:
        limit_ms = outage_ms
        for name, sources in _checkouts(options, Path(folder)):
            ENVIRONMENT["PYTHONPATH"] = str(sources)
            outage_ms = median(seen["longest_ms"] for seen in _probed("kubecarp", "host dies", options.runs))
            show(f"{name}: median outage when the host dies", outage_ms, "ms", limit_ms)
            limit_ms = min(limit_ms, outage_ms + 50)
            show(
                f"{name}: probes lost in handovers",
                sum(seen["lost"] for seen in _probed("kubecarp", "handover", options.runs)),
                limit=0,
            )
            show(f"{name}: memory with 10 groups", _memory_mb(), "MB", 50)


def successors(options):
    """Groups of three and five members with equal priorities."""
    for size in (3, 5):
        moves, deaths = measure(size, options.moves)
        for name, count in (("planned moves", moves), ("deaths", deaths)):
            case = f"{size} members, {options.moves} {name}"
            show(f"{case}: MASTER hooks", sum(count.hooks), limit=options.moves)
            show(f"{case}: lost packets", count.lost, limit=0 if count is moves else None)
        show(f"{size} members: longest outage after a death", deaths.longest_ms, "ms")


def takeover(options):
    """Three members with equal priorities, at 200 ms.

    The time runs from the master's last advert to the first announcement.
    """

    def median_ms(make, priority):
        return median(_takeover_ms(make, priority) for _ in range(options.runs))

    def keepalived(lab, host, priority):
        return Keepalived(host, lab.directory, VIP4, priority=priority, interval_s=0.2, preempt=False)

    def kubecarp(lab, host, priority):
        return Sidecar(lab, host, [group(priority=priority)])

    with tempfile.TemporaryDirectory() as folder:
        checkouts = _checkouts(options, Path(folder))
        for priority in (100, 254):
            show(f"priority {priority}, keepalived: median takeover", median_ms(keepalived, priority), "ms")
            limit_ms = None
            for name, sources in checkouts:
                ENVIRONMENT["PYTHONPATH"] = str(sources)
                takeover_ms = median_ms(kubecarp, priority)
                show(f"priority {priority}, {name}: median takeover", takeover_ms, "ms", limit_ms)
                limit_ms = round(takeover_ms + 20, 1)


def _takeover_ms(make, priority):
    with Lab.simple(3) as lab:
        members = [make(lab, host, priority) for host in lab.members()]
        members[0].start()
        members[0].wait_state("MASTER", 30)
        for backup in members[1:]:
            backup.start()
        time.sleep(2)
        (master,) = (member.host for member in members if member.state == "MASTER")
        with recorded(lab.client, "eth0") as frames:
            time.sleep(0.5)
            lab.cut(master)
            time.sleep(1.2)
    source = socket.inet_aton(master.address())
    died = max(when for when, frame in frames if frame[12:14] == _IPV4 and frame[26:30] == source)
    announcements = (when for when, frame in frames if frame[12:14] == _ARP and frame[28:32] == frame[38:42])
    return (min(when for when in announcements if when > died) - died) * 1000


def _checkouts(options, folder):
    other = Path(options.other) if Path(options.other).is_dir() else unpack(options.other, folder)
    return (options.other, other.resolve() / "sidecar"), ("this checkout", SOURCES)


def main():
    parser = argparse.ArgumentParser(prog="make bench-hosts", description=__doc__)
    parser.add_argument(
        "cases",
        nargs="*",
        default=CASES,
        help=f"some of {', '.join(CASES)}, which is the default, and {', '.join(ON_REQUEST)}",
    )
    parser.add_argument("--groups", type=int, default=255)
    parser.add_argument("--addresses", type=int, default=32, help="of each group")
    parser.add_argument("--interval", type=int, default=200, help="of these groups, in milliseconds")
    parser.add_argument("--interface-mac", action="store_true", help="do without virtual MACs")
    parser.add_argument("--interfaces", type=int, default=1000)
    parser.add_argument("--other", default=LAST_RELEASE, help="the commit or the folder of a checkout to compare with")
    parser.add_argument("--runs", type=int, default=7, help="of each fault in that comparison")
    parser.add_argument("--moves", type=int, default=100, help="and deaths in the case successors")
    options = parser.parse_args()
    if unknown := set(options.cases) - {*CASES, *ON_REQUEST}:
        parser.error(f"there is no case {min(unknown)}; choose from {', '.join(CASES + ON_REQUEST)}")
    become_root()
    if "beside" in options.cases:  # first, because the kernel is busy for seconds after it has removed a large host
        beside(options)
    if "takeover" in options.cases:
        takeover(options)
    if "successors" in options.cases:
        successors(options)
    if large := [case for case in ("pods", "reload", "death") if case in options.cases]:
        with Lab.simple(2) as lab:
            pair = LargePair(lab, options)
            for case in large:
                getattr(pair, case)()
    if "interfaces" in options.cases:
        interfaces(options)
    return bool(missed)


if __name__ == "__main__":
    sys.exit(main())
