"""Runs several coroutines concurrently, until the first of them finishes."""

import asyncio
from collections.abc import Coroutine
from typing import Any

_CANCEL_S = 3.0
"""How long we wait for a cancelled task to finish."""


async def until_one_ends(*coroutines: Coroutine[Any, Any, None]) -> None:
    """Run the coroutines until one finishes, cancel the rest, and re-raise any exception."""
    tasks = {asyncio.create_task(coroutine) for coroutine in coroutines}
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks, timeout=_CANCEL_S)
    for task in done:
        task.result()


async def unless_stopped(coroutine: Coroutine[Any, Any, None], stop: asyncio.Event) -> bool:
    """Run the coroutine until it ends or ``stop`` is set. Return whether it has ended by itself."""
    task = asyncio.create_task(coroutine)
    stopped = asyncio.create_task(stop.wait())
    done, pending = await asyncio.wait({task, stopped}, return_when=asyncio.FIRST_COMPLETED)
    for unfinished in pending:
        unfinished.cancel()
    if pending:
        await asyncio.wait(pending, timeout=_CANCEL_S)
    if task in done:
        task.result()
    return task in done
