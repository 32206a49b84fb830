"""Where the API server is, and how a client proves who it is.

Inside a pod, that is two files and two variables. We read them ourselves, because importing the
``kubernetes`` package would cost each operator 18 MB. Only ``kubeconfig.py`` needs that package.
"""

import os
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

SERVICE_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")


@dataclass(slots=True)
class Configuration:
    """The settings of the connection to one API server."""

    host: str
    """The URL of the server."""
    authorization: Callable[[], str | None] = lambda: None
    """Returns the header ``Authorization``. Tokens expire, so call it for each request."""
    verify_ssl: bool = True
    ssl_ca_cert: str | None = None
    cert_file: str | None = None
    key_file: str | None = None
    tls_server_name: str | None = None
    proxy: str | None = None


def server_of_pod() -> str:
    """Return the URL of the API server, or an empty string outside a pod with a ServiceAccount."""
    host = os.environ.get("KUBERNETES_SERVICE_HOST")
    port = os.environ.get("KUBERNETES_SERVICE_PORT")
    if not (host and port and os.access(SERVICE_ACCOUNT / "token", os.F_OK)):
        return ""
    return f"https://[{host}]:{port}" if ":" in host else f"https://{host}:{port}"


def load_service_account() -> Configuration | None:
    """Return the configuration of the pod's ServiceAccount, or None if there is none."""
    server = server_of_pod()
    if not server:
        return None
    from urllib.request import getproxies

    proxies = getproxies()
    return Configuration(
        server,
        # The kubelet replaces the file before the token expires.
        lambda: f"Bearer {(SERVICE_ACCOUNT / 'token').read_text().strip()}",
        ssl_ca_cert=str(SERVICE_ACCOUNT / "ca.crt"),
        proxy=proxy_for(server, proxies.get("https") or proxies.get("all"), proxies.get("no")),
    )


def proxy_for(server: str, proxy: str | None, no_proxy: str | None) -> str | None:
    """Return ``proxy``, unless the list ``no_proxy`` exempts the server."""
    if not proxy:
        return None
    # Unlike the standard library, this function knows networks, such as that of the Services.
    from kubernetes.client.rest import should_bypass_proxies

    return None if should_bypass_proxies(server, no_proxy or "") else proxy
