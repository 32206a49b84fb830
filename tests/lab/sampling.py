"""The mark ``sampled(count)``: `make test` runs so many cases of a parametrized test, and the others are slow."""

from collections import defaultdict

import pytest

DEFAULT_COUNTS = {"virtual": 1, "simulation": 2}
"""In these folders every case plays a whole scenario, so their tests are sampled without the mark."""
_NOT_QUICK = ("slow", "acceptance", "timing")


def choose(cases, count):
    """Return the positions of ``count`` cases. Each one has the most values that no earlier choice has.

    A case is a dictionary of parameters. Among equals the first one wins, so the choice is the same in each run.
    """
    # pytest passes the same object to all cases that share a value, and not every value can be hashed.
    left = {place: {(name, id(value)) for name, value in case.items()} for place, case in enumerate(cases)}
    chosen, seen = [], set()
    while left and len(chosen) < count:
        chosen.append(max(left, key=lambda place: len(left[place] - seen)))
        seen.update(left.pop(chosen[-1]))
    return chosen


def mark_the_rest_slow(items):
    """Give the mark ``slow`` to the cases that are not in the sample of their test."""
    by_test = defaultdict(list)
    for item in items:
        mark = item.get_closest_marker("sampled")
        count = mark.args[0] if mark else DEFAULT_COUNTS.get(item.path.parent.name)
        if count and hasattr(item, "callspec") and not any(map(item.get_closest_marker, _NOT_QUICK)):
            by_test[item.function, count].append(item)
    for (_, count), cases in by_test.items():
        chosen = choose([case.callspec.params for case in cases], count)
        for place, case in enumerate(cases):
            if place not in chosen:
                case.add_marker(pytest.mark.slow)
