"""Proposes the changes of one node of the syntax tree: those of mutmut, and three of our own.

mutmut does not drop an assignment or a condition, and leaves the tables of a module alone.
"""

from collections.abc import Iterator

import libcst
from mutmut.mutation.mutators import mutation_operators

Change = tuple[libcst.CSTNode, libcst.CSTNode]
"""A node, and the one that replaces it."""

_REDUNDANT_OPERATORS = ("string.lower", "string.upper")
"""A third operator already changes each string."""


def of_code(node: libcst.CSTNode) -> Iterator[Change]:
    """Yield the changes of the body of a function."""
    if isinstance(node, libcst.Annotation):
        return
    for node_type, name, operator in mutation_operators:
        if isinstance(node, node_type) and name not in _REDUNDANT_OPERATORS and not _is_prose(node):
            yield from ((node, new) for new in operator(node))
    if isinstance(node, libcst.BooleanOperation):
        yield node, node.left.with_changes(lpar=[libcst.LeftParen()], rpar=[libcst.RightParen()])
        yield node, node.right.with_changes(lpar=[libcst.LeftParen()], rpar=[libcst.RightParen()])
    if _changes_state(node):
        yield node, libcst.Pass()
    for child in node.children:
        yield from of_code(child)


def of_table(node: libcst.CSTNode) -> Iterator[Change]:
    """Yield the changes of a constant: a cell gets the value of the next row, or is dropped."""
    if isinstance(node, libcst.Dict):
        values = [row.value for row in node.elements]
        for value, following in zip(values, values[1:] + values[:1], strict=True):
            if not value.deep_equals(following) and not _is_prose(value):
                yield value, following.deep_clone()
    elif isinstance(node, libcst.Tuple | libcst.List | libcst.Set) and len(node.elements) > 1:
        for cell in node.elements:
            others = [other for other in node.elements if other is not cell]
            yield node, node.with_changes(elements=others)
    for child in node.children:
        yield from of_table(child)


def _is_prose(node: libcst.CSTNode) -> bool:
    """Return whether this is a message, whose wording needs no test."""
    if isinstance(node, libcst.ConcatenatedString):
        return True
    return isinstance(node, libcst.BaseString) and " " in libcst.Module([]).code_for_node(node)


def _changes_state(node: libcst.CSTNode) -> bool:
    """Return whether this is an assignment that does not merely introduce a local name."""
    if isinstance(node, libcst.Assign):
        return isinstance(node.targets[0].target, libcst.Attribute | libcst.Subscript)
    return isinstance(node, libcst.AugAssign)
