"""Runs a function in a thread, so that the plugin can wait for several things at once."""

import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import TypeVar

_T = TypeVar("_T")


def in_background(function: Callable[[], _T]) -> Future[_T]:
    """Start ``function``, and return the future of its result.

    Python waits for the threads of a ThreadPoolExecutor when it exits. With one of those, Ctrl-C
    would not end the plugin while a request hangs.
    """
    future: Future[_T] = Future()

    def run() -> None:
        try:
            future.set_result(function())
        except BaseException as error:  # noqa: BLE001  result() raises it
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future
