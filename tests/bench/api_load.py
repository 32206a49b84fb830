"""Counts the requests that the agents and the operator send to a fake API server in a large cluster.

It also gives Services ten and a hundred times the usual number of each of their parts, and shows
how the processor time grows. Run it with ``make bench-scale ARGS=--requests``.
"""

import asyncio
import gc
import json
import ssl
import tempfile
import threading
import time
from collections import Counter
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from ipaddress import ip_address
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

from bench import results
from carp_agent.kube.kubeapi import ApiConnection, ApiHealth, Server
from carp_agent.view.services import frontends, read_service_untrusted, read_slice_untrusted
from carp_agent.view.view_file import ViewFile
from carp_common.documents.detour_view import VIEW_FILE, encode_frontend
from carp_common.runtime.logs import Log
from carp_operator.api.pod import Pod, read_endpoints
from carp_operator.controller.cache import Cache, Kind
from carp_operator.controller.watch import relist
from carp_operator.kube.api import Api
from carp_operator.marks.pods import choose_pods
from lab.fakes.endpoint_slices import endpoint, endpoint_slice, service
from lab.fakes.service_world import ServiceWorld
from lab.hosts.namespace import wait_until
from lab.kube.objects import node
from lab.kube.pki import Authority, kubeconfig

SERVICES = 1000
GROUPS = 32
REFUSED_EVERY = 5
VLAN = {"interface": {"name": "eth0"}, "network": {"subnets": ["10.78.0.0/16"]}}
USUAL = {"ports": 3, "pods": 10, "slices": 1, "external IPs": 1, "source ranges": 3, "labels": 5, "annotations": 5}


def address(first, number):
    return str(ip_address(first) + number)


def with_history(body, size):
    """Real objects have managedFields, and Nodes list their images. ``size`` bytes stand in for those."""
    fields = {f"f:field{number:06}": {} for number in range(size // 20)}
    body["metadata"] |= {
        "uid": body["metadata"]["name"],
        "resourceVersion": "1",
        "managedFields": [{"fieldsV1": fields}],
    }
    return body


def service_with_slices(number, counts):
    """A Service with an address of kubecarp, and its EndpointSlices."""
    name = f"s{number}"
    ports = [{"name": f"p{port}", "port": 1000 + port} for port in range(counts["ports"])]
    labels = {f"label-{label}": "x" for label in range(counts["labels"])}
    body = service(
        name, address("10.78.0.1", number), clusterIPs=[address("10.96.0.2", number)], ports=ports, selector=labels
    )
    body["spec"]["externalIPs"] = [address("10.80.0.0", 256 * number + one) for one in range(counts["external IPs"])]
    body["spec"]["loadBalancerSourceRanges"] = [
        f"{address('172.16.0.0', 256 * one)}/24" for one in range(counts["source ranges"])
    ]
    body["metadata"] |= {
        "labels": labels,
        "annotations": {f"example.com/a{one}": "x" for one in range(counts["annotations"])},
    }
    slices = []
    for part in range(counts["slices"]):
        pods = []
        for pod in range(part * counts["pods"], (part + 1) * counts["pods"]):
            target = {"kind": "Pod", "namespace": "default", "name": f"{name}-{pod}", "uid": f"{number:018}{pod:018}"}
            conditions = {"ready": True, "serving": True, "terminating": False}
            pods.append(
                endpoint(
                    address("10.128.0.0", 1024 * number + pod), f"n{pod % 100}", targetRef=target, conditions=conditions
                )
            )
        slices.append(endpoint_slice(name, *pods, port=part + 1) | {"ports": ports})
    return body, slices


def cluster_objects(nodes):
    """The text of every object, by the plural of its kind."""
    world = ServiceWorld()
    for group in range(GROUPS):
        world.apply_group(f"g{group}", *(address("10.78.0.1", 32 * group + one) for one in range(32)), **VLAN)
    world.settle()
    carp_node = world.objects[Kind.CARP_NODE]["a"]
    assert len(carp_node["spec"]["groups"]) == GROUPS
    made = [service_with_slices(number, USUAL) for number in range(SERVICES)]
    objects = {
        "nodes": [with_history(node(f"n{number}", address("10.1.0.1", number)), 8000) for number in range(nodes)],
        "carpnodes": [with_history(carp_node | {"metadata": {"name": f"n{number}"}}, 1000) for number in range(nodes)],
        "carpgroups": world.objects[Kind.GROUP].values(),
        "services": [with_history(body, 1000) for body, _ in made],
        "endpointslices": [with_history(part, 500) for _, slices in made for part in slices],
    }
    return {
        kind: [json.dumps(body, separators=(",", ":")).encode() for body in bodies] for kind, bodies in objects.items()
    }


class StandIn(BaseHTTPRequestHandler):
    """Lists the objects page by page. Its watches stay silent."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def do_GET(self):
        url = urlsplit(self.path)
        query = dict(parse_qsl(url.query))
        counts = self.server.counts
        if "watch" in query:
            self.send_response(200)
            self.end_headers()
            self.server.ended.wait()
            self.close_connection = True
            return
        counts["requests"] += 1
        is_refused = self.server.refuses and counts["requests"] % REFUSED_EVERY == 0
        is_selected = query.get("labelSelector") not in ("kubecarp.io/spread", "kubecarp.io/reset-after")
        items = self.server.objects.get(url.path.rpartition("/")[2], []) if is_selected else []
        start = int(query.get("continue", 0))
        end = start + int(query.get("limit", len(items)))
        metadata = json.dumps({"resourceVersion": "1000000", "continue": str(end) if end < len(items) else ""})
        body = (
            b"{}" if is_refused else b'{"metadata":%s,"items":[%s]}' % (metadata.encode(), b",".join(items[start:end]))
        )
        counts["bytes"] += len(body)
        self.send_response(429 if is_refused else 200)
        if is_refused:
            self.send_header("Retry-After", "1")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def run_agent(url, ca, folder):
    """Until the view of the detour is complete."""
    (folder / "token").write_text("token")
    server = Server(url, token_file=str(folder / "token"), ca_file=str(ca))
    view = ViewFile(
        str(folder), "n1", lambda: ApiConnection(server, ApiHealth(None), "bench"), Log("error"), cluster_ips=False
    )
    view.start()
    wait_until((folder / VIEW_FILE).exists, 300, "the agent has a view", 0.2)
    view.end()


def run_operator(url, ca, folder):
    """The lists that the leader reads every five minutes."""
    api = Api(str(kubeconfig(folder / "config", url, ca, {"token": "token"})), quick=True)
    asyncio.run(relist(api, Cache(), "kubecarp-system", services=True))


def count(program, objects, *, refuses):
    with tempfile.TemporaryDirectory() as name, ThreadingHTTPServer(("127.0.0.1", 0), StandIn) as server:
        authority = Authority(Path(name))
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(*authority.issue("server", "server", hosts=["127.0.0.1"]))
        server.socket = context.wrap_socket(server.socket, server_side=True)
        server.objects = objects
        server.refuses = refuses
        server.counts = Counter()
        server.ended = threading.Event()
        threading.Thread(target=server.serve_forever, daemon=True).start()
        program(f"https://127.0.0.1:{server.server_port}", authority.certificate, Path(name))
        server.ended.set()
        server.shutdown()
        return server.counts


def requests_table():
    rows = []
    for nodes in (100, 500):
        objects = cluster_objects(nodes)
        for name, program in (("one agent", run_agent), ("the operator", run_operator)):
            calm = count(program, objects, refuses=False)
            busy = count(program, objects, refuses=True)
            rows.append(
                [
                    nodes,
                    name,
                    calm["requests"],
                    f"{calm['bytes'] / 1e6:.1f}",
                    busy["requests"],
                    f"{busy['bytes'] / 1e6:.1f}",
                ]
            )
    return results.markdown(
        ["nodes", "lists of", "requests", "MB", f"requests if 1 in {REFUSED_EVERY} is refused", "MB"], rows
    )


def work_of_agent(made):
    for body, slices in made:
        parts = [read_slice_untrusted("n1", part) for part in slices]
        for frontend in frontends(body["metadata"]["name"], read_service_untrusted(body), parts, "n1", ""):
            encode_frontend(frontend)


def work_of_operator(made):
    world = ServiceWorld()
    world.pool("lan", "10.78.0.0/16", group=VLAN)
    for body, _ in made:
        world.cache.put(Kind.SERVICE, body)
    assert world.plan_services().groups
    endpoints = [one for _, slices in made for part in slices for one in read_endpoints(part)]
    pods = {Pod(namespace="default", name="", uid=one.pod_uid, version="") for one in endpoints if one.host == "n1"}
    choose_pods(pods, endpoints, {"n2"}, ())


def processor_ms(work, made):
    """The best of three runs. The garbage collector would count the objects of the benchmark too."""
    gc.collect()
    gc.freeze()
    times_s = []
    for _ in range(3):
        began_s = time.thread_time()
        work(made)
        times_s.append(time.thread_time() - began_s)
    return 1000 * min(times_s)


def growth_table():
    cases = {"nothing": {}} | {part: {part: usual} for part, usual in USUAL.items()}
    rows = []
    for name, grown in (cases | {"all of them": USUAL}).items():
        row = [name]
        for factor in (10, 100):
            if factor == 100 and grown is USUAL:  # A Service would have 100 000 pods.
                row += ["", ""]
                continue
            made = [
                service_with_slices(number, USUAL | {part: factor * usual for part, usual in grown.items()})
                for number in range(20)
            ]
            row += [f"{processor_ms(work, made):.0f}" for work in (work_of_agent, work_of_operator)]
        rows.append(row)
    return results.markdown(
        ["20 Services with more", "10 times: agent, ms", "operator, ms", "100 times: agent, ms", "operator, ms"], rows
    )


def main():
    tables = {"requests": requests_table(), "growth": growth_table()}
    results.save("api_load", tables, lambda document: "\n".join(document.values()))
    print(*tables.values(), sep="\n")
    return 0
