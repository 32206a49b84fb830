"""Warns about the values that keepalived takes from its environment, with ``${_ENV NAME}``."""

from collections.abc import Iterable, Iterator

from carp_sidecar.importer.keepalived.differences import is_unneeded
from carp_sidecar.importer.keepalived.expansion import describe_environment
from carp_sidecar.importer.keepalived.report import Report
from carp_sidecar.importer.keepalived.statements import Statement

_SECRETS = ("authentication", "auth_pass", "key")
"""The statements whose values the import drops, because kubecarp needs a new key."""


def report_variables(statements: Iterable[Statement], report: Report) -> None:
    """Add a warning for each variable, in place of the misleading ones about its statement."""
    found = list(_with_variable(statements, report))
    places = {(statement.line, statement.keyword) for statement, _ in found}
    report.left = {warning for warning in report.left if warning[:2] not in places}
    for statement, message in found:
        if message:
            report.leave(statement.line, statement.keyword, message)


def _with_variable(
    statements: Iterable[Statement], report: Report
) -> Iterator[tuple[Statement, str]]:
    """Yield each statement that has a variable with a message, which is "" in an unused block."""
    for statement in statements:
        if statement.keyword in _SECRETS or is_unneeded(statement.keyword, ""):
            continue
        # The report lists an unused vrrp_script with its name.
        name = f"{statement.keyword} {statement.value}" if statement.block else statement.keyword
        if name in report.unneeded:
            yield from ((inner, "") for inner, _ in _with_variable(statement.block, report))
            continue
        if message := describe_environment(statement.text):
            yield statement, message
        yield from _with_variable(statement.block, report)
