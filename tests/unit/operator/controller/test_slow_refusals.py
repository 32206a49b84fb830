"""A webhook that hangs for some objects delays the others by one timeout in each retry, and not in each round."""

import asyncio
import contextlib
from types import SimpleNamespace

import pytest

from carp_operator.api.refused_writes import WriteTarget, Written
from carp_operator.controller import refusals as module
from carp_operator.controller.cache import Cache
from carp_operator.kube.api import ApiError


@pytest.fixture
def play_round(monkeypatch):
    """Plans the statuses of three Services, and returns those that reach the API server."""
    clock = SimpleNamespace(now=0)
    monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=lambda: clock.now))
    refusals, pending = module.Refusals(Cache()), list("abc")

    async def play(*, is_retry, hangs_for="abc", at_once=False, other_webhook=""):
        sent = []

        async def write(name):
            sent.append(name)
            await asyncio.sleep(0)
            if name in hangs_for:
                clock.now += 10
                webhook = "other" if name in other_webhook else "team"
                raise ApiError(500, "InternalError", f'failed calling webhook "{webhook}": context deadline exceeded')
            pending.remove(name)

        async def attempt(name):
            with contextlib.suppress(ApiError):
                await refusals.write(WriteTarget(Written.SERVICE_STATUS, name), name, write)

        refusals.begin_round(is_retry=is_retry)
        if at_once:
            await asyncio.gather(*map(attempt, list(pending)))
        else:
            for name in list(pending):
                await attempt(name)
        refusals.end_round()
        return "".join(sent)

    return play


async def test_the_refused_writes_take_turns_in_the_retries(play_round):
    assert await play_round(is_retry=False) == "abc"
    assert await play_round(is_retry=False) == ""
    assert [await play_round(is_retry=True) for _ in range(4)] == ["a", "b", "c", "a"]


async def test_one_success_lets_the_others_follow(play_round):
    await play_round(is_retry=False)
    assert await play_round(is_retry=True, hangs_for="") == "abc"


async def test_the_writes_that_parallel_writers_have_skipped_follow_in_the_next_round(play_round):
    await play_round(is_retry=False)
    assert await play_round(is_retry=True, hangs_for="", at_once=True) == "a"
    assert await play_round(is_retry=True, hangs_for="", at_once=True) == "bc"


async def test_a_success_does_not_release_the_writes_of_another_webhook_that_still_hangs(play_round):
    await play_round(is_retry=False, other_webhook="bc")
    assert await play_round(is_retry=True, hangs_for="bc", other_webhook="bc") == "ab"
    assert await play_round(is_retry=False, hangs_for="bc", other_webhook="bc") == ""


async def test_a_webhook_that_is_back_does_not_wait_in_line_behind_one_that_hangs(play_round):
    await play_round(is_retry=False, other_webhook="c")
    assert await play_round(is_retry=True, hangs_for="ab", other_webhook="c") == "ac"
