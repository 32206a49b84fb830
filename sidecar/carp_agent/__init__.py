"""The sidecar's link to Kubernetes: configuration down, status up. Holds a token and no capability."""

import carp_compat  # noqa: F401 - old imports keep working

__version__ = "0.4.0"
