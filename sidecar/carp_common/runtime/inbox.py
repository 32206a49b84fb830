"""Passes messages from background threads to the main thread of a program.

An ``Inbox`` keeps only the latest message of each kind, so it cannot grow. A ``Worker`` runs one
job at a time in a thread, and delivers each result to an inbox.
"""

import threading
from collections.abc import Callable
from typing import Any

from carp_common.runtime.logs import Log


class Inbox:
    """A mailbox that keeps the latest message of each kind.

    Any thread may call ``put``, and one thread calls ``take``. Do not call ``put`` from a signal
    handler, because the handler could interrupt ``take`` just before it begins to wait.
    """

    def __init__(self) -> None:
        self._messages: dict[str, Any] = {}
        self._arrived = threading.Condition()

    def put(self, kind: str, value: object = None) -> None:
        """Store a message, replacing an unread message of the same kind."""
        with self._arrived:
            self._messages[kind] = value
            self._arrived.notify()

    def take(self, timeout_s: float) -> dict[str, Any]:
        """Remove and return all unread messages, by kind.

        If there are none, wait for the first. The result is empty after the timeout.
        """
        with self._arrived:
            if not self._messages:
                self._arrived.wait(timeout_s)
            messages = self._messages
            self._messages = {}
            return messages


class Worker:
    """A thread that runs one job at a time, and puts each result into an inbox.

    ``at_end`` is called in the thread when it stops.
    """

    def __init__(
        self, name: str, inbox: Inbox, log: Log, at_end: Callable[[], None] = lambda: None
    ) -> None:
        self._name = name
        self._at_end = at_end
        self._inbox = inbox
        self._log = log
        self._jobs: list[tuple[str, Callable[[], object]]] = []
        self._wake = threading.Semaphore(0)
        self.busy = False
        """Whether a job is outstanding.

        ``do`` sets it, and the caller must clear it when the result arrives.
        """

    def start(self) -> None:
        """Start the thread."""
        start_thread(self._name, self._run, self._inbox, self._log)

    def do(self, kind: str, job: Callable[[], object]) -> None:
        """Start a job, whose result arrives as a message of this kind. The worker must be idle."""
        assert not self.busy
        self.busy = True
        self._jobs.append((kind, job))
        self._wake.release()

    def end(self) -> None:
        """Let the thread stop after its current job."""
        self._wake.release()

    def _run(self) -> None:
        while True:
            self._wake.acquire()
            if not self._jobs:
                self._at_end()
                return
            kind, job = self._jobs.pop()
            self._inbox.put(kind, job())


def start_thread(name: str, run: Callable[[], object], inbox: Inbox, log: Log) -> None:
    """Start a daemon thread that reports an unexpected exception to the main thread.

    The exception is logged, and a message of the kind ``crashed`` is put into the inbox. The main
    thread should then exit, so that the process is restarted.
    """

    def guarded() -> None:
        try:
            run()
        except Exception as error:  # noqa: BLE001  a restart is better than a missing thread
            log.crash(name, error)
            inbox.put("crashed", name)

    threading.Thread(target=guarded, name=name, daemon=True).start()
