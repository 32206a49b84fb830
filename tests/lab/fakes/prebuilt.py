"""Builds a cluster in memory once, and gives each test a copy. Letting a new one settle takes far longer."""

import functools
import io
import pickle
import sys

from carp_operator.controller.cache import Cache


class _Pickler(pickle.Pickler):
    def reducer_override(self, value):
        if type(value) is not Cache:
            return NotImplemented
        # The tables of handlers contain closures, and a new Cache makes its own.
        return Cache, (), {name: field for name, field in vars(value).items() if not name.endswith("_by_kind")}


def prebuilt(build):
    """Decorate a function whose result depends only on the ``repr`` of its arguments, and whose log no test reads."""
    stored = {}

    @functools.wraps(build)
    def copy(*arguments, **options):
        if sys.gettrace():  # `make mutate` has to learn which lines each test depends on.
            return build(*arguments, **options)
        key = repr((arguments, options))
        if key not in stored:
            file = io.BytesIO()
            _Pickler(file).dump(build(*arguments, **options))
            stored[key] = file.getvalue()
        return pickle.loads(stored[key])  # noqa: S301 - this process has written it

    return copy
