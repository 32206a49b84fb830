"""Formulas for how often packet loss makes a healthy master lose its addresses.

The formulas cover events that are too rare to simulate. They do not use the election engine.

Losses are independent: each copy of each packet, p. A backup that has heard an advert gives the master up when

- it misses three in a row (every protocol that counts to three): p^3 (1 - p) for each advert and backup;
- and two requests for another advert fail too, each a round trip: times r^2. With suspicion, the four UDP probes
  that would have led to them can fail instead: times r^2 + r^4;
- or, with suspicion, it misses one and eight probes (four by ARP or NS, four by UDP) are in vain: p (1 - p) r^8;

where r = 1 - (1 - p)^2. A burst is a time, exponential with mean b, in which one host hears and says nothing. It does
harm when it covers the next adverts and lasts until T after the last one: (b / U) (e^-(T - U)/b - e^-T/b), its start
uniform in U.
"""

from math import exp

_PROBES, _REMINDERS = 4, 2


def false_per_advert(loss: float, *, suspicion: bool) -> float:
    """Takeovers from a living master, for each advert and each backup."""
    in_vain = 1 - (1 - loss) ** 2
    counted = loss**3 * (1 - loss)
    return (
        counted * (in_vain**_REMINDERS + in_vain**_PROBES) + loss * (1 - loss) * in_vain ** (2 * _PROBES)
        if suspicion
        else counted * in_vain**_REMINDERS
    )


def dead_time_s(interval_s: float, *, suspicion: bool) -> float:
    """T: silence after which the first backup takes over if nothing answers."""
    if not suspicion:
        return 3.125 * interval_s
    spacing_s = min(max(interval_s / 16, 0.002), 0.010)
    return interval_s + max(interval_s / 8, 0.002) + _PROBES * spacing_s


def burst_share(interval_s: float, burst_s: float, timeout_s: float) -> float:
    """The share of bursts that end in a takeover."""
    return burst_s / interval_s * (exp(-(timeout_s - interval_s) / burst_s) - exp(-timeout_s / burst_s))
