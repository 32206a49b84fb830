"""Lets the groups that poll the kernel at the same moment share its answers.

The kernel reports no change of most sysctls, and we do not subscribe to routes. So each group polls
them every few seconds. Nearly all groups ask the same questions, such as whether the host has a
default route.
"""

from collections.abc import Callable, Hashable
from typing import Any, TypeVar, cast

_Result = TypeVar("_Result")


class Poll:
    """Asks each question once, until ``clear``. A new object therefore gives current answers."""

    def __init__(self) -> None:
        self.round = 0
        """How often ``clear`` was called."""
        self._answers: dict[tuple[object, Hashable], object] = {}

    def read(self, function: Callable[[Any], _Result], argument: Hashable) -> _Result:
        """Return ``function(argument)``. The caller must not change the result."""
        question = function, argument
        if question not in self._answers:
            self._answers[question] = function(argument)
        return cast(_Result, self._answers[question])

    def clear(self) -> None:
        """Forget all answers."""
        self._answers.clear()
        self.round += 1
