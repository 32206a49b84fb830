"""The agent's folder under the systemd unit."""

import os
import stat
from pathlib import Path

from carp_sidecar.runtime.permissions import share_folder


def test_a_folder_is_shared_where_the_set_group_id_bit_is_forbidden(tmp_path, monkeypatch):
    chmod = Path.chmod

    def restricted(path, mode):
        if mode & stat.S_ISGID:
            raise PermissionError
        chmod(path, mode)

    monkeypatch.setattr(Path, "chmod", restricted)
    share_folder(tmp_path / "agent", os.getgid(), 0o2770)
    assert stat.S_IMODE((tmp_path / "agent").stat().st_mode) == 0o770
