"""The three-way merge of an object, its former Helm values and its current ones.

For each field and each entry of a list, the newest change wins:

- If only the values have changed, the object follows them.
- If only the object was edited, the edit stays.
- If both have changed, the new value replaces the edit. But a value that was merely dropped takes
  no edit with it.

Server-side apply cannot do this, because our lists of addresses are atomic. As sets, they would
keep for good the entries that users had applied before that change of the CRD.

None stands for a field or an entry that is absent.
"""

import json
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from carp_common.documents.json_types import Json

_KEYS = "name", "node", "key", "operator"
"""The fields that identify an entry of a list: a check, a header, a priority or an expression."""
_SHOWN = 100


@dataclass(slots=True)
class Merge:
    """Merges one object, and describes where its edits and its values disagree."""

    canonical: Callable[[str], str] = str
    """Returns one spelling for all texts that mean the same entry of a list."""
    kept: list[str] = field(default_factory=list)
    """The edits that stay although the values say something else."""
    replaced: list[str] = field(default_factory=list)
    """The edits that a new value replaces."""

    def merge(self, path: str, former: Any, value: Any, actual: Any) -> Any:
        """Return what the field at ``path`` becomes."""
        if actual in (former, value):
            return value
        if former is None and value is None:
            return actual
        if type(former) is not type(actual) and actual is not None:
            former = None  # The record of the former values is an annotation that users can edit.
        kinds = {type(one) for one in (value, actual) if one is not None}
        if actual is not None and kinds == {dict}:
            merged = self._merge_maps(path, former or {}, value or {}, actual)
            return merged if merged or value is not None else None
        # The words of a command make sense only together.
        if isinstance(actual, list) and kinds == {list} and not path.endswith(".command"):
            entries = self._merge_lists(path, former or [], value or [], actual)
            return entries if entries or value is not None else None
        if value is None:
            return actual
        is_secret = ".httpHeaders" in path
        old, new = ("hidden", "different") if is_secret else (_shown(actual), _shown(value))
        if value == former:
            self.kept.append(f"{path} is {old} after an edit, but {new} in the Helm values")
            return actual
        self.replaced.append(f"{path} was {old}, and is now {new} as in the Helm values")
        return value

    def _merge_maps(self, path: str, former: Json, value: Json, actual: Json) -> Json:
        merged = {
            key: self.merge(f"{path}.{key}", former.get(key), value.get(key), actual.get(key))
            for key in actual | value
        }
        return {key: one for key, one in merged.items() if one is not None}

    def _merge_lists(
        self, path: str, former: list[Any], value: list[Any], actual: list[Any]
    ) -> list[Any]:
        """Keep the order of the object, and append the entries that are new in the values."""
        formers, values, actuals = map(self._by_identity, (former, value, actual))
        merged = []
        for key in actuals | values:
            entries = formers.get(key), values.get(key), actuals.get(key)
            if not isinstance(entries[2] or entries[1], dict) and key in actuals:
                # The entries can differ only in their spelling.
                merged.append(actuals[key] if key in values or key not in formers else None)
            elif key not in values and entries[0] != entries[2]:
                merged.append(actuals[key])  # Its edited fields alone would be no valid entry.
            elif key not in actuals and entries[0] == entries[1]:
                self.kept.append(
                    f"{path} lacks {key[0]} after an edit, but the Helm values list it"
                )
            else:
                merged.append(self.merge(f"{path}[{key[0]}]", *entries))
        return [entry for entry in merged if entry is not None]

    def _by_identity(self, entries: list[Any]) -> dict[tuple[str, int], Any]:
        counts = Counter[str]()
        found: dict[tuple[str, int], Any] = {}
        for entry in entries:
            label = self.canonical(entry) if isinstance(entry, str) else _label(entry)
            counts[label] += 1
            found[label, counts[label]] = entry
        return found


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
