"""How often the daemon looks at its tables while other programs change nftables."""

from types import SimpleNamespace

import pytest

from carp_sidecar.daemon import nftables_watch


def watch(monkeypatch, has_changed, seconds, *, is_urgent=False):
    """Return the times of the calls of both callbacks. ``has_changed`` gets the time."""
    clock = SimpleNamespace(now=0.0)
    changes, reviews = [], []

    def sleep(pause_s):
        clock.now += pause_s
        if clock.now >= seconds:
            watching.close()

    flag = SimpleNamespace(take=lambda: has_changed(clock.now), close=lambda: None)
    monkeypatch.setattr(nftables_watch, "NftablesFlag", lambda: flag)
    monkeypatch.setattr(nftables_watch, "_damaged_tables", set)
    monkeypatch.setattr(nftables_watch, "time", SimpleNamespace(sleep=sleep, monotonic=lambda: clock.now))
    no_thread = SimpleNamespace(Thread=lambda **_: SimpleNamespace(start=lambda: None))
    monkeypatch.setattr(nftables_watch, "threading", no_thread)
    watching = nftables_watch.NftablesWatch(
        lambda: changes.append(clock.now), lambda _: reviews.append(clock.now), (), lambda: is_urgent
    )
    watching._run()
    return changes, reviews


def test_a_change_after_a_rest_is_reviewed_at_once(monkeypatch):
    assert watch(monkeypatch, lambda now: now in (10, 10.25, 30), 60) == ([10, 10.25, 30], [10, 10.25, 30])


def test_constant_changes_are_reviewed_every_two_seconds_and_the_last_one_too(monkeypatch):
    changes, reviews = watch(monkeypatch, lambda now: now < 21, 60)
    assert len(changes) == 4 * 21
    assert [at for at in reviews if at >= 10] == [10, 12, 14, 16, 18, 20, 22]


def test_every_change_is_reviewed_while_connections_drain(monkeypatch):
    changes, reviews = watch(monkeypatch, lambda _: True, 1, is_urgent=True)
    assert reviews == changes
    assert reviews[-1] == pytest.approx(1, abs=0.03)
