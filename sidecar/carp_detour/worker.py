"""The thread of a part whose work can take long, so that the other parts do not wait for it."""

import threading
from collections.abc import Callable


class Worker:
    """Runs ``step`` after each ``wake``, and ``finish`` after ``stop``.

    ``step`` returns after how many seconds it has to run again, or None to wait for ``wake``. It
    must not raise. The thread starts at the first ``wake``.
    """

    def __init__(
        self, name: str, step: Callable[[], float | None], finish: Callable[[], None] = lambda: None
    ) -> None:
        self._step = step
        self._finish = finish
        self._is_stopped = False
        self._wakeup = threading.Event()
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)

    @property
    def has_started(self) -> bool:
        """Whether ``wake`` has been called."""
        return self._thread.ident is not None

    def wake(self) -> None:
        """Let another step begin, also if one is running now."""
        self._wakeup.set()
        if not self.has_started:
            self._thread.start()

    def stop(self, timeout_s: float = 5.0) -> None:
        """End the thread. If it is still busy after the timeout, it ends with the process."""
        self._is_stopped = True
        self._wakeup.set()
        if self.has_started:
            self._thread.join(timeout_s)

    def _run(self) -> None:
        while True:
            # ``stop`` sets the flag and then the event, so the flag is read after the clearing.
            self._wakeup.clear()
            if self._is_stopped:
                break
            self._wakeup.wait(self._step())
        self._finish()
