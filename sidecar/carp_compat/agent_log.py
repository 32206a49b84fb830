"""The log that release 0.2.0 exported as ``carp_agent.logs.Log``."""

__all__ = ["Log"]

from typing import Any

from carp_common import logs


class Log(logs.Log):
    """A line is in the file when the method returns, unless the reader hangs. No thread stays behind, because no caller closes it."""

    def __init__(self, level: str = "info", *, fd: int = 1, name: str = "carp_agent") -> None:
        super().__init__(level, fd=fd, name=name)
        self._handler.rest()

    def crash(self, what: str, error: BaseException) -> None:
        super().crash(what, error)
        self._handler.rest()

    def _log(self, level: int, sentence: str, fields: dict[str, Any]) -> None:
        super()._log(level, sentence, fields)
        self._handler.rest()
