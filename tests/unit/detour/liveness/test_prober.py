"""The prober's fast path skips the evaluation of routine replies, and no fault is noticed later for that."""

import contextlib
import random
from collections import Counter, deque
from types import SimpleNamespace

import pytest

from carp_common.documents.detour_view import Host, Subnet, View, packed
from carp_detour.liveness import bystanders, claims, prober, probes
from carp_detour.liveness.hosts import HostMonitor
from carp_detour.liveness.probe_tracker import PATH_PROBE, PROBE_ACK

VIP = "10.0.0.100"
OTHERS = ("10.0.0.2", "10.0.0.3", "10.0.0.4")
HOSTS = tuple(Host(name, (address,)) for name, address in zip("abcd", ("10.0.0.1", *OTHERS), strict=True))
VIEW = View("a", HOSTS, addresses=(VIP,), subnets=(Subnet(packed("10.0.0.1"), 24),))


class EndOfRun(Exception):
    pass


class Network:
    """The clock and the socket of a prober. ``faults`` has the host, the kind, the start and the end of each."""

    def __init__(self, faults, seconds, delay_s):
        self.now = 1000.0
        self.sent = Counter()
        self._faults = faults
        self._ends_at = self.now + seconds
        self._delay_s = delay_s
        self._replies = deque()

    def sleep(self, seconds):
        self.now += seconds + 1e-6
        if self.now > self._ends_at:
            raise EndOfRun

    def poll(self, timeout_ms):
        arrives_in_s = self._replies[0][0] - self.now if self._replies else timeout_ms
        self.now += max(0.0, min(arrives_in_s, timeout_ms / 1000))
        return arrives_in_s <= timeout_ms / 1000 and bool(self._replies)

    def sendto(self, request, target):
        address, _ = target
        kinds = {kind for host, kind, start, end in self._faults if host == address and start < self.now - 1000 < end}
        _, checksum, identifier, flags, probe_type, token, rest, _ = probes._ECHO.unpack(request)
        self.sent[probe_type] += 1
        if "dead" in kinds or ("filtered" in kinds and probe_type == PATH_PROBE):
            return
        claimed = claims.of_addresses([] if "no claim" in kinds else [packed(VIP)], [])
        answer = (
            (probe_type, token, rest, b"") if "flushed" in kinds else (PROBE_ACK, token, rest, claims.encode(claimed))
        )
        self._replies.append((self.now + self._delay_s, probes._ECHO.pack(0, checksum, identifier, flags, *answer)))
        if "late copy" in kinds:
            self._replies.append((self.now + 0.05, self._replies[-1][1]))
            self._replies = deque(sorted(self._replies))

    def recv(self, _size):
        if not self._replies or self._replies[0][0] > self.now:
            raise BlockingIOError
        return self._replies.popleft()[1]


def run(faults=(), *, seconds=30.0, delay_s=0.0002, fast=True):
    """Return each snapshot with its time, the number of evaluations, and the number of each kind of ping."""
    network = Network(faults, seconds, delay_s)
    clock = SimpleNamespace(monotonic=lambda: network.now, sleep=network.sleep)
    poll = SimpleNamespace(register=lambda *_: None, poll=network.poll)
    snapshots = []
    steps = []
    with pytest.MonkeyPatch.context() as patch:
        for module in (prober, probes):
            patch.setattr(module, "time", clock)
        patch.setattr(probes, "select", SimpleNamespace(poll=lambda: poll, POLLIN=1))
        patch.setattr(probes.Pings, "_open", lambda *_: network)
        patch.setattr(probes.NeighborProbes, "ask", lambda *_: True)
        patch.setattr(bystanders.Bystanders, "_list", lambda *_, **__: None)
        step = HostMonitor.step
        patch.setattr(HostMonitor, "step", lambda monitor, now: steps.append(now) or step(monitor, now))
        if not fast:
            patch.setattr(HostMonitor, "steady_round", lambda _: None)
        made = prober.HostProber(lambda: snapshots.append((network.now, made.snapshot)))
        made.view = VIEW
        with contextlib.suppress(EndOfRun):
            made.run()
    return snapshots, len(steps), network.sent


def test_a_healthy_cluster_gets_the_same_pings_and_is_seldom_evaluated():
    fast, fast_steps, fast_pings = run()
    slow, slow_steps, slow_pings = run(fast=False)
    assert [snapshot for _, snapshot in fast] == [snapshot for _, snapshot in slow]
    assert fast_pings == slow_pings
    assert fast_steps < slow_steps / 10


@pytest.mark.parametrize("delay_s", [0.0002, 0.003, 0.008, 0.03])
@pytest.mark.parametrize("kind", ["dead", "filtered", "flushed", "no claim"])
@pytest.mark.sampled(2)
def test_each_fault_and_its_end_are_noticed_as_soon_as_without_the_fast_path(kind, delay_s):
    dice = random.Random(f"{kind} {delay_s}")
    for _ in range(10):
        start = dice.uniform(3, 9)
        faults = [(dice.choice(OTHERS), kind, start, start + dice.choice([0.1, 0.3, 2.2, 8]))]
        fast, _, _ = run(faults, seconds=22, delay_s=delay_s)
        slow, _, _ = run(faults, seconds=22, delay_s=delay_s, fast=False)
        assert [snapshot for _, snapshot in fast] == [snapshot for _, snapshot in slow], faults
        assert all(at < slow_at + 0.001 for (at, _), (slow_at, _) in zip(fast, slow, strict=True)), faults


def test_a_late_copy_of_each_reply_does_not_delay_the_notice_of_a_later_death():
    faults = [(host, "late copy", 3.35, 3.45) for host in OTHERS] + [(OTHERS[0], "dead", 4.25, 9)]
    fast, _, _ = run(faults, seconds=5)
    slow, _, _ = run(faults, seconds=5, fast=False)
    assert [at for at, _ in fast] == pytest.approx([at for at, _ in slow], abs=0.001)
    assert fast[-1][1].status_of("b").is_silent
