"""Decides whether a master whose advert is late is dead: asks its host and its process instead of waiting for the dead time.

Silence counts only if the same question was answered while all was well. Otherwise a filter would look like a dead host, and a firewall
that rejects would look like a dead process. So each new master is asked when its first adverts arrive. What it leaves unanswered then, or
in a false alarm, is not used against it.
"""

__all__ = ["FailureDetector", "ProbeAnswer"]

from enum import Enum

from .reason import Reason

_QUESTIONS = 4
"""A host that leaves four questions unanswered is dead. If a third of all packets are lost, this is wrong in fewer than 1 of 10 cases."""
_MIN_SPACING_S, _MAX_SPACING_S = 0.002, 0.010
"""Pause between two questions. A LAN answers in well under 1 ms, and four questions take at most 40 ms."""
_MIN_MARGIN_S = 0.002
_CALIBRATIONS = 3
"""After each of its first three adverts, a new master is asked, until it has answered both questions. So one lost answer does no harm."""
_CALIBRATION_GAP_S = 0.02
"""The first two adverts after a takeover are closer than this. The answers to the first question should arrive before the second."""
_JITTER_WEIGHT = 1 / 16
_JITTER_FACTOR = 4
"""An advert is late after the interval and four times the mean lateness, as in the retransmission timer of RFC 6298."""


_REMINDERS, _FIRST_REMINDER = 2, 2.25
"""If two adverts of a living master were lost, it is asked for a new one: twice, first 2.25 intervals after the last advert."""


class ProbeAnswer(Enum):
    """What came back from a question to the master's host."""

    HOST_ANSWERED = "host-answered"
    PROCESS_ANSWERED = "process-answered"
    PORT_UNREACHABLE = "port-unreachable"


class _Round:
    """The questions about one late advert, and their answers."""

    def __init__(self, began: float) -> None:
        self.began = began
        self.asked = 0
        self.host_answered = self.process_answered = False
        self.reminders = _REMINDERS


class FailureDetector:
    """Watches the adverts of one master. ``source`` is the address that is asked."""

    def __init__(self, source: str) -> None:
        self.source = source
        self._calibrations = _CALIBRATIONS
        self._calibrate_at = 0.0
        self.host_answers = False
        self.process_answers = False
        self._expected_at: float | None = None
        self._received_at = 0.0
        self._interval_s = 0.0
        self._jitter_s = 0.0
        self._round: _Round | None = None
        self._timer: float | None = None

    @property
    def process_answered(self) -> bool:
        """Whether the master's sidecar has answered since the advert was late. Then it lives, and only its adverts do not arrive."""
        return self._round is not None and self._round.process_answered

    @property
    def silent_since(self) -> float | None:
        """When the questions began; None while all is well."""
        return self._round.began if self._round else None

    def confirms(self, verdict: Reason, silent_since: float) -> bool:
        """Whether another group's verdict about this host holds here too: no advert has arrived since, and this kind of silence counts."""
        counts = self.host_answers if verdict is Reason.MASTER_HOST_DEAD else self.process_answers
        return counts and self._received_at < silent_since

    def receive_advert(self, interval_s: float, now: float) -> bool:
        """An advert has arrived, and the next one is due after ``interval_s``. Whether to ask the master now, to learn what it answers."""
        if self._expected_at is not None and interval_s == self._interval_s:
            # An advert that answers a question is early. So it is no measure of the network.
            lateness_s = min(max(0.0, now - self._expected_at), interval_s)
            self._jitter_s += (lateness_s - self._jitter_s) * _JITTER_WEIGHT
        if self._round and self._round.asked >= _QUESTIONS:
            self.host_answers &= self._round.host_answered
            self.process_answers &= self._round.process_answered
            self._calibrations = _CALIBRATIONS
        self._round = None
        self._received_at = now
        self._interval_s = interval_s
        self._expected_at = now + interval_s
        margin = max(interval_s / 8, _JITTER_FACTOR * self._jitter_s, _MIN_MARGIN_S)
        self._timer = self._expected_at + min(margin, interval_s)
        if (
            not self._calibrations
            or now < self._calibrate_at
            or (self.host_answers and self.process_answers)
        ):
            return False
        self._calibrations -= 1
        self._calibrate_at = now + _CALIBRATION_GAP_S
        return True

    def forget_answers(self) -> None:
        """Learn again what the master answers, from its next adverts on."""
        self.host_answers = self.process_answers = False
        self._calibrations, self._round = _CALIBRATIONS, None

    def next_timer(self) -> float | None:
        return self._timer if self.host_answers or self.process_answers else None

    def handle_timer(self, now: float) -> tuple[bool, Reason | None]:
        """Whether to ask now, and the verdict if there is one. Call when ``next_timer`` has come."""
        due, self._timer = self._timer, None
        if due is None:
            return False, None
        if self._round is None:
            self._round = _Round(now)
        if self._round.process_answered:
            self._round.reminders -= 1
            self._timer = now + self._interval_s / 2 if self._round.reminders else None
            return True, None
        late = (
            now - due > 2 * self._spacing_s
        )  # this process was late, and answers may wait to be read: ask again, at most eight times
        if self._round.asked < (2 * _QUESTIONS if late else _QUESTIONS):
            self._round.asked += 1
            self._timer = now + self._spacing_s
            return True, None
        silent = not self._round.host_answered
        return False, Reason.MASTER_HOST_DEAD if silent and self.host_answers else None

    def receive_probe_answer(self, answer: ProbeAnswer) -> Reason | None:
        """Take an answer into account. Returns the verdict that it completes."""
        if self._round is None:
            self.host_answers |= answer is ProbeAnswer.HOST_ANSWERED
            self.process_answers |= answer is ProbeAnswer.PROCESS_ANSWERED
            return None
        if answer is ProbeAnswer.PORT_UNREACHABLE:
            self._round.host_answered = True
            return (
                Reason.MASTER_PROCESS_DEAD
                if self.process_answers and not self._round.process_answered
                else None
            )
        if answer is ProbeAnswer.PROCESS_ANSWERED and not self._round.process_answered:
            self._round.process_answered = True
            # The master lives, so the dead time decides. If its last advert is long ago, the reminders begin now.
            self._timer = max(
                self._received_at + _FIRST_REMINDER * self._interval_s, self._round.began
            )
        self._round.host_answered = True
        return None

    @property
    def _spacing_s(self) -> float:
        return min(max(self._interval_s / 16, _MIN_SPACING_S), _MAX_SPACING_S)
