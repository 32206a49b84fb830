"""Runs copies of the detour's part ``ProxyLag``, which stand for further nodes with the same kube-proxy.

    python scale_proxy_lag.py DETOUR_FOLDER COUNT

They read the view of a real detour. Their statuses are written to ``STATUS_FILE`` in that folder every second.
"""

import json
import sys
import time
from pathlib import Path

from carp_agent import files
from carp_common.documents.detour_view import VIEW_FILE, decode_untrusted
from carp_detour.avoid.proxy_lag import ProxyLag

STATUS_FILE = "copies.json"


def main(folder, count):
    parts = []
    known = {}
    while True:
        view = decode_untrusted((folder / VIEW_FILE).read_bytes(), known)
        # One copy starts in each round, so that they do not all read the rules at the same moment.
        if len(parts) < count:
            parts.append(ProxyLag())
        for part in parts:
            part.update(view, None)
            part.tick()
        files.replace(str(folder / STATUS_FILE), json.dumps([part.status() for part in parts]).encode())
        time.sleep(1)


if __name__ == "__main__":
    main(Path(sys.argv[1]), int(sys.argv[2]))
