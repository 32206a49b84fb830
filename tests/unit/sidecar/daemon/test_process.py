"""What a sidecar asks of the system before it runs."""

import resource

import pytest

from carp_sidecar.daemon import process


@pytest.mark.parametrize(
    "granted, most, asked",
    [
        (1024, 524_288, [(32768, 524_288)]),
        (1024, 2048, [(2048, 2048)]),
        (1024, resource.RLIM_INFINITY, [(32768, resource.RLIM_INFINITY)]),
        (65536, 65536, []),
        (resource.RLIM_INFINITY, resource.RLIM_INFINITY, []),
    ],
)
def test_the_file_limit_is_raised_for_hundreds_of_interfaces(
    granted: int, most: int, asked: list[object], monkeypatch: pytest.MonkeyPatch
) -> None:
    taken: list[object] = []
    monkeypatch.setattr(resource, "getrlimit", lambda _: (granted, most))
    monkeypatch.setattr(resource, "setrlimit", lambda _, limits: taken.append(limits))
    process._raise_file_limit()
    assert taken == asked
