"""What remains of a configuration after its translation. No IO."""

__all__ = ["Report"]

import re

from carp_sidecar.keepalived.differences import explain, is_unneeded
from carp_sidecar.keepalived.expansion import Line
from carp_sidecar.keepalived.statements import Statement

_KEYWORD = re.compile(r"[A-Za-z]\w*", re.ASCII)


class Report:
    """Names statements by their keyword only, because a line can contain a password."""

    def __init__(self) -> None:
        self.balances_load = False
        """Whether the file has a ``virtual_server``. Without one, there are no connections of LVS to copy."""
        self.sends_mail = False
        """Whether the file names a recipient of mail."""
        self.left: set[tuple[Line, str, str]] = set()
        """Line, keyword, and a sentence that says what to do."""
        self.unneeded: dict[str, None] = {}
        """Keywords that kubecarp does without, each once."""
        self.default_priorities: dict[str, int] = {}
        """The instances that set no priority, by name. Those of the other hosts may have the same."""

    def leave(self, line: Line, keyword: str, why: str) -> None:
        """A statement that is not translated, or that has another effect than it seems to have."""
        self.left.add((line, keyword if _KEYWORD.fullmatch(keyword) else "statement", why))

    def ignore(self, keyword: str) -> None:
        """A statement that kubecarp does not need."""
        self.unneeded[keyword] = None

    def unknown(self, statement: Statement) -> None:
        """A statement that has no reader."""
        is_idle = (
            (statement.keyword.startswith("smtp_alert") and not (self.sends_mail and statement.is_on))
            or (statement.keyword.startswith("lvs_sync_daemon") and not self.balances_load)
        )  # fmt: skip
        if is_idle or is_unneeded(statement.keyword, statement.value):
            self.ignore(statement.keyword)
        else:
            self.leave(statement.line, statement.keyword, explain(statement.keyword))
