"""A picture of the rules and sockets that name an interface, which a thread of its own keeps current.

Reading can take a second on a Kubernetes node, so neither the event loop nor the netlink thread may do it, because a takeover needs both.
"""

__all__ = ["InterfaceScanner"]

import logging
import time
import weakref
from collections.abc import Callable, Sequence
from threading import Event, Thread
from typing import Any, Generic, TypeVar

from carp_sidecar.kernel.bound_sockets import BoundSocket, bound_sockets
from carp_sidecar.kernel.reports import DECODE_ERRORS
from carp_sidecar.kernel.rule_sets import Nftables, RuleSet, legacy_iptables, policy_rules

_log = logging.getLogger(__name__)

_LOOK_S = 3.0
_REST_PER_WORK = 500
"""After a look, a source rests 500 times as long as the processor has worked for it. So it takes at most 0.2 % of a core."""

_T = TypeVar("_T")


class _Source(Generic[_T]):
    def __init__(self, read: Callable[[], Sequence[_T]]) -> None:
        self.found: Sequence[_T] = ()
        """The thread replaces it as a whole, so readers need no lock."""
        self._read = read
        self._due = 0.0

    def look(self) -> None:
        if time.monotonic() < self._due:
            return
        began = time.thread_time()
        try:
            self.found = self._read()
        except (OSError, *DECODE_ERRORS) as error:
            _log.debug("%s failed, so its last result stays: %r", self._read.__qualname__, error)
        self._due = time.monotonic() + (time.thread_time() - began) * _REST_PER_WORK


class InterfaceScanner:
    """It looks from the start, so that the picture is there when a group first asks. The thread ends with this object."""

    def __init__(self) -> None:
        self._sockets = _Source(bound_sockets)
        self._rules = [_Source(read) for read in (policy_rules, Nftables().read, legacy_iptables)]
        ended = Event()
        weakref.finalize(self, ended.set)
        Thread(
            target=_keep_looking,
            args=([self._sockets, *self._rules], ended),
            name="survey",
            daemon=True,
        ).start()

    @property
    def sockets(self) -> Sequence[BoundSocket]:
        return self._sockets.found

    @property
    def rule_sets(self) -> Sequence[RuleSet]:
        return [rules for source in self._rules for rules in source.found]


def _keep_looking(sources: Sequence[_Source[Any]], ended: Event) -> None:
    while not ended.is_set():
        for source in sources:
            source.look()
        ended.wait(_LOOK_S)
