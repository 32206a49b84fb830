"""Finds the pods and containers among the objects that the chart renders."""

from collections.abc import Iterator

from chart.helm import one_of
from lab.kube.kube_client import Json


def pods(objects: list[Json]) -> Iterator[tuple[str, Json]]:
    """Every pod of the chart: the name of what makes it, and its spec."""
    for one in objects:
        if one["kind"] in ("Deployment", "DaemonSet", "Job"):
            yield one["metadata"]["name"], one["spec"]["template"]["spec"]
        elif one["kind"] == "Pod":
            yield one["metadata"]["name"], one["spec"]


def containers(objects: list[Json]) -> dict[str, Json]:
    return {container["name"]: container for _, spec in pods(objects) for container in spec["containers"]}


def node_pod(objects: list[Json]) -> Json:
    spec: Json = one_of(objects, "DaemonSet")["spec"]["template"]["spec"]
    return spec


def assert_least_privileges(objects):
    for name, container in containers(objects).items():
        security = container["securityContext"]
        assert security["allowPrivilegeEscalation"] is False, name
        assert security["readOnlyRootFilesystem"] is True, name
        assert security["capabilities"]["drop"] == ["ALL"], name
        assert not security.get("privileged"), name
        added = security["capabilities"].get("add", [])
        if name in ("sidecar", "detour"):
            assert (security["runAsUser"], added) == (0, ["NET_ADMIN", "NET_RAW"])
            assert security["seccompProfile"] in (
                {"type": "RuntimeDefault"},
                {"type": "Localhost", "localhostProfile": "kubecarp/sidecar.json"},
            )
        else:
            assert (security["runAsUser"], security["runAsGroup"], security["runAsNonRoot"], added) == (
                65532,
                65532,
                True,
                [],
            ), name
    for name, spec in pods(objects):
        assert spec["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}, name
        assert not spec.get("hostPID"), name
        assert not spec.get("hostIPC"), name
