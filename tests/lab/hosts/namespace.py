"""Network namespaces for the lab, shared with the demo, and the error that all lab helpers raise."""

__all__ = ["COMMAND_TIMEOUT_S", "LabError", "Namespace", "become_root", "wait_until"]

import os
import time

from carp_sidecar.demo.real.namespace import COMMAND_TIMEOUT_S, Namespace, NamespaceError, enter_user_namespace

LabError = NamespaceError

_SHORTEST_PAUSE_S = 0.01
_LONGEST_PAUSE_S = 0.1


def wait_until(probe, timeout_s, what, every_s=None):
    """Poll ``probe`` until it returns a true value, and return that value. Raises LabError after ``timeout_s``.

    Without ``every_s``, each pause is a tenth of the time so far. Tests wait for most of their time, and constant
    polling would take the processor from the programs that they wait for.
    """
    began = time.monotonic()
    while not (result := probe()):
        waited_s = time.monotonic() - began
        if waited_s > timeout_s:
            raise LabError(f"{what}: not within {timeout_s:g} s")
        pause_s = min(max(waited_s / 10, _SHORTEST_PAUSE_S), _LONGEST_PAUSE_S)
        time.sleep(pause_s if every_s is None else every_s)
    return result


def become_root() -> None:
    """Enter a user namespace in which we are root, when we are not root anyway.

    Only while this process has one thread.
    """
    if os.geteuid() != 0:
        try:
            enter_user_namespace()
        except OSError as error:
            raise LabError(
                f"cannot enter a user namespace: {error.strerror}; be root, or start under `unshare -Ur`"
            ) from error
