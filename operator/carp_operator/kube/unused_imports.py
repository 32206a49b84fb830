"""Keeps the ``kubernetes`` package from importing libraries for features that we do not use.

Its ``__init__`` imports everything. WebSockets and the login with OpenID Connect bring requests
and oauthlib with them, which cost each operator 5 MB, and the plugin a tenth of its start.
"""

import sys
from importlib import import_module
from types import ModuleType

_UNUSED = ("kubernetes.stream", "oauthlib", "oauthlib.oauth2", "requests_oauthlib")


def import_kubernetes() -> None:
    """Import the package while empty modules stand in for the unused ones."""
    placeholders = {name: ModuleType(name) for name in _UNUSED if name not in sys.modules}
    for placeholder in placeholders.values():
        vars(placeholder)["OAuth2Session"] = None  # The package imports this by name.
    sys.modules.update(placeholders)
    try:
        import_module("kubernetes")
    finally:
        for name in placeholders:
            del sys.modules[name]


def restore_openid_connect() -> None:
    """Give the loader of kubeconfigs its real libraries, with which it renews such a login."""
    import_module("oauthlib.oauth2")
    vars(import_module("kubernetes.config.kube_config")).update(
        oauthlib=import_module("oauthlib"),
        OAuth2Session=import_module("requests_oauthlib").OAuth2Session,
    )
