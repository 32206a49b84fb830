"""The ingress guide without nodes: the note that leads to it, and where its Traefik sends requests."""

import contextlib
import re
import sys

import pytest

from lab.clusters import ingress, ingress_guide
from lab.clusters.real_cluster import VIP
from lab.fakes.endpoint_slices import endpoint, endpoint_slice
from lab.hosts.namespace import become_root, wait_until
from lab.kube.control_plane import LOCAL_SERVER, READY_S, ControlPlane
from lab.kube.pki import kubeconfig
from lab.kube.plugin import PLUGIN, path_with_kubectl
from lab.kube.services import SERVICE
from tools.programs import find, provide_traefik

pytestmark = [pytest.mark.needs("netns", "kubernetes", "traefik"), pytest.mark.acceptance, pytest.mark.timeout(600)]

POD = "10.244.1.2"
SERVER = """
import http.server
class Answer(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.wfile.write(b"HTTP/1.0 200 OK\\r\\n\\r\\n" + self.connection.getsockname()[0].encode())
http.server.socketserver.TCPServer(("", 80), Answer).serve_forever()
"""
"""It answers with the address to which Traefik has connected."""


@pytest.fixture(scope="module")
def shared_control_plane(crds):
    become_root()
    with contextlib.closing(ControlPlane(crds)) as plane:
        yield plane


def paste(plane, *steps):
    """Run steps of the guide, without the commands that need running pods."""
    script = re.sub(r"(?m)^(curl|.* rollout status) .*", "", ingress_guide.script(*steps))
    variables = [f"HOME={plane.directory}", f"KUBECONFIG={plane._local_admin}", f"PATH={find('kubectl').parent}"]
    plane.namespace.run("env", *variables, "/bin/sh", "-ec", script, timeout_s=3 * READY_S)


def as_account(plane, name, namespace):
    """The beginning of a command line that runs with the rights of a ServiceAccount."""
    user = {"token": plane.token(name, namespace)}
    return ["env", "-i", f"KUBECONFIG={kubeconfig(plane.directory / f'{name}.conf', LOCAL_SERVER, plane.ca, user)}"]


def wait_answers(plane, expected):
    def answers():
        ways = [ingress.Way("127.0.0.1", 8000, host=host) for host in ingress_guide.HOSTS.values()]
        return {ingress.request(plane.namespace, way).node for way in ways}

    wait_until(lambda: answers() == {expected}, READY_S, f"both routes answer {expected!r}", 0.5)


def test_doctor_names_the_guide_and_succeeds_with_and_without_the_right_to_list_classes(agents, control_plane, api):
    plane = control_plane
    ingress_class = {"metadata": {"name": "some"}, "spec": {"controller": "example.com/some"}}
    api.create({"apiVersion": "networking.k8s.io/v1", "kind": "IngressClass"} | ingress_class)
    plane.kubectl("create", "serviceaccount", "reader")
    doctor = [*as_account(plane, "reader", "default"), path_with_kubectl(), PLUGIN, "doctor"]

    def output_with_right_to_read(name, resources):
        plane.kubectl("create", "clusterrole", name, "--verb=get,list", f"--resource={resources}")
        plane.kubectl("create", "clusterrolebinding", name, f"--clusterrole={name}", "--serviceaccount=default:reader")
        output = " ".join(plane.namespace.run(*doctor, check=True, timeout_s=READY_S).split())
        assert "docs/how-to/ingress.md" in output
        return output

    assert "may not list ingressclasses" in output_with_right_to_read("basics", "carpgroups,carpnodes,leases")
    assert "detour.clusterIPs=true" in output_with_right_to_read("classes", "ingressclasses")


def test_traefik_connects_to_cluster_ips_and_a_headless_service_needs_the_annotations(agents, control_plane, api):
    plane = control_plane
    paste(plane, 1, 3, 4)
    cluster_ip = api.get(SERVICE, "web", "default")["spec"]["clusterIP"]
    api.create(endpoint_slice("web", endpoint(POD, "a", conditions={"ready": True}), port=80, port_name="80-80"))
    plane.namespace.ip(f"address add {cluster_ip} dev lo", f"address add {POD} dev lo")
    plane.namespace.start([sys.executable, "-c", SERVER], plane.log_path("web"))
    traefik = [str(provide_traefik()), *ingress_guide.traefik_container()["args"]]
    plane.namespace.start([*as_account(plane, "traefik", "traefik"), *traefik], plane.log_path("traefik"))

    wait_answers(plane, cluster_ip)
    wait_until(lambda: plane.kubectl("get", "ingress,gateway", "-A").count(VIP) == 2, READY_S, "both show the VIP", 1)

    plane.kubectl("delete", "service", "web")
    plane.kubectl("create", "service", "clusterip", "web", "--tcp=80:80", "--clusterip=None")
    wait_until(lambda: "no clusterIP" in plane.log_path("traefik").read_text(), READY_S, "Traefik refuses it", 0.5)
    wait_answers(plane, "")
    exemptions = ["traefik.ingress.kubernetes.io/service.nativelb=false", "traefik.io/service.nativelb=false"]
    plane.kubectl("annotate", "service", "web", *exemptions)
    wait_answers(plane, POD)
