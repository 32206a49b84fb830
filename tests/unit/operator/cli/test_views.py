"""describe and drain --simulate: every fact of a group, and what would move where."""

import json
import shlex
import shutil
import subprocess
from dataclasses import replace
from typing import Any

import pytest
import yaml

from carp_operator.cli.model.snapshot import read_group_snapshot
from carp_operator.cli.show.detail import capture_command
from carp_operator.groups.status.successor import successor
from carp_protocol.settings.config import Dialect, Mode
from unit.operator.cli.samples import healthy
from unit.operator.fake_cluster import (
    NODES,
    FakeApi,
    FakeClock,
    Refused,
    carp_node,
    entry,
    event,
    group,
    member,
    members,
    node,
    report,
    run,
    service,
    silent_operator,
)


def described(*bodies: dict[str, Any]) -> str:
    code, out, err = run(FakeApi(*map(node, NODES), *bodies), "describe", "intranet")
    assert (code, err) == (0, "")
    return out


def test_describe_tells_every_fact() -> None:
    spec = {
        "authentication": {"mode": "Compatible", "dialect": "OpenBSD", "secretRef": {"name": "mine"}},
        "preemption": {"enabled": True},
        "peers": {"mode": "Unicast"},
        "onCordon": "Keep",
        "macAddress": "Interface",
        "healthChecks": [{"name": "web"}, {"name": "db"}],
    }
    text = described(group("intranet", *members(), addresses=("10.0.0.5", "fd00::5"), spec=spec))
    for line in (
        "Group:         intranet (VHID 1)",
        "Addresses:     10.0.0.5\n               fd00::5",
        "Master:        node-a on eth0, for 1h (since 2026-03-01T11:00:00Z)",
        "Successor:     node-b",
        "Mode:          Compatible, an advert every 1s, to each member (unicast)",
        "MAC:           that of the interface",
        "Preemption:    a better member takes the addresses back",
        "On cordon:     stays on the node",
        "Checks:        web and db",
        "Key:           from your Secret mine",
        "Transitions:   3 changes of the master",
    ):
        assert f"{line}\n" in text


def test_describe_lists_members_with_their_reasons() -> None:
    text = described(
        group(
            "intranet",
            *members(
                node_b={
                    "ready": False,
                    "state": "Unknown",
                    "reason": "NodeNotReady",
                    "message": "the node is not ready",
                }
            ),
        ),
        node("node-c", maintenance=True, cordoned=True),
    )
    assert "Members, the best first (2 of 3 could have the addresses):" in text
    assert "  node-b   Unknown   1h    239        0          eth0        the node is not ready\n" in text
    assert "started; maintenance, cordoned\n" in text


def test_describe_says_that_more_members_are_there_than_listed() -> None:
    assert "\n  and 97 more\n" in described(group("intranet", *members(), memberCount=100))


def test_describe_tells_conditions_and_events_in_order() -> None:
    events = [event("intranet", f"Reason{age}", "told", age_s=age) for age in range(60, 660, 60)]
    text = described(group("intranet", *members(), conditions={"Degraded": ("True", "NoBackup", "nobody")}), *events)
    assert "  Degraded     yes   1h    NoBackup: see above\n" in text
    assert "What to look at:\n  NoBackup   nobody\n" in text
    assert "Events (the last 8 of 10):\n  8m ago   Reason480: told\n" in text
    assert text.index("Reason480") < text.index("Reason60:")


@pytest.mark.parametrize(
    "sign, accept, late, said",
    [
        (
            "key-1",
            ("key-2",),
            "v0",
            "made by the operator; is being replaced, step 1 of 3 (accept the new key), waiting for node-a",
        ),
        ("key-2", ("key-1",), "v1", "made by the operator; is being replaced, step 2 of 3 (sign with the new key)"),
        (
            "key-2",
            (),
            "v0",
            "made by the operator; the newest key settings have not reached every node yet, waiting for node-a",
        ),
        ("key-2", (), "v1", "made by the operator"),
    ],
)
def test_describe_knows_how_far_a_rotation_is(sign: str, accept: tuple[str, ...], late: str, said: str) -> None:
    one = carp_node("node-a", report("intranet", version=late), entries=(entry("intranet", sign=sign, accept=accept),))
    assert f"Key:           {said}\n" in described(group("intranet", *members()), one)


def test_describe_prints_a_document_for_scripts() -> None:
    api = FakeApi(
        group("intranet", *members()),
        *map(node, NODES),
        event("intranet", "Handover", "it was requested", warning=True),
    )
    document = json.loads(run(api, "describe", "intranet", "-o", "json")[1])
    assert document["events"] == [
        {"time": "2026-03-01T11:59:00Z", "type": "Warning", "reason": "Handover", "note": "it was requested"}
    ]
    assert yaml.safe_load(run(api, "describe", "intranet", "-o", "yaml")[1]) == document


def with_services():
    twin = service("shop", "10.0.0.6")
    twin["metadata"]["namespace"] = "test"
    return FakeApi(
        group("copy", conditions={"Accepted": ("False", "AddressConflict", "taken")}),
        group("lan-1", *members()),
        group("lan-2", *members(), addresses=("10.0.0.6", "fd00::6")),
        group("mail", *members(), addresses=("10.0.0.7",)),
        *(service(name, "10.0.0.5") for name in ("web", "mail", "shop")),
        service("dual", "10.0.0.5", "fd00::6"),
        service("new", waiting="CarpPool lan is full"),
        twin,
    )


@pytest.mark.parametrize(
    "word, name",
    [
        ("10.0.0.5", "lan-1"),
        ("FD00:0::6", "lan-2"),
        ("web", "lan-1"),
        ("test/shop", "lan-2"),
        ("mail", "mail"),
        ("default/mail", "lan-1"),
    ],
)
def test_describe_finds_the_group_of_an_address_or_a_service(word, name):
    assert json.loads(run(with_services(), "describe", word, "-o", "json")[1])["name"] == name


@pytest.mark.parametrize(
    "word, message",
    [
        ("shop", "several Services have the name shop; name one of default/shop and test/shop"),
        ("dual", "several CarpGroups match dual; name one of lan-1 and lan-2"),
        ("new", "Service default/new has no address of a CarpGroup; CarpPool lan is full"),
        ("10.0.0.9", "no CarpGroup has the address 10.0.0.9"),
        ("lan-22", "there is no CarpGroup or LoadBalancer Service lan-22; did you mean lan-2?"),
        ("wep", "there is no CarpGroup or LoadBalancer Service wep; did you mean web?"),
        (
            "test/web",
            "there is no CarpGroup test/web; no Service of type LoadBalancer that you may list has that name either",
        ),
    ],
)
def test_describe_says_why_it_finds_no_single_group(word, message):
    assert run(with_services(), "describe", word) == (1, "", f"kubectl carp: {message}\n")


@pytest.mark.parametrize("word", ["test/shop", "10.0.0.6", "[fd00::6]", "carp/lan-2", "carpgroup.kubecarp.io/lan-2"])
@pytest.mark.parametrize(
    "command", [("status",), ("handover", "--no-wait"), ("timeline",), ("rotate-key", "--no-wait")], ids=str
)
def test_every_command_that_takes_a_group_takes_a_service_or_an_address(command, word):
    result = run(with_services(), *command, word)
    assert result == run(with_services(), *command, "lan-2")
    assert "lan-2" in result[1] + result[2]


@pytest.mark.parametrize("word", ["service/mail", "svc/mail"])
def test_a_service_may_be_named_as_for_kubectl(word):
    assert json.loads(run(with_services(), "describe", word, "-o", "json")[1])["name"] == "lan-1"


def test_a_namespace_that_is_called_like_a_kind_comes_first():
    api = with_services()
    twin = service("web", "10.0.0.6")
    twin["metadata"]["namespace"] = "service"
    api.put(twin)
    assert json.loads(run(api, "describe", "service/web", "-o", "json")[1])["name"] == "lan-2"


def test_a_service_can_be_named_with_a_namespace():
    assert run(with_services(), "describe", "shop", "-n", "test") == run(with_services(), "describe", "test/shop")


@pytest.mark.parametrize(
    "spec, message",
    [
        (
            {"loadBalancerClass": "kubecarp"},
            "its loadBalancerClass is kubecarp, and that of kubecarp is kubecarp.io/carp; to serve that class too,",
        ),
        ({}, "with loadBalancer.classless=false, a Service needs the loadBalancerClass kubecarp.io/carp"),
    ],
)
def test_a_service_that_waits_because_of_its_class_is_explained(spec, message):
    pending = service("shop")
    pending["spec"] |= spec
    del pending["status"]
    pool = {"kind": "CarpPool", "metadata": {"name": "lan"}, "spec": {"addresses": ["10.0.0.8"]}}
    assert message in run(FakeApi(pending, pool), "describe", "shop")[2]


def test_a_service_with_an_address_of_another_load_balancer_gets_a_remedy():
    foreign = service("shop", "10.0.0.1")
    del foreign["status"]["conditions"]
    assert "run `kubectl carp reassign default/shop`" in run(FakeApi(foreign), "describe", "shop")[2]


def test_the_status_of_a_service_shows_all_its_groups():
    shown = json.loads(run(with_services(), "status", "dual", "-o", "json")[1])
    assert [group["name"] for group in shown["groups"]] == ["lan-1", "lan-2"]


def test_a_service_without_a_pool_is_explained():
    pending = service("shop")
    del pending["status"]
    assert (
        "default/shop has no address of a CarpGroup; there is no CarpPool"
        in run(FakeApi(pending), "describe", "shop")[2]
    )
    code, said, _ = run(FakeApi(pending), "status", "--check")
    assert "default/shop" in said
    assert "there is no CarpPool to give it an address" in " ".join(said.split())
    assert code == 0, "another load balancer may be about to serve it"
    code, said, _ = run(healthy(pending), "status", "--check")
    assert (code, said.splitlines()[0]) == (0, "intranet has a master; default/shop has no address")
    assert run(healthy(pending), "status", "intranet")[1].startswith("intranet has a master; all is well")


def test_describe_a_group_that_never_ran() -> None:
    body = group("intranet")
    del body["status"]
    text = described(body)
    assert "Master:        no node has the addresses\n" in text
    assert "NotSeen" in text
    assert "tcpdump" not in text
    assert "Mode:          Strict, an advert every 200ms, multicast\n" in text
    document = json.loads(run(FakeApi(body), "describe", "intranet", "-o", "json")[1])
    assert "vhid" not in document, "what is not known is left out"
    assert document["advertisementInterval"] == "200ms"


@pytest.mark.parametrize("addresses", [("10.0.0.5",), ("fd00::5",), ("10.0.0.5", "fd00::5")])
def test_tcpdump_understands_the_command(addresses: tuple[str, ...]) -> None:
    command = capture_command(read_group_snapshot(group("intranet", *members(), addresses=addresses)))
    assert command is not None
    expression = command.partition("'")[2].rstrip("'")
    assert command.startswith("tcpdump -nvi eth0 -T carp")
    if shutil.which("tcpdump"):
        subprocess.run(["tcpdump", "-y", "EN10MB", "-d", expression], check=True, capture_output=True, timeout=20)


# ---- drain ----------------------------------------------------------------------------------------------------


def drained(*bodies: dict[str, Any], node_name: str = "node-a") -> tuple[int, dict[str, Any], str]:
    api = FakeApi(*map(node, NODES), *bodies)
    code, out, err = run(api, "drain", "--simulate", node_name, "-o", "json")
    assert err == ""
    return code, json.loads(out), run(api, "drain", node_name, "--simulate")[1]


def test_drain_moves_each_address_to_the_least_demoted_and_then_the_best() -> None:
    code, document, text = drained(
        group("one", *members(), addresses=("10.0.0.5", "fd00::5")),
        group("two", *members(node_b={"demotion": 128}), addresses=("10.0.0.6",)),
        group("three", *members("node-b"), addresses=("10.0.0.7",)),
    )
    assert (code, document["safe"]) == (0, True)
    assert [(move["address"], move["from"], move["to"]) for move in document["moves"]] == [
        ("10.0.0.5", "node-a", "node-b"),
        ("fd00::5", "node-a", "node-b"),
        ("10.0.0.6", "node-a", "node-c"),
    ]
    assert document["stays"] == [{"group": "three", "master": "node-b", "note": ""}]
    assert text.startswith("3 addresses would move, none would be lost\n")
    assert "10.0.0.6   two     node-a    ->   node-c      -\n" in text


def test_drain_warns_when_no_member_could_take_over() -> None:
    code, document, text = drained(
        group("one", member("node-a", "Master"), member("node-b", ready=False, message="interface eth0 is down"))
    )
    assert (code, document["safe"]) == (1, False)
    assert document["moves"][0] == {
        "address": "10.0.0.5",
        "group": "one",
        "from": "node-a",
        "to": None,
        "note": "node-b: interface eth0 is down",
    }
    assert text.startswith("draining node-a would take offline: 10.0.0.5\n")
    assert "node-a    ->   *** NO CANDIDATE ***   node-b: interface eth0 is down\n" in text


def test_drain_tells_what_moves_only_when_the_node_goes_down() -> None:
    demoted = {"demotion": 200}
    _, document, _ = drained(
        group("keeps", *members(), spec={"onCordon": "Keep"}),
        group("worse", *members(node_b=demoted, node_c=demoted), addresses=("10.0.0.6",)),
    )
    assert [move["note"] for move in document["moves"]] == [
        "when the node goes down: onCordon is Keep",
        "when the node goes down: node-b is demoted by 200",
    ]


def test_drain_tells_which_groups_lose_their_last_backup() -> None:
    _, document, text = drained(
        group("one", member("node-a"), member("node-b", "Master")), group("two", member("node-a"))
    )
    assert [stay["note"] for stay in document["stays"]] == ["without a backup for node-b then", "no node has it now"]
    assert text.startswith("node-a has no addresses: nothing would move\n")


def test_drain_knows_members_that_the_status_has_no_room_for() -> None:
    _, document, _ = drained(group("one", member("node-a", "Master"), memberCount=80, successor="node-c"))
    assert document["moves"][0]["to"] == "node-c"


def test_drain_believes_the_nodes_when_the_operator_is_late_and_says_that_it_is() -> None:
    late = (carp_node("node-a", report("one", since=100)), carp_node("node-b", report("one", "Master", since=100)))
    api = FakeApi(*map(node, NODES), group("one", *members()), *late, *silent_operator())
    code, out, err = run(api, "drain", "--simulate", "node-b", "-o", "json")
    assert code == 1, "what a script asks before it drains a node"
    assert [(move["from"], move["to"]) for move in json.loads(out)["moves"]] == [("node-b", "node-a")]
    assert err.startswith("note: the operator has been silent for 4m: what is shown may be old.")
    assert err.endswith("Failover does not need it; look at its pod\n")


def test_a_dead_node_is_no_successor_even_if_the_operator_is_dead_too() -> None:
    nodes = [node("node-a"), node("node-b", ready=False), node("node-c", ready=False)]
    code, out, _ = run(FakeApi(*nodes, group("one", *members()), *silent_operator()), "drain", "--simulate", "node-a")
    assert code == 1
    assert "would take offline" in out


def test_with_all_nodes_dead_a_group_is_probably_offline() -> None:
    api = FakeApi(*(node(name, ready=False) for name in NODES), group("one", *members()), *silent_operator())
    code, out, _ = run(api, "status", "--check")
    assert code == 1
    assert "NoReadyNode" in out
    assert "its addresses are probably offline; node-a had them last" in out
    assert "the operator has been silent" in run(api, "describe", "one")[1]


def counting(**detour):
    body = carp_node("node-a")
    body["status"]["detour"] = detour
    return body


def test_drain_shows_older_connections_and_waits_for_the_last_one():
    _, document, text = drained(counting(olderConnections=3))
    assert document["olderConnections"] == 3
    assert "node-a still carries 3 open connections" in text
    api, clock = FakeApi(counting(olderConnections=0, hasAddresses=True)), FakeClock()
    clock.after(5, lambda: api.put(counting(olderConnections=3)))
    clock.after(20, lambda: api.put(counting(olderConnections=0)))
    code, out, _ = run(api, "drain", "--wait", "node-a", clock=clock)
    assert (code, out.splitlines()[-1]) == (0, "no open connection needs node-a")
    assert 20 <= clock.monotonic() < 22


@pytest.mark.parametrize(
    "detour, reason",
    [
        ({"olderConnections": 1}, "still carries 1 open connection to addresses that other nodes serve now"),
        (
            {"olderConnections": 0, "hasAddresses": True},
            "still serves addresses of Services, as master or with a share; `kubectl cordon node-a`",
        ),
        (
            {"olderConnections": 0, "reason": "kube-proxy uses IPVS"},
            "does not count its connections: kube-proxy uses IPVS",
        ),
    ],
)
def test_drain_says_what_it_has_waited_for_in_vain(detour, reason):
    code, _, err = run(FakeApi(counting(**detour)), "drain", "--wait", "--timeout=10s", "node-a")
    assert code == 1
    assert f"after 10 s, node-a {reason}" in err


@pytest.mark.parametrize(
    "bodies, why",
    [
        ([counting()], "does not count its connections: is the Helm value"),
        ([counting(olderConnections=0, hasAddresses=True), node("node-a", ready=False)], "has stopped answering"),
    ],
)
def test_drain_does_not_wait_for_a_count_that_will_not_come(bodies, why):
    clock = FakeClock()
    code, _, err = run(FakeApi(*bodies), "drain", "--wait", "node-a", clock=clock)
    assert (code, clock.monotonic()) == (1, 0)
    assert f"node-a {why}" in err


def test_drain_refuses_an_unknown_node_and_wrong_usage() -> None:
    api = FakeApi(*map(node, NODES), group("one", *members()))
    assert run(api, "drain", "--simulate", "node-x")[::2] == (
        1,
        "kubectl carp: there is no node node-x; did you mean node-c?\n",
    )
    code, _, err = run(api, "drain", "node-a")
    assert code == 2
    assert "To drain the node use `kubectl drain node-a`" in err
    assert "add --simulate, --wait or --move" in err


def test_successor_goes_by_what_members_say_in_their_mode() -> None:
    waiting = {"demoted": (128, 0), "worse": (0, 200)}
    assert successor(waiting) == "worse"
    assert successor(waiting, Mode.COMPATIBLE, Dialect.OPENBSD) == "worse"
    assert successor(waiting, Mode.COMPATIBLE, Dialect.COMMON) == "worse"
    assert successor(waiting, Mode.COMPATIBLE, Dialect.COMMON, preempts=True) == "demoted", (
        "there demotion raises the advskew: 128 is better than 200"
    )
    assert successor({}) == ""


def test_status_shows_what_the_detours_report():
    avoided = [{"name": "node-b", "state": "Silent", "since": "2026-03-01T12:00:00.520Z"}]
    reporter = carp_node("node-a")
    reporter["status"]["detour"] = {
        "avoidedHosts": avoided,
        "unknownHosts": ["node-c"],
        "problems": ["changing the rules failed"],
    }
    _, out, _ = run(FakeApi(*map(node, NODES), group("intranet", *members()), reporter), "status")
    for words in (
        "node-b is silent for 0s; intranet has a master",
        "it stopped answering node-a",
        "its pings to node-c get no answer",
        "changing the rules failed",
    ):
        assert words in out


def test_timeline_reads_the_logs_of_the_members_and_names_those_that_have_none() -> None:
    api = FakeApi(*map(node, NODES), group("intranet", *members()))
    fields = {
        "group": "intranet",
        "event": "transition",
        "from": "BACKUP",
        "to": "MASTER",
        "msg": "BACKUP -> MASTER: why",
    }
    api.logs = {"node-a": json.dumps({"time": "2026-03-01T12:00:00.500Z"} | fields), "node-b": None}
    code, out, err = run(api, "timeline", "intranet")
    assert (code, err) == (0, "")
    assert "node-a took over intranet at 2026-03-01 " in out
    assert "    +0 ms   node-a   BACKUP -> MASTER: why\n" in out
    assert "no log of node-b: the kubelet does not answer" in out
    assert "<h1>node-a took over intranet</h1>" in run(api, "timeline", "intranet", "-o", "html")[1]
    api.detour_logs["node-a"] = json.dumps(
        {"time": "2026-03-01T12:00:00.520Z", "event": "host", "msg": "node-b does not answer"}
    )
    assert "+20 ms   node-a   node-b does not answer" in run(api, "timeline", "intranet")[1]
    api.logs["node-a"] = ""
    code, out, err = run(api, "timeline", "intranet")
    assert (code, out) == (1, "")
    assert "intranet: the logs of node-a show no failover; no log of node-b" in err


@pytest.mark.parametrize("container, whose", [("sidecar", "node-a"), ("detour", "the detour on node-a")])
def test_timeline_says_why_a_request_for_a_log_failed(monkeypatch, container, whose):
    def text(_path, query, _timeout_s):
        if query["container"] == container:
            raise Refused(0, "the API server did not deliver it within 5 s", "Unreachable")
        return ""

    api = FakeApi(group("intranet", member("node-a")))
    api.logs = {"node-a": ""}
    monkeypatch.setattr(api, "text", text)
    assert run(api, "timeline", "intranet")[2].endswith(
        f"; no log of {whose}: the API server did not deliver it within 5 s\n"
    )


def test_doctor_merges_what_the_nodes_found(monkeypatch: pytest.MonkeyPatch) -> None:
    """Nodes a and b reach each other, and c reaches none."""
    api, asked = FakeApi(), []
    api.logs = dict.fromkeys(("node-a", "node-b", "node-c"), "")

    def kubectl(argv: list[str], **_: Any) -> subprocess.CompletedProcess[str]:
        asked.append(argv)
        alone = "agent-node-c" in argv
        result = {"members": ["c"], "problems": ["alone"]} if alone else {"members": ["a", "b"], "problems": []}
        if not alone:
            result["vhids_in_use"] = [{"vhid": 1, "protocol": "VRRP", "source": "192.0.2.1"}]
        return subprocess.CompletedProcess(argv, 1, json.dumps(result), "")

    monkeypatch.setattr(subprocess, "run", kubectl)
    code, out, _ = run(api, "doctor", "192.0.2.10", "--context", "my cluster")
    assert code == 1
    in_use, *problems = out.splitlines()
    assert in_use == "VHIDs in use: 1 (VRRP, 192.0.2.1)"
    assert problems == ["node-a and node-b:   Only a and b can reach each other.", "node-c:              alone"]
    assert all(argv[1] == "--context=my cluster" for argv in asked)
    assert run(api, "doctor", "192.0.2.10", "node-x")[0] == 1


def test_the_interface_is_one_word_of_the_capture_command():
    seen = replace(read_group_snapshot(group("intranet", *members())), interface="it's;$x")
    assert shlex.split(capture_command(seen))[2] == "it's;$x"
