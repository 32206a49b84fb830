"""Finds the pods and containers among the objects that the chart renders."""

from collections.abc import Iterator

from chart.helm import one_of
from lab.kube.kube_client import Json


def pods(objects: list[Json]) -> Iterator[tuple[str, Json]]:
    """Every pod of the chart: the name of what makes it, and its spec."""
    for one in objects:
        if one["kind"] in ("Deployment", "DaemonSet"):
            yield one["metadata"]["name"], one["spec"]["template"]["spec"]
        elif one["kind"] == "Pod":
            yield one["metadata"]["name"], one["spec"]


def containers(objects: list[Json]) -> dict[str, Json]:
    return {container["name"]: container for _, spec in pods(objects) for container in spec["containers"]}


def node_pod(objects: list[Json]) -> Json:
    spec: Json = one_of(objects, "DaemonSet")["spec"]["template"]["spec"]
    return spec
