"""Writes the file that tells the sidecar which addresses have egress."""

import contextlib
from collections.abc import Iterable

from carp_agent import files
from carp_common.documents import egress_file
from carp_common.documents.egress import Egress


def store_egress_addresses(folder: str, entries: Iterable[Egress]) -> None:
    """Bring the file up to date. If that fails, the next call tries again."""
    path = f"{folder}/{egress_file.EGRESS_FILE}"
    content = egress_file.encode(entry.address for entry in entries if entry.blocks)
    if content == (files.read(path) or b""):
        return
    # The configuration is in the same folder, and its writer reports why that cannot be written.
    with contextlib.suppress(OSError):
        if content:
            files.replace(path, content)
        else:
            files.remove(path)
        files.sync_folder(path)
