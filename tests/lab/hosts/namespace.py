"""Network namespaces for the lab, shared with the demo, and the error that all lab helpers raise."""

__all__ = ["COMMAND_TIMEOUT_S", "LabError", "Namespace", "become_root", "wait_until"]

import os

from carp_sidecar.demo.real.namespace import (
    COMMAND_TIMEOUT_S,
    Namespace,
    NamespaceError,
    enter_user_namespace,
    wait_until,
)

LabError = NamespaceError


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
