"""Reads a stored status into a dataclass, as its table of fields describes it.

Another release may have written the status. So unknown fields are ignored, limits are not checked,
and a missing field leaves its attribute at the default.
"""

from collections.abc import Callable, Mapping
from typing import Any, Generic, TypeVar

from carp_common.status.fields import Field, Flag, ListOf, Number, Record, Text, Time

_Value = TypeVar("_Value")
_Convert = Callable[[Any], Any]
_SCALARS: Mapping[type[Field], _Convert] = {Text: str, Time: str, Number: int, Flag: bool}


class Reader(Generic[_Value]):
    """Builds instances of ``target`` from the objects that ``record`` describes.

    An attribute comes from the field of the same name, as ``interface_mac`` from ``interfaceMac``.
    ``sources`` has the exceptions by attribute:

    * the path of another field, such as ``"unknownHosts"`` or ``"demotion.total"``,
    * a path and a function that converts the field's value, or
    * None if the caller of ``read`` supplies the attribute, although a field has its name.

    A path that the table lacks raises KeyError at once, and not when a status arrives.
    """

    def __init__(
        self, target: type[_Value], record: Record, /, **sources: str | tuple[str, _Convert] | None
    ) -> None:
        self._target = target
        self._steps: dict[str, list[tuple[str, str, _Convert]]] = {}
        """The field, attribute and conversion of each source, by its enclosing field or ""."""
        same_names = {name: record.json_names.get(name) for name in target.__annotations__}
        for attribute, source in (same_names | sources).items():
            if source is None:
                continue
            path, convert = (source, None) if isinstance(source, str) else source
            outer, _, name = path.rpartition(".")
            parent = record.fields[outer] if outer else record
            assert isinstance(parent, Record)
            field = parent.fields[name]
            step = (name, attribute, convert or _conversion(field, path))
            self._steps.setdefault(outer, []).append(step)

    def read(self, entry: Mapping[str, Any], /, **values: Any) -> _Value:
        """Parse one object. Raise one of ``PARSE_ERRORS`` if it is malformed.

        ``values`` are for the attributes that have no field, or whose field is missing or empty.
        """
        for outer, steps in self._steps.items():
            if part := entry.get(outer) if outer else entry:
                for name, attribute, convert in steps:
                    if name in part and ((value := part[name]) or value == 0):
                        values[attribute] = convert(value)
        return self._target(**values)


def _conversion(field: Field, path: str) -> _Convert:
    if isinstance(field, Record):
        raise TypeError(f"{path} contains objects; give its Reader a function that converts them")
    if isinstance(field, ListOf):
        convert = _conversion(field.item, path)
        return lambda items: tuple(map(convert, items))
    return _SCALARS[type(field)]
