"""Chooses the cases of a parametrized test that `make test` runs, and those that CI runs.

With the mark ``sampled(count)``, `make test` runs so many cases, and the others are slow.
"""

import re
from collections import Counter, defaultdict

import pytest

DEFAULT_COUNTS = {"virtual": 1, "simulation": 2}
"""In these folders every case plays a whole scenario, so their tests are sampled without the mark."""
VIRTUAL_CASES_IN_CI = 3
"""So many cases of a test on the virtual clock run in CI, apart from those that add a kind."""
LEFT_OUT = "KUBECARP_LEFT_OUT"
"""The variable that names a file, in which a run of pytest notes the result of ``count_left_out``."""
_WORD = re.compile(r"[A-Za-z][^/+,]*")
"""A word of a test's ID. It excludes the pieces of a sweep cell's name, which has hyphens too."""
_NOT_IN_CI = ("acceptance", "timing")
_NOT_QUICK = ("slow", *_NOT_IN_CI)


def in_ci(values, *kept):
    """Return ``values`` as the cases of a test. CI runs those in ``kept``, and `make acceptance` the others."""
    assert all(value in values for value in kept), "a kept value is not among the values"
    return [value if value in kept else pytest.param(value, marks=pytest.mark.acceptance) for value in values]


def choose(cases, count, first=0):
    """Return the positions of ``count`` cases. After ``first``, each has the most values that no earlier choice has.

    A case is a dictionary of parameters. Among equals the first one wins, so the choice is the same in each run.
    """
    # pytest passes the same object to all cases that share a value, and not every value can be hashed.
    left = {place: {(name, id(value)) for name, value in case.items()} for place, case in enumerate(cases)}
    chosen, seen = [first], left.pop(first)
    while left and len(chosen) < count:
        chosen.append(max(left, key=lambda place: len(left[place] - seen)))
        seen.update(left.pop(chosen[-1]))
    return chosen


def kinds_of(case):
    """Return the words in the ID of a case, such as ``Compatible`` or ``IPv6``, without those that pytest made up."""
    made_up = "|".join(["True", "False", "None", *(rf"{name}\d+" for name in case.callspec.params)])
    return {word for word in case.callspec.id.split("-") if _WORD.fullmatch(word) and not re.fullmatch(made_up, word)}


def mark_the_rest_slow(items):
    """Give the mark ``slow`` to the cases that are not in the sample of their test.

    In the folders of ``DEFAULT_COUNTS``, the tests take turns with the kinds that they share, and every kind is kept.
    """
    by_test = defaultdict(list)
    for item in items:
        mark = item.get_closest_marker("sampled")
        count = mark.args[0] if mark else DEFAULT_COUNTS.get(item.path.parent.name)
        if count and hasattr(item, "callspec") and not any(map(item.get_closest_marker, _NOT_QUICK)):
            by_test[item.function, count].append(item)
    uses = defaultdict(Counter)
    rest = []
    for (_, count), cases in by_test.items():
        folder = cases[0].path.parent.name
        first = _least_used(cases, uses[folder]) if folder in DEFAULT_COUNTS else 0
        chosen = choose([case.callspec.params for case in cases], count, first)
        uses[folder].update(kind for place in chosen for kind in kinds_of(cases[place]))
        rest += [case for place, case in enumerate(cases) if place not in chosen]
    for case in rest:
        folder = case.path.parent.name
        if folder in DEFAULT_COUNTS and not kinds_of(case) <= uses[folder].keys():
            uses[folder].update(kinds_of(case))
        else:
            case.add_marker(pytest.mark.slow)


def _least_used(cases, uses):
    return min(range(len(cases)), key=lambda place: sum(uses[kind] for kind in kinds_of(cases[place])))


def mark_repetitions_for_acceptance(items):
    """Give the mark ``acceptance`` to the slow cases of ``tests/virtual`` that only vary or combine other cases.

    A test keeps each of its kinds in CI, and with the mark ``sampled`` all its cases.
    """
    by_test = defaultdict(list)
    for item in items:
        is_exempt = any(map(item.get_closest_marker, ("sampled", *_NOT_IN_CI)))
        if item.path.parent.name == "virtual" and hasattr(item, "callspec") and not is_exempt:
            by_test[item.function].append(item)
    for cases in by_test.values():
        cases.sort(key=lambda case: bool(case.get_closest_marker("slow")))
        kinds = set()
        for rank, place in enumerate(choose([case.callspec.params for case in cases], len(cases))):
            case = cases[place]
            if rank >= VIRTUAL_CASES_IN_CI and kinds_of(case) <= kinds and case.get_closest_marker("slow"):
                case.add_marker(pytest.mark.acceptance)
            kinds |= kinds_of(case)


def count_left_out(items):
    """Return how many cases `make test` leaves to `make test-slow`, and how many to `make acceptance`."""
    in_ci = [item for item in items if not any(map(item.get_closest_marker, _NOT_IN_CI))]
    return sum(bool(item.get_closest_marker("slow")) for item in in_ci), len(items) - len(in_ci)
