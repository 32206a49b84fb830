"""Lets the checks for local pods run seldom while nothing changes.

Each Service with the traffic policy ``Local`` has a check that asks kube-proxy whether this node
has one of its pods. Only that answer counts. But the agent watches the same pods, and reports what
to expect. A check that gets the expected answer *rests*, until one of these things happens:

* The agent expects something else, or no longer knows.
* ``RESTING_PERIOD_S`` has passed. This covers an agent that hangs or misses a change.
* kube-proxy itself may be faulty. To notice that, one passing check of each phase never rests. If
  this *sentinel* is slow or gets another answer, all checks of its phase run at once.

The agent may learn of a new pod up to a second before kube-proxy does. The check runs more often
during that second, because the clients of a new Service wait for it.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from ipaddress import IPv4Address, IPv6Address
from typing import NamedTuple

from carp_sidecar.runtime.lateness import RunningTimer

RESTING_PERIOD_S = 4.0
_NEW_POD_S = 1.0
"""kube-proxy updates its rules and its answers at most this often."""
_NEW_POD_PERIOD_S = 0.05
_MAX_NEW_PODS = 4
"""With more new pods at once, all checks keep their period, so that they do not delay adverts."""
_SLOW_S = 0.1
_SPACING_S = 0.001
"""The time between the checks that one report wakes. Hundreds at once would delay the adverts."""
_GROUPS_PER_PHASE = 32
"""How many groups run their checks at the same moment. More would delay the adverts."""
_PHASES = tuple(eighths / 8 for eighths in range(8))

Address = IPv4Address | IPv6Address
LocalPods = Mapping[Address, bool]
"""Whether each virtual IP has a ready pod on this node, as far as the agent knows."""


class PodCheck(NamedTuple):
    """The check of one group."""

    run_now: Callable[[], None]
    addresses: Callable[[], Iterable[Address]]
    phase: float
    """The point in its period at which it runs, from 0 to 1."""
    turn: float
    """The point in ``RESTING_PERIOD_S`` at which it runs while it rests, from 0 to 1."""


class PodChecks:
    """Decides for all groups of a daemon which checks may rest."""

    def __init__(self) -> None:
        self._pods: LocalPods = {}
        self._new_pods: dict[Address, float] = {}
        """The addresses that have just got a pod, each with the time when kube-proxy has it too."""
        self._agreeing: dict[PodCheck, bool] = {}
        """The checks whose last answer was the expected one, with that answer."""
        self._sentinels: dict[float, PodCheck] = {}
        self._slow_timers: dict[PodCheck, RunningTimer] = {}
        self._groups_by_phase = Counter(dict.fromkeys(_PHASES, 0))

    def take_phase(self) -> float:
        """Return the point in the period at which a new group runs its checks, from 0 to 1.

        Each phase costs a wake-up and a sentinel, so one is filled before the next is used.
        """
        groups = self._groups_by_phase
        phase = min(groups, key=lambda phase: groups[phase] // _GROUPS_PER_PHASE)
        groups[phase] += 1
        return phase

    def release_phase(self, phase: float) -> None:
        """Undo ``take_phase``, because the group has stopped."""
        self._groups_by_phase[phase] -= 1

    def expect(self, pods: LocalPods) -> None:
        """Replace the agent's report. Without an agent, it is empty."""
        now = asyncio.get_running_loop().time()
        gained = [one for one, has_pod in pods.items() if has_pod and not self._pods.get(one)]
        recent = {one: due for one, due in self._new_pods.items() if due > now and pods.get(one)}
        self._new_pods = recent | dict.fromkeys(gained, now + _NEW_POD_S)
        self._pods = pods
        changed = [
            check for check, had in self._agreeing.items() if self._expected(check) is not had
        ]
        for place, check in enumerate(changed):
            asyncio.get_running_loop().call_later(place * _SPACING_S, check.run_now)

    def began(self, check: PodCheck) -> None:
        """Note that a check is asking kube-proxy."""
        if self._is_sentinel(check):
            self._cancel_timer(check)
            # A daemon that took its own lateness for that of kube-proxy would run all checks just
            # when it lacks the processor time for its adverts.
            self._slow_timers[check] = RunningTimer(_SLOW_S, lambda: self.forget(check))
        else:
            self._agreeing.pop(check, None)

    def answered(self, check: PodCheck, has_pod: bool | None) -> None:
        """Note the answer of kube-proxy. None stands for any result that needs watching."""
        self._cancel_timer(check)
        is_expected = has_pod is self._expected(check)
        if not (has_pod and is_expected):
            self.forget(check)
        if has_pod is None or not is_expected:
            return
        self._agreeing[check] = has_pod
        if has_pod:
            self._sentinels.setdefault(check.phase, check)

    def retry_at(self, check: PodCheck) -> float | None:
        """Return when to repeat a check early, because kube-proxy is about to report a new pod."""
        if check in self._agreeing or not 0 < len(self._new_pods) <= _MAX_NEW_PODS:
            return None
        due = asyncio.get_running_loop().time() + _NEW_POD_PERIOD_S
        is_new = any(due < self._new_pods.get(address, 0.0) for address in check.addresses())
        return due if is_new else None

    def may_rest(self, check: PodCheck) -> bool:
        """Return whether the next run of a check can wait for ``RESTING_PERIOD_S``."""
        return check in self._agreeing and not self._is_sentinel(check)

    def forget(self, check: PodCheck) -> None:
        """Stop relying on a check. If it was a sentinel, the others run and one replaces it."""
        self._cancel_timer(check)
        self._agreeing.pop(check, None)
        if not self._is_sentinel(check):
            return
        del self._sentinels[check.phase]
        for other in self._agreeing:
            if other.phase == check.phase:
                other.run_now()

    def _is_sentinel(self, check: PodCheck) -> bool:
        return self._sentinels.get(check.phase) is check

    def _expected(self, check: PodCheck) -> bool | None:
        expectations = {self._pods.get(address) for address in check.addresses()}
        return expectations.pop() if len(expectations) == 1 else None

    def _cancel_timer(self, check: PodCheck) -> None:
        if timer := self._slow_timers.pop(check, None):
            timer.cancel()
