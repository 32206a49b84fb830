"""Fuzz targets for documents.

These are configurations, CarpNodes as the agent reads them, and objects as the operator and ``kubectl carp`` read them.
"""

import contextlib
import copy
import io
import json
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from carp_agent.apply.document import KeyName, Settings, render_untrusted
from carp_agent.apply.key_pair import open_untrusted
from carp_agent.carpnode import parse_event_untrusted, parse_list_untrusted
from carp_agent.errors import BadResponse
from carp_common.documents.json_types import Json
from carp_common.documents.schema import salvage
from carp_common.objects import k8s
from carp_operator.api.errors import BadObject, OperatorError
from carp_operator.api.group import read_group
from carp_operator.api.node import read_carp_node, read_node
from carp_operator.cli.health.evaluation import evaluate
from carp_operator.cli.model.snapshot import Snapshot, read_event, read_group_snapshot, read_operator
from carp_operator.cli.show.documents import as_text, status_document
from carp_operator.cli.show.views import render_status
from carp_operator.cli.terminal import Screen
from carp_protocol.errors import ConfigError
from carp_protocol.settings.agent import read_agent_document
from carp_protocol.settings.config import SidecarConfig
from carp_protocol.settings.reader import read_document
from carp_protocol.settings.writer import key_texts, to_document
from carp_sidecar.importer.keepalived.command import convert
from carp_sidecar.importer.keepalived.expansion import NotKeepalived
from lab.fakes.keepalived_configurations import CONFIGURATIONS, read_toml
from lab.hosts.sidecar import KEY, group, to_toml
from lab.kube.sealing import PRIVATE_KEY, seal_keys
from unit.operator import fake_cluster as fake

ROOT = Path(__file__).resolve().parents[2]

NAME = "a"
HOSTILE: tuple[Any, ...] = (
    None, True, False, 0, -1, 2**63, 2**200, 1.5, float("inf"), float("nan"), "", "*", "a", "\x1b[2J", "\ud800",
    "x" * 300, "10.0.0.1/33", "fe80::1%eth0", "1970-01-01T00:00:00Z",
    "9999-99-99", "99999999999999999999h", "[bold]", [], {}, [[]], [None], [{}], {"": None}, {"name": None},
)  # fmt: skip


def _places(value: Any) -> Iterator[tuple[Any, Any]]:
    """Every container and key in a document."""
    for key in list(value) if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ():
        yield value, key
        yield from _places(value[key])


def bend(document: Any, data: bytes) -> Any:
    """Return the document with some values replaced, removed or duplicated, as the input bytes dictate."""
    bent = copy.deepcopy(document)
    for at in range(0, len(data) - 2, 3):
        places = list(_places(bent))
        if not places:
            break
        container, key = places[(data[at] << 8 | data[at + 1]) % len(places)]
        what = data[at + 2] % (len(HOSTILE) + 2)
        if what < len(HOSTILE):
            container[key] = copy.deepcopy(HOSTILE[what])
        elif what == len(HOSTILE):
            del container[key]
        elif isinstance(container, list):
            container.append(copy.deepcopy(container[key]))
        else:
            container[f"{key}2"] = copy.deepcopy(container[key])
    return bent


# ---- configurations -------------------------------------------------------------------------------------------


def _no_file(path: str) -> bytes:
    raise ValueError(f"{path} cannot be read")


def _configuration(document: Any) -> None:
    try:
        config = read_document(document, load_key=_no_file)
    except ConfigError as error:
        told = error
    else:
        _written_and_read(config)
        return
    assert told.problems
    assert all(problem.message for problem in told.problems)
    str(told).encode()


def _written_and_read(config: SidecarConfig) -> None:
    try:
        written = to_document(config, key_texts)
    except ValueError as error:
        # A password that is not text cannot be written to a document.
        assert "password" in str(error) or "text" in str(error)  # noqa: PT017
        return
    assert read_document(json.loads(json.dumps(written)), load_key=_no_file) == config


def _whole() -> Json:
    checks: list[Json] = [
        {"name": "w", "http_get": {"port": 80, "path": "/x", "headers": [{"name": "H", "value": "v"}]}, "period": "2s"}
    ]
    checks += [
        {"name": "t", "tcp_socket": {"port": 1}, "demotion": "Exclude"},
        {"name": "e", "exec": {"command": ["true"]}},
    ]
    strict = {"mode": "Strict", "key": KEY, "accept_keys": ["00" * 32]}
    one = group(
        authentication=strict, health_checks=checks, preemption={"enabled": True, "delay": "3s"}, hook=["true", "x"]
    )
    two = group(
        "old",
        2,
        advertisement_interval="1s",
        authentication={"mode": "Compatible", "key": "secret", "dialect": "OpenBSD"},
    )
    three = group(
        "uni", 3, authentication=strict, peers={"mode": "Unicast", "addresses": ["10.0.0.2"]}, virtual_mac=False
    )
    del three["interface"]
    return {"node": "n", "generation": 7, "group": [one, two, three | {"interface_pattern": "^en"}]}


def json_seeds() -> list[bytes]:
    return [json.dumps(_whole()).encode(), b"{}", b"\x00\x05\x01", b"\x00\x21\x0b\x00\x30\x10"]


def json_configuration(data: bytes) -> None:
    """Input that is not JSON is used to mutate a configuration that has every setting."""
    try:
        document = json.loads(data.decode())
    except (ValueError, RecursionError):
        document = bend(_whole(), data)
    if isinstance(document, dict):
        _configuration(document)


def toml_seeds() -> list[bytes]:
    everything = "".join(f"{name} = {to_toml(value)}\n" for name, value in _whole().items())
    return [everything.encode(), *(path.read_bytes() for path in sorted((ROOT / "examples").rglob("*.toml")))]


def toml_configuration(data: bytes) -> None:
    with contextlib.suppress(ValueError, RecursionError):
        _configuration(tomllib.loads(data.decode()))


# ---- the agent ------------------------------------------------------------------------------------------------

SETTINGS = Settings(NAME, metrics_address="", probe_port=0)


def _carp_node() -> Json:
    shown = {"mode": "Strict", "owner": "uid-web", "sign": "key-1", "accept": ["key-0"]}
    checks = [{"name": "w", "httpGet": {"port": 80}, "period": "2s"}]
    one = {
        "name": "web",
        "vhid": 1,
        "addresses": ["10.0.0.1"],
        "advskew": 16,
        "authentication": shown,
        "healthChecks": checks,
    }
    metadata = {"name": NAME, "uid": "u", "generation": 3, "resourceVersion": "12"}
    spec = {"rollCall": 1, "groups": [one, one | {"name": "b", "vhid": 2}], "keys": {"version": "1", "sealed": "AAAA"}}
    return {"metadata": metadata, "spec": spec, "status": {}}


class _EveryKey(dict[KeyName, str]):
    """The operator has sent all keys, whatever their names are."""

    def __contains__(self, _: object) -> bool:
        return True

    def __missing__(self, _: KeyName) -> str:
        return KEY


def carp_node_seeds() -> list[bytes]:
    listed = {"metadata": {"resourceVersion": "12"}, "items": [_carp_node()]}
    return [
        json.dumps(listed).encode(),
        json.dumps({"type": "MODIFIED", "object": _carp_node()}).encode(),
        b"\x00\x09\x03",
    ]


def carp_node(data: bytes) -> None:
    """The input is tried as a list, as a line of a watch, and as mutations of an object from the API server."""
    with contextlib.suppress(BadResponse):
        parse_list_untrusted(data, NAME)
    with contextlib.suppress(BadResponse):
        parse_event_untrusted(data, NAME)
    bent = {"type": "MODIFIED", "object": bend(_carp_node(), data)}
    with contextlib.suppress(BadResponse):
        node = parse_event_untrusted(json.dumps(bent).encode(), NAME).node
        if node:
            read_agent_document(render_untrusted(node, _EveryKey(), SETTINGS)[0], load_key=_no_file)


def sealed_seeds() -> list[bytes]:
    return [seal_keys(NAME, {("u", "k"): KEY})["sealed"].encode(), b"", b"AAAA"]


def sealed(data: bytes) -> None:
    assert open_untrusted(PRIVATE_KEY, "another context", data.decode("latin-1")) == {}


# ---- the operator and kubectl carp ----------------------------------------------------------------------------


def _objects() -> Json:
    return {
        "group": fake.group("web", *fake.members()),
        "node": fake.node("node-a"),
        "carpNode": fake.carp_node("node-a", fake.report("web")),
        "lease": fake.lease(),
        "event": fake.event("web", "MasterChanged", "a note"),
    }


def object_seeds() -> list[bytes]:
    return [b"", b"\x00\x04\x03", b"\x00\x21\x0d\x00\x30\x19", json.dumps(_objects()).encode()]


def objects(data: bytes) -> None:
    """Only spec and status are mutated. The API server has validated what Kubernetes defines, such as metadata."""
    body = _objects()
    own = bend([{part: body[kind][part] for part in ("spec", "status")} for kind in ("group", "carpNode")], data)
    for kind, parts in zip(("group", "carpNode"), own, strict=False):
        body[kind] |= parts if isinstance(parts, dict) else {}
    with contextlib.suppress(BadObject):
        read_group(body["group"])
    with contextlib.suppress(OperatorError):
        nodes, carp_nodes = read_node(body["node"]), read_carp_node(body["carpNode"])
        read_event(salvage(k8s.Event, body["event"]))
        groups = (read_group_snapshot(body["group"]),)
        snapshot = Snapshot(
            groups=groups,
            nodes={nodes.name: nodes},
            carp_nodes={carp_nodes.name: carp_nodes},
            operator=read_operator(body["lease"]),
        )
        verdict = evaluate(snapshot, fake.NOW)
        shown = io.StringIO()
        Screen(shown).show(*render_status(verdict, snapshot, fake.NOW, wide=True))
        assert "\x1b" not in shown.getvalue(), "what is in an object reaches the terminal as a command"
        for output in ("json", "yaml"):
            as_text(status_document(verdict, snapshot), output)


# ---- configurations of keepalived -----------------------------------------------------------------------------


def keepalived(data: bytes) -> None:
    """The output must be a valid configuration, whatever the input was."""
    with contextlib.suppress(NotKeepalived):
        read_toml(
            convert("a", data.decode("utf-8", "replace"), host="a", read_files=lambda _: [("b", "priority 1")])[0]
        )


def keepalived_seeds() -> Iterator[bytes]:
    """Yield real configurations, and samples of rarely used syntax."""
    yield from (path.read_bytes() for path in CONFIGURATIONS)
    yield (
        b"$A= \\\n vrrp_instance V$I { \\\n @a virtual_router_id $I \\\n"
        b" virtual_ipaddress { 10.0.0.$I/24 dev e$I } }\n~SEQ(I, 1, 3) $A\n"
    )
    yield (
        b"include b\nvrrp_instance $_BANG { ~LST({I, J}, {1, 2}, {3, 4}) priority ${I}$J\n"
        b"virtual_routes { src ::1 to ::2 gw fe80::1 } }"
    )
