"""Sample clusters and objects for the tests of ``kubectl carp``, and a run of its doctor."""

from unit.operator.fake_cluster import NODES, FakeApi, carp_node, group, lease, members, node, run


def config_map(name, data):
    return {"kind": "ConfigMap", "metadata": {"name": name}, "data": data}


def cilium(**settings):
    return config_map(
        "cilium-config",
        {"kube-proxy-replacement": "true"} | {key.replace("_", "-"): text for key, text in settings.items()},
    )


def doctor(*bodies, forbidden=()):
    api = FakeApi(node("node-a", address="10.0.0.11"), *bodies)
    api.forbidden = set(forbidden)
    code, out, err = run(api, "doctor")
    assert not err
    return code, " ".join(out.split())


INGRESS = {"kind": "IngressClass", "metadata": {"name": "traefik"}}


def detour(name, **status):
    body = carp_node(name)
    body["status"]["detour"] = {"active": True, "probing": True} | status
    return body


def healthy(*more: dict[str, object]) -> FakeApi:
    bodies = [group("intranet", *members()), *map(node, NODES), *(carp_node(name) for name in NODES), lease(), *more]
    return FakeApi(*bodies)
