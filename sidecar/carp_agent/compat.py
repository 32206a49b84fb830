"""The logger class that release 0.2.0 exported as ``carp_agent.logs.Log``.

Only the table in ``carp_compat.old_imports`` refers to this module. New code uses
``carp_common.logs.Log``.
"""

from typing import Any

from carp_common import logs


class Log(logs.Log):
    """A JSON log that writes synchronously, as it did in release 0.2.0.

    The base class writes from a background thread. Old callers expect each line to be in the file
    when the method returns, and they never close the log. So this class flushes and stops that
    thread after every line, unless the reader of the file is blocked.
    """

    def __init__(self, level: str = "info", *, fd: int = 1, name: str = "carp_agent") -> None:
        super().__init__(level, fd=fd, name=name)
        self._handler.rest()

    def crash(self, what: str, error: BaseException) -> None:
        super().crash(what, error)
        self._handler.rest()

    def _log(self, level: int, message: str, fields: dict[str, Any]) -> None:
        super()._log(level, message, fields)
        self._handler.rest()
