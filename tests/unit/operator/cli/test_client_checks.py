"""``kubectl carp doctor`` connects to the Services. Here the results are made up, except on the loopback interface."""

import errno
import itertools
import socket
from types import SimpleNamespace

import pytest

from carp_operator.api.errors import OperatorError
from carp_operator.cli.access.cluster import Cluster
from carp_operator.cli.checks import client_checks, share_checks
from carp_operator.cli.checks.client_checks import connect
from unit.operator.fake_cluster import NODES, FakeApi, carp_node, group, members, node, run, service

NO_POD = {"service": "default/web", "reason": "NoReadyPod", "message": "Service default/web has no ready pod"}


def web(address="10.0.0.5", name="web", **spec):
    body = service(name, address)
    body["spec"] |= {"selector": {"app": "web"}} | spec
    return body


def policy(name, **labels):
    metadata = {"name": name, "namespace": "default"}
    return {"kind": "NetworkPolicy", "metadata": metadata, "spec": {"podSelector": {"matchLabels": labels}}}


def doctor(monkeypatch, error, *bodies, flags=(), is_node=False, exit_code=0):
    tried = []
    monkeypatch.setattr(client_checks, "is_local", lambda _: is_node)
    monkeypatch.setattr(client_checks, "connect", lambda *target: tried.append(target) or error)
    code, out, _ = run(FakeApi(*map(node, NODES), group("lan", *members()), *bodies), "doctor", *flags)
    assert code == exit_code
    return tried, " ".join(out.split())


def test_it_connects_to_one_tcp_port_of_each_address_that_kubecarp_serves(monkeypatch):
    ports = [{"port": 443}, {"port": 80}, {"port": 53, "protocol": "UDP"}]
    foreign = web(name="foreign")
    foreign["status"]["conditions"] = []
    services = [web(ports=ports), web(name="dns", ports=ports[2:]), web("10.0.0.6", "elsewhere"), foreign]
    tried, out = doctor(monkeypatch, 0, *services)
    assert tried == [("10.0.0.5", 80)]
    assert out.endswith(
        "1 address of a Service answers from this computer; not tried, for lack of a TCP port: default/dns"
    )
    assert doctor(monkeypatch, 0, *services, flags=["--no-connect"])[0] == []


def test_on_a_node_it_says_that_an_answer_proves_nothing_about_the_network(monkeypatch):
    assert client_checks.is_local("127.0.0.1")
    assert not client_checks.is_local("192.0.2.255")
    this_node = node("node-a")
    this_node["status"]["addresses"] = [{"type": "InternalIP", "address": "10.0.0.1"}]
    assert "on a computer outside the cluster" in doctor(monkeypatch, 0, web(), this_node, is_node=True)[1]


@pytest.mark.parametrize(
    "error, bodies, words",
    [
        (errno.ECONNREFUSED, [web()], "refuses connections from this computer; check that the pods listen"),
        (errno.ECONNREFUSED, [web(), group("lan", *members(), unserved=[NO_POD])], "has no ready pod"),
        (errno.ECONNREFUSED, [web(selector={})], "an EndpointSlice lists"),
        (errno.ENETUNREACH, [web()], "it has no route"),
        (errno.ETIMEDOUT, [web()], "does not answer from this computer; check the firewall of node-a"),
        (errno.ETIMEDOUT, [web(loadBalancerSourceRanges=["10.1.0.0/16"])], "check its loadBalancerSourceRanges"),
        (errno.ETIMEDOUT, [web(), policy("deny"), policy("other", app="db")], "check the NetworkPolicy deny, the"),
    ],
)
def test_a_service_without_an_answer_is_a_note_with_its_likely_causes(monkeypatch, error, bodies, words):
    _, out = doctor(monkeypatch, error, *bodies)
    assert out.startswith("default/web (note): 10.0.0.5:80 ")
    assert words in out


def test_pods_that_do_not_start_are_named_to_a_user_who_cannot_read_the_status(monkeypatch):
    def refuse(_cluster):
        raise OperatorError("you may not list carpnodes")

    workload = SimpleNamespace(name="kubecarp", ready=0)
    problem = SimpleNamespace(workload=workload, code="ErrImagePull", message="its image is missing")
    monkeypatch.setattr(Cluster, "carp_nodes", refuse)
    monkeypatch.setattr(Cluster, "pod_problems", lambda _cluster: [problem])
    _, out = doctor(monkeypatch, 0, web(), exit_code=1)
    assert out.startswith("kubecarp: its image is missing status (note): not checked")


def test_a_group_without_a_master_comes_first_and_fails_the_command(monkeypatch):
    _, out = doctor(monkeypatch, errno.ETIMEDOUT, web(), group("lan", *members(master="")), exit_code=1)
    assert out.startswith("lan: ")
    assert "no working node has the address" in out


def test_a_real_connection():
    with socket.socket() as server:
        server.bind(("127.0.0.1", 0))
        assert connect(*server.getsockname()) == errno.ECONNREFUSED
        server.listen()
        assert connect(*server.getsockname()) == 0


def spread(**slots):
    master = carp_node("node-a")
    nodes = [{"name": f"node-{name}", "slots": count} for name, count in slots.items()]
    master["status"]["detour"] = {"active": True, "spread": [{"addresses": ["10.0.0.5"], "nodes": nodes}]}
    return master


def test_it_names_the_node_whose_share_does_not_answer(monkeypatch):
    monkeypatch.setattr(share_checks, "connect_in_slots", lambda _address, _port, slots: int(len(slots) == 112))
    _, out = doctor(monkeypatch, 0, web(), spread(a=200, b=112, c=200))
    assert "10.0.0.5:80 does not answer the clients that are spread to node-b; check the route back" in out
    assert "answers from this computer" not in out


def test_it_blames_no_node_for_failures_that_do_not_repeat(monkeypatch):
    errors = itertools.chain([errno.ETIMEDOUT] * 4, itertools.repeat(0))
    monkeypatch.setattr(share_checks, "connect_in_slots", lambda _, _port, slots: len(slots) == 112 and next(errors))
    assert "has failed 4 of 12 connections" in doctor(monkeypatch, 0, web(), spread(a=200, b=112, c=200))[1]


@pytest.mark.parametrize("error", [errno.ETIMEDOUT, errno.ECONNREFUSED])
@pytest.mark.parametrize("slots", [{"a": 0, "b": 512}, {"a": 256, "b": 256}])
def test_if_no_node_answers_it_says_what_a_network_policy_sees(monkeypatch, error, slots):
    monkeypatch.setattr(share_checks, "connect_in_slots", lambda *_: error)
    _, out = doctor(monkeypatch, error, web(), spread(**slots), policy("guard"))
    assert "node-b, so the NetworkPolicy guard sees the address of the client" in out
