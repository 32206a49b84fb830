"""The daemon around carp_protocol: sockets, netlink, clocks and files of a host. It knows nothing of Kubernetes."""

__all__ = ["__version__"]

import carp_compat  # noqa: F401 - old imports keep working

__version__ = "0.4.0"
