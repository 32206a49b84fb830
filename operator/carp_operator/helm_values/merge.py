"""The three-way merge of an object, its former Helm values and its current ones.

For each field and each entry of a list, the newest change wins:

- If only the values have changed, the object follows them.
- If only the object was edited, the edit stays.
- If both have changed, the new value replaces the edit. But a value that was merely dropped takes
  no edit with it, and no address of an edit is ever replaced.

Server-side apply cannot do this, because our lists of addresses are atomic. As sets, they would
keep for good the entries that users had applied before that change of the CRD.

None stands for a field or an entry that is absent.
"""

import json
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import takewhile
from typing import Any

from carp_common.documents.json_types import Json
from carp_operator.api.rules import ACTION_FIELDS

_KEYS = "name", "node", "key", "operator"
"""The fields that identify an entry of a list: a check, a header, a priority or an expression."""
_KIND = frozenset({*ACTION_FIELDS, "name", "pattern"})
"""The fields that exclude each other: the actions of a check, and the ways to name an interface."""
_ADDRESSES = "spec.addresses"
_SHOWN = 100

_Entries = dict[tuple[str, int], Any]
"""The entries of a list, by their label and by how often that label has occurred."""


@dataclass(slots=True)
class Merge:
    """Merges one object, and describes where its edits and its values disagree."""

    canonical: Callable[[str], str] = str
    """Returns one spelling for all texts that mean the same entry of a list."""
    keeps_edits: bool = False
    """Whether an edit wins if the former value of its field is unknown."""
    kept: list[str] = field(default_factory=list)
    """The edits that stay although the values say something else."""
    overtaken: list[str] = field(default_factory=list)
    """What has become of the edits whose values have changed too."""

    def merge(self, path: str, former: Any, value: Any, actual: Any) -> Any:
        """Return what the field at ``path`` becomes."""
        if actual in (former, value):
            return value
        if type(former) is not type(actual) and actual is not None:
            former = None  # The record of the former values is an annotation that users can edit.
        if former is None and value is None:
            return actual
        if isinstance(actual, dict) and isinstance(value, dict | None):
            merged = self._merge_maps(path, former or {}, value, actual)
        elif isinstance(actual, list) and isinstance(value, list | None):
            merged = self._merge_lists(path, former or [], value, actual)
        else:
            return self._choose(path, former, value, actual)
        return merged if merged or value is not None else None

    def _choose(self, path: str, former: Any, value: Any, actual: Any) -> Any:
        """Return the value or the edit as a whole."""
        if value is None:
            return actual
        is_secret = ".httpHeaders" in path
        old, new = ("hidden", "different") if is_secret else (_shown(actual), _shown(value))
        if value == former or (self.keeps_edits and not former):
            self.kept.append(f"{path} is {old} after an edit, but {new} in the Helm values")
            return actual
        self.overtaken.append(f"{path} was {old}, and is now {new} as in the Helm values")
        return value

    def _merge_maps(self, path: str, former: Json, value: Json | None, actual: Json) -> Any:
        """Merge field by field.

        The API server refuses a check with two actions, and an interface with a name and a pattern.
        So if the values and the object differ in those fields, one side provides all of them.
        """
        if (
            value
            and value.keys() & _KIND != actual.keys() & _KIND
            and path.endswith((".interface", "]"))
        ):
            maps = former, value, actual
            kinds = [{key: one[key] for key in one.keys() & _KIND} for one in maps]
            rests = [{key: one[key] for key in one.keys() - _KIND} for one in maps]
            kind = kinds[1] if kinds[0] == kinds[2] else self._choose(path, *kinds)
            return self._merge_maps(path, *rests) | kind
        value = value or {}
        merged = {
            key: self.merge(f"{path}.{key}", former.get(key), value.get(key), actual.get(key))
            for key in actual | value
        }
        return {key: one for key, one in merged.items() if one is not None}

    def _merge_lists(
        self, path: str, former: list[Any], value: list[Any] | None, actual: list[Any]
    ) -> Any:
        formers, values, actuals = map(self._by_identity, (former, value or [], actual))
        added = [key for key in actuals if key not in formers and key not in values]
        has_new = bool(values.keys() - formers.keys() - actuals.keys())
        # Both have put something else in the place of one entry, such as another zone.
        is_contested = added and has_new and formers.keys() - values.keys() - actuals.keys()
        if is_contested and path == _ADDRESSES:
            names = ", ".join(label for label, _ in added)
            self.overtaken.append(f"{path} keeps {names} from an edit, beside the new Helm values")
        elif path.endswith(".command") or (is_contested and not path.endswith(".healthChecks")):
            # The words of a command make sense only together.
            return self._choose(path, former, value, actual)
        order = _order(formers, values, actuals)
        merged = (self._merge_entry(path, key, formers, values, actuals) for key in order)
        return [entry for entry in merged if entry is not None]

    def _merge_entry(self, path: str, key: tuple[str, int], *lists: _Entries) -> Any:
        former, value, actual = (entries.get(key) for entries in lists)
        if actual is None and former == value:
            self.kept.append(f"{path} lacks {key[0]} after an edit, but the Helm values list it")
            return None
        # Apart from maps and routes, entries with one label differ only in their spelling.
        if actual is not None and not (isinstance(actual, dict) or path.endswith(".routes")):
            return None if value is None and former is not None else actual
        if value is None and actual != former:
            return actual  # Its edited fields alone would be no valid entry.
        return self.merge(f"{path}[{key[0]}]", former, value, actual)

    def _by_identity(self, entries: list[Any]) -> _Entries:
        counts = Counter[str]()
        found: _Entries = {}
        for entry in entries:
            label = self.canonical(entry) if isinstance(entry, str) else _label(entry)
            if isinstance(entry, str) and " via " in entry:  # A route, of IPv4 or IPv6.
                label = entry.partition(" via ")[0] + " (IPv6)" * (":" in entry)
            counts[label] += 1
            found[label, counts[label]] = entry
        return found


def _order(formers: _Entries, values: _Entries, actuals: _Entries) -> list[tuple[str, int]]:
    """Return the keys of a merged list. The order can matter, as in ``preferredNodes``."""
    if not formers:
        return list(actuals | values)
    if [key for key in formers if key in values] != [key for key in values if key in formers]:
        first = takewhile(lambda key: key not in formers | values, actuals)
        return list(dict.fromkeys((*first, *values, *actuals)))
    # The order of the object stays, and a new value follows all values that are before it.
    order = list(actuals)
    place = 0
    for key in values:
        if key not in order:
            order.insert(place, key)
        place = max(place, order.index(key) + 1)
    return order


def without_defaults(schema: Json, former: Any, actual: Any) -> Any:
    """Return ``actual`` without the fields that only the API server has set.

    They would otherwise count as edits. ``former`` are the values that were applied, and ``schema``
    is the field's schema from the CRD.
    """
    if isinstance(actual, list):
        formers = {_label(entry): entry for entry in (former if isinstance(former, list) else ())}
        items = schema.get("items", {})
        return [without_defaults(items, formers.get(_label(one)), one) for one in actual]
    if not isinstance(actual, dict):
        return actual
    former = former if isinstance(former, dict) else {}
    written = {}
    for key, value in actual.items():
        field_schema = schema.get("properties", {}).get(key, {})
        rest = without_defaults(field_schema, former.get(key), value)
        if key in former or rest != field_schema.get("default"):
            written[key] = rest
    return written


def _label(entry: Any) -> str:
    names = [str(entry[key]) for key in _KEYS if key in entry] if isinstance(entry, dict) else []
    return " ".join(names) or json.dumps(entry, sort_keys=True)


def _shown(value: Any) -> str:
    if value is None:
        return "not set"
    if "httpHeaders" in (text := json.dumps(value, ensure_ascii=False)):
        return "a check with headers"  # A header may have a password.
    return text if len(text) <= _SHOWN else f"{text[:_SHOWN]}..."
