"""A change of a file is noticed at once, and without inotify by polling."""

import contextlib
import sys
import time
from pathlib import Path

import pytest

from carp_common.runtime.atomic_files import replace_file
from carp_common.runtime.file_changes import changes


@pytest.mark.parametrize("change", [lambda path: replace_file(path, b"new"), Path.unlink], ids=["new", "gone"])
def test_a_change_ends_the_wait(tmp_path, change):
    path = tmp_path / "view.json"
    path.write_text("old")
    with contextlib.closing(changes(path, 3600)) as changed:
        next(changed)
        change(path)
        assert next(changed) is None


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has inotify")
def test_another_file_does_not_end_the_wait(tmp_path):
    with contextlib.closing(changes(tmp_path / "view.json", 0.3)) as changed:
        next(changed)
        replace_file(tmp_path / "status.json", b"new")
        began = time.monotonic()
        next(changed)
        assert time.monotonic() - began >= 0.3


def test_a_folder_that_cannot_be_watched_is_polled(tmp_path):
    changed = changes(tmp_path / "missing" / "view.json", 3600)
    assert [next(changed) for _ in range(3)] == [None] * 3
