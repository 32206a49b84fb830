"""Lists of names in messages."""

import pytest

from carp_common.runtime.enumerations import join_names


@pytest.mark.parametrize(
    "names, options, text",
    [
        ("", {}, ""),
        ("a", {}, "a"),
        ("abc", {"limit": 3}, "a, b and c"),
        ("abc", {"last": ", "}, "a, b, c"),
        ("abcde", {"limit": 2, "last": ", "}, "a, b and 3 more"),
        ("abc", {"limit": 1, "rest": "others"}, "a and others"),
    ],
)
def test_names_are_joined(names, options, text):
    assert join_names(names, **options) == text
