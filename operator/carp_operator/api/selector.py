"""Label selectors with the semantics of Kubernetes' metav1.LabelSelector."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Self

from carp_common.objects import k8s
from carp_operator.api.errors import BadObject


@dataclass(frozen=True, slots=True)
class Selector:
    """Requirements on labels, all of which must be met. An empty selector matches everything."""

    requirements: tuple[tuple[str, str, frozenset[str]], ...] = ()
    """Each requirement is a key, an operator and a set of values."""

    @classmethod
    def from_spec(cls, spec: k8s.LabelSelector) -> Self:
        """Convert matchLabels and matchExpressions. Raise BadObject for an unknown operator."""
        requirements = [(key, "In", frozenset({value})) for key, value in spec.match_labels.items()]
        for entry in spec.match_expressions:
            if entry.operator not in _OPERATORS:
                raise BadObject(
                    f"a selector has the operator {entry.operator!r}; the operators are "
                    f"{', '.join(_OPERATORS)}"
                )
            requirements.append((entry.key, entry.operator, frozenset(entry.values)))
        return cls(tuple(requirements))

    def matches(self, labels: Mapping[str, str]) -> bool:
        """Return whether these labels meet all requirements."""
        return all(
            _OPERATORS[operator](labels.get(key), values)
            for key, operator, values in self.requirements
        )

    def __str__(self) -> str:
        """Format the selector as the option ``--selector`` of kubectl takes it."""
        return ",".join(_format_requirement(*requirement) for requirement in self.requirements)


def _format_requirement(key: str, operator: str, values: frozenset[str]) -> str:
    if operator == "Exists":
        return key
    if operator == "DoesNotExist":
        return f"!{key}"
    listed = ",".join(sorted(values))
    if operator == "In" and len(values) == 1:
        return f"{key}={listed}"
    return f"{key} {operator.lower()} ({listed})"


_OPERATORS: dict[str, Callable[[str | None, frozenset[str]], bool]] = {
    "In": lambda label, values: label in values,
    "NotIn": lambda label, values: label not in values,
    "Exists": lambda label, _values: label is not None,
    "DoesNotExist": lambda label, _values: label is None,
}
