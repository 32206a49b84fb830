"""Lets the master of 100 groups die, beside the last release, and waits for the last of its addresses.

This is the part ``takeovers`` of ``make bench-costs``. Half of the groups have IPv6, and each of the two other nodes is
the successor of half of them. Writes build/bench/side-by-side.json.
"""

import contextlib
import os
import random
import signal
import socket
import time
from statistics import median

from bench.local_services import LocalServices
from bench.side_by_side import report
from lab.hosts.namespace import wait_until
from lab.hosts.short_faults import die
from lab.hosts.sidecar import SOURCES
from lab.released import LAST_VERSION

DEATHS = 20
_GROUPS = 100
_NEW_MASTER_S = 4.5
"""A new master announces its addresses for 4 s."""
_DEAD_S = 3.7
"""A master that is back sooner returns, and its backups then wait longer the next time."""
_LIMIT_S = 3.0
_PING_GAP_S = 0.004
_PINGS_AT_ONCE = 4
_READY_S = 120


class _OneMaster(LocalServices):
    """Node a is the master of all groups."""

    def address_of(self, number):
        return f"fd77::1:{number + 1}" if number % 4 > 1 else super().address_of(number)

    def rank_of(self, place, number):
        return 3 - place if place and number % 2 else place

    def prepare(self):
        self.play_agents()
        _, *backups = self.sidecars
        for backup in backups:
            backup.request("demote", amount=10)
        wait_until(self._is_settled, _READY_S, "a is the master of all groups", 0.5)
        for backup in backups:
            backup.request("undemote")

    def changes_of_backups(self):
        """Return for each group how often each backup has changed its state."""
        counts = ([one["transitions"] for one in backup.status()["groups"]] for backup in self.sidecars[1:])
        return list(zip(*counts, strict=True))


class _Pinger(contextlib.ExitStack):
    """Pings many addresses from the client."""

    def __init__(self, lab):
        super().__init__()
        kind = socket.SOCK_RAW | socket.SOCK_NONBLOCK
        call = lab.client.namespace.call
        self._ipv4 = self.enter_context(call(socket.socket, socket.AF_INET, kind, socket.IPPROTO_ICMP))
        self._ipv6 = self.enter_context(call(socket.socket, socket.AF_INET6, kind, socket.IPPROTO_ICMPV6))

    def wait_for(self, addresses):
        """Return when each address has answered, or the time is up.

        A few silent addresses stand for all, so that the client leaves the processors to the nodes.
        """
        self._read()
        waiting = list(addresses)
        ends_at = time.monotonic() + _LIMIT_S
        while waiting and time.monotonic() < ends_at:
            for address in waiting[:_PINGS_AT_ONCE]:
                self._ping(address)
            answered = self._read()
            if answered.isdisjoint(waiting):
                time.sleep(_PING_GAP_S)
            waiting = [address for address in waiting if address not in answered]

    def _ping(self, address):
        sender, request = (self._ipv6, "8000000000000000") if ":" in address else (self._ipv4, "0800f7ff00000000")
        with contextlib.suppress(OSError):
            sender.sendto(bytes.fromhex(request), (address, 0))

    def _read(self):
        """Return the senders of the echo replies that have arrived."""
        senders = set()
        for receiver, type_at, reply in ((self._ipv4, 20, 0), (self._ipv6, 0, 129)):
            with contextlib.suppress(BlockingIOError):
                while True:
                    data, (sender, *_) = receiver.recvfrom(200)
                    if data[type_at] == reply:
                        senders.add(sender)
        return senders


def _death(site):
    """Return the milliseconds until the last address answers, and how many groups both backups have taken over."""
    before = site.changes_of_backups()
    with _Pinger(site.lab) as pinger:
        pinger.wait_for(site.addresses)
        time.sleep(0.1 + 0.2 * random.random())  # The death comes at any moment between two adverts.
        died = die(site.lab, site.lab["a"])
        pinger.wait_for(site.addresses)
        last_ms = round(1000 * (time.monotonic() - died))
    time.sleep(1)
    changes = zip(before, site.changes_of_backups(), strict=True)
    return last_ms, sum(b != b_before and c != c_before for (b_before, c_before), (b, c) in changes)


def _revive(site):
    master = site.lab["a"]
    site.lab.heal(master)
    for pid in master.namespace.processes():
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGCONT)


def _deaths_of(name, sources, deaths):
    seen = []
    with _OneMaster(sources, _GROUPS) as site:
        for _ in range(deaths):
            time.sleep(_NEW_MASTER_S)
            last_ms, twice = _death(site)
            print(f"{name}: {last_ms} ms, {twice} twice", flush=True)
            seen.append((last_ms, twice))
            time.sleep(_DEAD_S - 1)
            _revive(site)
            site.prepare()
    return seen


def run(released, deaths=DEATHS):
    """Measure one release after the other, and report the medians.

    A second network would take processor time from the successors, and more of it if its release is the slower one.
    """
    releases = {LAST_VERSION: released, "kubecarp": SOURCES}
    seen = {name: _deaths_of(name, sources, deaths) for name, sources in releases.items()}
    figures = {
        name: {
            "median ms": median(last_ms for last_ms, _ in runs),
            "longest ms": max(last_ms for last_ms, _ in runs),
            "taken over twice": f"{sum(twice for _, twice in runs)} of {deaths * _GROUPS}",
        }
        for name, runs in seen.items()
    }
    report(f"the last of {_GROUPS} addresses after a death", figures | {"load": round(os.getloadavg()[0], 1)})
