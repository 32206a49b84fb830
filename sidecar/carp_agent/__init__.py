"""``carp-agent`` connects the CARP daemon of one Kubernetes node to the API server.

The daemon, ``carp-sidecar``, runs in the same pod and knows nothing of Kubernetes. The agent writes
the sidecar's configuration from the node's CarpNode object, and reports the sidecar's state in the
status of that object. It has a service account token but no Linux capabilities, while the sidecar
has capabilities but no token. Start reading at ``agent.py``.
"""

import carp_compat  # noqa: F401 - old imports keep working

__version__ = "0.4.0"
