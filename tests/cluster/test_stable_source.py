"""Egress works with the privileges that the chart gives, and with the EndpointSlices of the real controller."""

import pytest

from lab.clusters.cluster_egress import ANNOTATION, pods_of, wait_reason, wait_sources
from lab.kube.services import assigned
from lab.traffic.source_server import Caller, source_server
from lab.traffic.web_server import web_service

pytestmark = [
    pytest.mark.needs("machines", "kubernetes", "kubelet", "kube-proxy", "containerd", "buildah"),
    pytest.mark.timeout(420),
]


def test_the_pods_of_all_nodes_connect_from_the_address_of_their_service(web):
    web.apply(web_service("web", annotations={ANNOTATION: "true"}))
    (address,) = assigned(web.api)
    wait_reason(web, "web")
    with source_server(web.client.namespace):
        wait_sources([Caller(pod, web.client.address(), address) for pod in pods_of(web, "web").values()])
