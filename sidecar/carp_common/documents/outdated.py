"""What the programs agree on about a node that is out of date (``carp_agent.node_checks``)."""

DEMOTION_NAME = "outdated"
DEMOTION = 201
"""More than that of maintenance, and less than that of a failing built-in health check."""
ENDPOINT_CHECK = "endpoint"
KUBE_PROXY_CHECK = "kube-proxy"
SERVICE_CHECKS = (ENDPOINT_CHECK, KUBE_PROXY_CHECK)
"""The health checks that the operator gives to the groups of Services."""
SERVICE_CHECK_DEMOTION = 254
"""The penalty in the election if one of them fails. It outweighs the penalties for a cordon and for
maintenance, even in the authentication mode ``Compatible``."""
ENDPOINT_CHECK_PERIOD = "500ms"
