"""Combines label selectors.

The other programs accept a list of selectors, of which one has to match. A CarpPool has a single
selector, all of whose requirements have to match, so not every list can be translated.
"""

from collections.abc import Iterable, Sequence

from carp_common.documents.json_types import Json
from carp_common.objects import k8s
from carp_operator.api.errors import BadObject
from carp_operator.api.selector import Selector
from carp_operator.cli.importer.reading import NAMESPACE_LABEL, invalid

EVERYTHING = Selector()


def parse_selectors(specs: Iterable[k8s.LabelSelector], place: str) -> list[Selector]:
    """Convert the selectors of an object. Raises ConfigError."""
    try:
        return [Selector.from_spec(spec) for spec in specs]
    except BadObject as error:
        raise invalid(place, str(error)) from error


def namespaces_named(names: Iterable[str], operator: str = "In") -> Selector:
    """Return the selector for these namespaces, or with ``NotIn`` for all others."""
    return Selector(((NAMESPACE_LABEL, operator, frozenset(names)),))


def all_of(selectors: Iterable[Selector]) -> Selector:
    """Return the selector that matches what each of these matches."""
    return Selector(tuple(dict.fromkeys(one for each in selectors for one in each.requirements)))


def any_of(selectors: Sequence[Selector]) -> Selector | None:
    """Return the selector that matches what one of these matches, or None if there is none.

    It exists if one of them includes the others, or if they differ only in the values of one label.
    An empty list matches everything, as it does in the other programs.
    """
    common = common_part(selectors)
    rests = [set(one.requirements).difference(common.requirements) for one in selectors]
    if not rests or not all(rests):
        return common
    differing = set().union(*rests)
    key = next(iter(differing))[0]
    if any(len(rest) > 1 for rest in rests) or any(one[:2] != (key, "In") for one in differing):
        return None
    values = frozenset(value for _, _, each in differing for value in each)
    return Selector((*common.requirements, (key, "In", values)))


def common_part(selectors: Sequence[Selector]) -> Selector:
    """Return the requirements that all selectors have. They match at least what any one matches."""
    first = selectors[0].requirements if selectors else ()
    return Selector(tuple(one for one in first if all(one in s.requirements for s in selectors)))


def includes(wide: Selector, narrow: Selector) -> bool:
    """Return whether ``wide`` certainly matches everything that ``narrow`` matches."""
    return all(
        (key, operator, values) in narrow.requirements
        or (operator == "In" and any(own <= values for own in _allowed_values(narrow, key)))
        for key, operator, values in wide.requirements
    )


def exclude_each_other(one: Selector, other: Selector) -> bool:
    """Return whether the two ask for different values of a label, so that nothing matches both."""
    return any(
        values.isdisjoint(others)
        for key, operator, values in one.requirements
        if operator == "In"
        for others in _allowed_values(other, key)
    )


def _allowed_values(selector: Selector, key: str) -> list[frozenset[str]]:
    return [one[2] for one in selector.requirements if one[:2] == (key, "In")]


def alternatives(selectors: Iterable[Selector]) -> str:
    """Format a list of selectors for a message."""
    return " or ".join(f"`{selector}`" for selector in selectors)


def selector_json(selector: Selector) -> Json:
    """Write a selector as a manifest has it."""
    labels: dict[str, str] = {}
    expressions: list[Json] = []
    for key, operator, values in selector.requirements:
        if operator == "In" and len(values) == 1 and key not in labels:
            (labels[key],) = values
        else:
            listed = {"values": sorted(values)} if values else {}
            expressions.append({"key": key, "operator": operator} | listed)
    fields = {"matchLabels": labels, "matchExpressions": expressions}
    return {name: value for name, value in fields.items() if value}
