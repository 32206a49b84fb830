"""Lets libraries import their own dependencies only when they first use them (PEP 810).

Libraries import much that our programs never call. The Kubernetes client, for example, loads OAuth
and WebSockets. That was measured at a third of an operator's memory.

Our own imports stay eager unless a module lists them in ``__lazy_modules__``, so a missing or
broken module of ours still shows at the start. The sidecar must not use this module, because an
import would delay its adverts.
"""

import sys


def make_libraries_lazy() -> None:
    """Call this before the program's imports. It has no effect before Python 3.15."""
    if sys.version_info >= (3, 15):
        sys.set_lazy_imports_filter(_may_be_lazy)
        sys.set_lazy_imports("all")


def _may_be_lazy(importer: str | None, imported: str, _names: object) -> bool:
    if importer is None or importer == "__main__":
        return False
    is_listed = imported in getattr(sys.modules.get(importer), "__lazy_modules__", ())
    return is_listed or not importer.startswith("carp_")
