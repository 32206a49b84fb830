#!/usr/bin/env python3
"""An operator that dies right before its n-th write to the API server (``KUBECARP_CRASH=3``).

Its last words are what it would write.
"""

import os
import sys
import threading
from typing import Any

from carp_operator.__main__ import main
from carp_operator.kube.api import Api

NUMBER = int(os.environ.get("KUBECARP_CRASH", "0"))
EXIT_CODE = 99
LAST_WORDS = "died at "

request = Api.request
one_at_a_time = threading.Lock()
"""Else a death would let through, or not, what other threads were writing."""
written = 0


def crashing_request(self: Api, method: str, path: str, *args: Any, **kwargs: Any) -> Any:
    """The real one, until it is time."""
    global written  # noqa: PLW0603  one process, one count
    if method == "GET":
        return request(self, method, path, *args, **kwargs)
    with one_at_a_time:
        written += 1
        if written == NUMBER:
            print(f"{LAST_WORDS}{method} {path}", file=sys.stderr, flush=True)
            os._exit(EXIT_CODE)
        return request(self, method, path, *args, **kwargs)


if __name__ == "__main__":
    Api.request = crashing_request  # type: ignore[method-assign]
    sys.exit(main(["run", *sys.argv[1:]], prog_name="carp-operator"))
