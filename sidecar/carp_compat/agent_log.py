"""The log that release 0.2.0 exported as ``carp_agent.logs.Log``."""

__all__ = ["Log"]

from typing import Any

from carp_common import logs


class Log(logs.Log):
    """A line is in the file when the method returns, unless the reader hangs."""

    def crash(self, what: str, error: BaseException) -> None:
        super().crash(what, error)
        self.flush()

    def _log(self, level: int, sentence: str, fields: dict[str, Any]) -> None:
        super()._log(level, sentence, fields)
        self.flush()
