"""The discovery documents that kopf reads before it watches, and a wait for the end of its threads."""

import threading

from carp_operator.kube.api import Json

ENDS_S = 30.0
"""kopf needs some seconds to stop."""


def resources(*names: str) -> Json:
    verbs = ["get", "list", "watch"]
    return {
        "resources": [
            {"name": name, "singularName": "", "kind": name, "namespaced": name == "secrets", "verbs": verbs}
            for name in names
        ]
    }


VERSION = {"groupVersion": "kubecarp.io/v1alpha1", "version": "v1alpha1"}
DISCOVERY: dict[str, Json] = {
    "/api": {"versions": ["v1"]},
    "/api/v1": resources("nodes", "secrets", "namespaces", "events"),
    "/apis": {"groups": [{"name": "kubecarp.io", "versions": [VERSION], "preferredVersion": VERSION}]},
    "/apis/kubecarp.io/v1alpha1": resources("carpgroups", "carpnodes"),
}


def no_thread_is_left() -> None:
    for thread in threading.enumerate():
        if thread.name == "kopf":
            thread.join(ENDS_S)
            assert not thread.is_alive()
