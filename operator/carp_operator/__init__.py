"""The Kubernetes operator of kubecarp: it turns CarpGroups into what each node runs, and reports what the nodes see."""

import carp_compat  # noqa: F401 - old imports keep working

__version__ = "0.4.0"
