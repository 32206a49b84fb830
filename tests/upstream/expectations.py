"""Lists the tests of Kubernetes that cannot pass, and compares results with that list."""

CANNOT_PASS = [
    (
        "should handle load balancer cleanup finalizer",
        ("defaults", "spread", "metallb"),
        "It expects the finalizer of the cloud controller manager, and there is no cloud resource to clean up.",
    ),
    (
        "switch session affinity for LoadBalancer service with Local traffic policy",
        ("defaults", "metallb"),
        "It expects answers from pods on several nodes, and without spread one node serves the address.",
    ),
    (
        "should work after restarting kube-proxy",
        ("services", "services-alone"),
        "It deletes the pods of kube-proxy, which is a plain process in the lab.",
    ),
    (
        "should work after restarting apiserver",
        ("services", "services-alone"),
        "It deletes the pod of the API server, which is a plain process in the lab.",
    ),
    (
        "should be rejected for evicted pods",
        ("services", "services-alone"),
        "It waits for an eviction, and the kubelets of the lab enforce no limits of disk space.",
    ),
]
"""Words from the name of a test, the parts in which it cannot pass, and the reason."""


def reason(part, test):
    """Return why a test cannot pass in a part, or None if it has to pass."""
    return next((why for words, parts, why in CANNOT_PASS if words in test and part in parts), None)


def problem(part, test, state):
    """Return what is wrong with a result, or None. ``state`` is Ginkgo's, or None if the test has no result."""
    if state is None:
        return "no result"
    if reason(part, test) is None:
        return None if state == "passed" else state
    if state == "passed":
        return "passed, so remove it from tests/upstream/expectations.py"
    return None if state in ("failed", "skipped") else state
