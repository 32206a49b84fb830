"""Writes the tables of docs/reference/reasons.md from the docstrings of the enums of reasons."""

import ast
import inspect
import re
from enum import Enum
from itertools import pairwise

from carp_common.documents.egress import EgressReason
from carp_operator.api import reasons
from carp_protocol.reason import Reason as TransitionReason

_ENUMS = {
    "conditions": reasons.ConditionType,
    "groups": reasons.Reason,
    "services": reasons.ServiceReason,
    "pools": reasons.PoolReason,
    "spread": reasons.SpreadReason,
    "egress": EgressReason,
    "transitions": TransitionReason,
}


def reason_tables() -> dict[str, str]:
    """Return each table by the name of its passage in the page."""
    return {name: _table(enum) for name, enum in _ENUMS.items()}


def _table(enum: type[Enum]) -> str:
    docstrings = _member_docstrings(enum)
    names_by_text: dict[str, list[str]] = {}
    for member in enum:
        if member.name not in docstrings:
            raise LookupError(f"{enum.__name__}.{member.name} needs a docstring for the manual")
        names_by_text.setdefault(_markdown(docstrings[member.name]), []).append(f"`{member.value}`")
    rows = [f"| {', '.join(names)} | {text} |\n" for text, names in names_by_text.items()]
    return "\n| name | meaning and *remedy* |\n|---|---|\n" + "".join(rows) + "\n"


def _member_docstrings(enum: type[Enum]) -> dict[str, str]:
    """Read the string below each member from the source, because Python does not keep it."""
    (definition,) = ast.parse(inspect.getsource(enum)).body
    return {
        ast.unparse(statement.targets[0]): ast.literal_eval(following.value)
        for statement, following in pairwise(definition.body)
        if isinstance(statement, ast.Assign) and isinstance(following, ast.Expr)
    }


def _markdown(docstring: str) -> str:
    text = " ".join(docstring.split()).replace("``", "`")
    text = re.sub(r"See docs/(\S+)\.$", r"*See [the remedy](../\1).*", text)
    return re.sub(r"Remedy: (.+)", r"*\1*", text)
