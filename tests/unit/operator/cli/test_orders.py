"""The commands that change something: what they reject, write and wait for, and their messages on a
timeout.
"""

import re
from collections.abc import Callable
from contextlib import nullcontext
from functools import partial
from typing import Any

import pytest

from carp_operator.api.group import format_time, read_group
from carp_operator.cli.model.snapshot import read_group_snapshot
from carp_operator.cli.moves.balance import plan_moves
from carp_operator.cli.terminal import Screen
from unit.operator.fake_cluster import (
    NODES,
    NOW,
    FakeApi,
    FakeClock,
    Refused,
    carp_node,
    entry,
    group,
    member,
    members,
    node,
    report,
    run,
    service,
)

GROUP, CARP_NODE = "/apis/kubecarp.io/v1alpha1/carpgroups/intranet", "/apis/kubecarp.io/v1alpha1/carpnodes/node-a"


def cluster(*more: dict[str, Any]) -> FakeApi:
    return FakeApi(group("intranet", *members()), *map(node, NODES), *(carp_node(name) for name in NODES), *more)


# ---- handover -------------------------------------------------------------------------------------------------


def orders(api: FakeApi) -> list[dict[str, Any]]:
    """The annotations, one order after the other."""
    written = [body["metadata"]["annotations"] for _, body in api.written]
    return [annotations for annotations in written if annotations["kubecarp.io/handover"]]


def carry_out(api: FakeApi, clock: FakeClock, master: str, after_s: float = 0.4) -> None:
    """An operator and agents that obey."""

    def obey(path: str, body: dict[str, Any]) -> None:
        if path == GROUP and "kubecarp.io/handover" in body["metadata"]["annotations"]:
            clock.after(after_s, lambda: api.put(group("intranet", *members(master))))

    api.changed = obey


def test_handover_sends_its_request_waits_and_prints_the_result() -> None:
    api, clock = cluster(), FakeClock()
    carry_out(api, clock, "node-b")
    assert run(api, "handover", "intranet", clock=clock) == (
        0,
        "intranet: node-b has 10.0.0.5 (was node-a), after 0.4 s\n",
        "",
    )
    (order,) = orders(api)
    assert order == {"kubecarp.io/handover": format_time(NOW, "milliseconds"), "kubecarp.io/handover-to": None}
    request = read_group(api.objects[GROUP] | {"metadata": {"name": "intranet", "annotations": order}}).handover
    assert request is not None, "the operator reads it"
    assert request.id == order["kubecarp.io/handover"]


def test_handover_can_name_the_new_master() -> None:
    api, clock = cluster(), FakeClock()
    carry_out(api, clock, "node-c")
    assert run(api, "handover", "intranet", "--to", "node-c", clock=clock)[:2] == (
        0,
        "intranet: node-c has 10.0.0.5 (was node-a), after 0.4 s\n",
    )
    assert orders(api)[0]["kubecarp.io/handover-to"] == "node-c"


def test_handover_to_another_member_than_was_asked_for_is_a_failure() -> None:
    api, clock = cluster(), FakeClock()
    carry_out(api, clock, "node-b")
    code, out, _ = run(api, "handover", "intranet", "--to", "node-c", clock=clock)
    assert code == 1
    assert out.endswith("; node-c was asked for\n")


def test_handover_to_the_master_is_done_already() -> None:
    api = cluster()
    assert run(api, "handover", "intranet", "--to", "node-a") == (0, "intranet: node-a has 10.0.0.5 already\n", "")
    assert not api.written


@pytest.mark.parametrize(
    "body, argv, message",
    [
        (group("intranet", *members()), ("intrant",), "there is no CarpGroup intrant; did you mean intranet?"),
        (group("intranet", *members("")), ("intranet",), "no node has its addresses, so there is nothing to hand over"),
        (group("intranet", member("node-a", "Master")), ("intranet",), "no other member could take over, it has none"),
        (
            group(
                "intranet",
                *members(
                    node_b={"ready": False, "message": "interface eth0 is down"},
                    node_c={"ready": False, "reason": "Excluded"},
                ),
            ),
            ("intranet",),
            "no other member could take over: node-b: interface eth0 is down and node-c: Excluded",
        ),
        (
            group("intranet", *members(), spec={"authentication": {"mode": "Compatible"}}),
            ("intranet", "--to", "node-b"),
            "in Compatible mode no member can be named: leave --to out, and the best of the others takes over",
        ),
        (
            group("intranet", *members()),
            ("intranet", "--to", "node-x"),
            "there is no member node-x; did you mean node-c?",
        ),
        (
            group("intranet", *members(node_b={"ready": False, "message": "interface eth0 is down"})),
            ("intranet", "--to", "node-b"),
            "node-b could not take over: interface eth0 is down; choose node-c",
        ),
    ],
)
def test_handover_refuses_what_cannot_succeed(body: dict[str, Any], argv: tuple[str, ...], message: str) -> None:
    api = FakeApi(body)
    code, out, err = run(api, "handover", *argv)
    assert (code, out) == (1, "")
    assert message in err
    assert not api.written


def answered(**handover: str) -> Callable[[FakeApi], None]:
    """What the master's node says of the order."""

    def say(api: FakeApi) -> None:
        told = {"id": orders(api)[-1]["kubecarp.io/handover"]} | handover
        api.put(carp_node("node-a", report("intranet", "Master", handover=told)))

    return say


def passed_on(api: FakeApi) -> None:
    api.put(carp_node("node-a", entries=(entry("intranet", handover={"id": orders(api)[-1]["kubecarp.io/handover"]}),)))


@pytest.mark.parametrize(
    "happens, message",
    [
        (lambda _api: None, "the operator has not passed it on; does it run?"),
        (passed_on, "the agent on node-a has not answered; does its pod run?"),
        (answered(result="Started"), "node-a has bowed out, and no other member reports that it has the addresses"),
    ],
)
def test_handover_says_where_it_is_stuck_and_withdraws(happens: Callable[[FakeApi], None], message: str) -> None:
    api, clock = cluster(), FakeClock()
    clock.after(1, lambda: happens(api))
    code, out, err = run(api, "handover", "intranet", "--timeout", "5s", clock=clock)
    assert (code, out) == (1, "")
    assert err == f"kubectl carp: intranet: no other node took over within 5 s, the request is withdrawn: {message}\n"
    assert api.objects[GROUP]["metadata"]["annotations"] == {}
    assert 5 <= clock.monotonic() < 6


def test_the_spinner_suspects_a_fault_only_when_a_handover_is_late(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = FakeClock()
    first_shown: dict[str, float] = {}
    spinner = nullcontext(lambda message: first_shown.setdefault(message, clock.monotonic()))
    monkeypatch.setattr(Screen, "progress", lambda _screen: spinner)
    run(cluster(), "handover", "intranet", clock=clock)
    assert first_shown == {
        "intranet: waiting for node-a to hand over": 0,
        "the operator has not passed it on; does it run?": pytest.approx(5.25, abs=0.25),
    }


def test_handover_that_the_node_refuses_ends_at_once() -> None:
    api, clock = cluster(), FakeClock()
    clock.after(1, lambda: answered(result="Refused", message="nobody else is heard")(api))
    assert run(api, "handover", "intranet", clock=clock)[::2] == (
        1,
        "kubectl carp: intranet: node-a refuses: nobody else is heard\n",
    )
    assert clock.monotonic() < 2


def test_a_service_whose_master_needs_a_pod_is_handed_over_to_no_node_without_one() -> None:
    check = {"name": "endpoint", "httpGet": {"port": 30000}}
    others = {"node_b": {"demotion": 254}, "node_c": {"demotion": 254}}
    api = FakeApi(
        group("lan-1", *members("node-a", **others), spec={"healthChecks": [check]}),
        *map(node, NODES),
        *map(carp_node, NODES),
    )
    for argv in ((), ("--to", "node-b")):
        code, _, err = run(api, "handover", "lan-1", *argv)
        assert code == 1
        assert "it has no ready pod of the Service" in err
    assert not api.written


def test_force_counts_for_one_handover_only():
    api = cluster()
    run(api, "handover", "intranet", "--force", "--no-wait")
    (order,) = orders(api)
    later = order | {"kubecarp.io/handover": format_time(NOW + 1)}
    requests = [
        read_group(api.objects[GROUP] | {"metadata": {"name": "intranet", "annotations": one}}).handover
        for one in (order, later)
    ]
    assert [request.force for request in requests] == [True, False]


def test_handover_without_waiting() -> None:
    api, clock = cluster(), FakeClock()
    assert (
        run(api, "handover", "intranet", "--no-wait", clock=clock)[1]
        == "intranet: node-a was asked to hand over to the best of the others\n"
    )
    assert clock.monotonic() == 0


def test_handover_from_a_machine_whose_clock_is_wrong_has_the_time_of_the_server() -> None:
    api, clock = cluster(), FakeClock()
    api.server_time = NOW + 300
    run(api, "handover", "intranet", "--no-wait", clock=clock)
    first, second = orders(api)
    when = [order["kubecarp.io/handover"] for order in (first, second)]
    assert when == [format_time(NOW, "milliseconds"), format_time(NOW + 300, "milliseconds")]


@pytest.mark.parametrize("duration", ["5", "soon", "-1s"])
def test_a_timeout_needs_a_unit(duration: str) -> None:
    code, _, err = run(cluster(), "handover", "intranet", "--timeout", duration)
    assert code == 2
    assert "write a number with its unit, such as 15s or 2m" in err


# ---- balance --------------------------------------------------------------------------------------------------


def test_balance_moves_groups_until_no_node_has_two_more_than_another() -> None:
    groups = [group(f"g{number}", *members("node-a"), addresses=(f"10.0.0.{number}",)) for number in range(6)]
    fixed = group("fixed", *members("node-a"), spec={"preemption": {"enabled": True}})
    api, clock = FakeApi(*groups, fixed, *map(node, NODES), *map(carp_node, NODES)), FakeClock()
    shown = run(api, "balance", "--dry-run")[1].splitlines()[1:]
    assert sorted(line.split()[-1] for line in shown) == ["node-b", "node-b", "node-c", "node-c"]
    assert not api.written

    def obey(path: str, body: dict[str, Any]) -> None:
        name, to = path.rpartition("/")[2], body["metadata"]["annotations"].get("kubecarp.io/handover-to")
        if to:
            clock.after(0.2, lambda: api.put(group(name, *members(to))))

    api.changed = obey
    code, out, err = run(api, "balance", clock=clock)
    assert (code, len(out.splitlines()), err) == (0, 4, "")
    assert run(api, "balance") == (0, "the groups are balanced\n", "")


def test_balance_moves_the_address_of_the_api_only_if_it_is_named():
    checked = {"annotations": {"kubecarp.io/api-address-checked": "true"}}
    api = FakeApi(group("api", *members("node-a"), metadata=checked), *fixed_groups(2))
    assert "api: the address of the API moves only if you name its group\n" in run(api, "balance", "--dry-run")[1]
    assert run(api, "balance", "--dry-run", "api")[1].splitlines()[1].split()[::2] == ["api", "node-a"]


def test_moves_can_be_planned_from_an_iterator() -> None:
    groups = (read_group_snapshot(group(f"g{number}", *members("node-a"))) for number in range(3))
    assert len(plan_moves(groups)) == 2


def test_balance_skips_a_stopped_backup_that_the_groups_do_not_show_yet():
    groups = [group(f"g{number}", *members("node-a")) for number in range(4)]
    api = FakeApi(*groups, carp_node("node-a"), carp_node("node-b"), carp_node("node-c", running=False))
    shown = run(api, "balance", "--dry-run")[1].splitlines()[1:]
    assert [line.split()[-1] for line in shown] == ["node-b", "node-b"]


def test_balance_sends_no_group_to_a_member_that_is_demoted() -> None:
    groups = [
        group(f"g{number}", *members("node-a", node_b={"demotion": 254}, node_c={"ready": False}))
        for number in range(4)
    ]
    assert run(FakeApi(*groups), "balance", "--dry-run")[1] == (
        "the groups are not balanced, but none can move\ng0, g1, g2 and g3: no healthy member has fewer groups\n"
    )


def synced(name, *its_members, **spec):
    return group(name, *(its_members or members()), spec={"syncGroup": "gateway"} | spec)


def fixed_groups(count):
    return [group(f"fixed-{number}", *members(), spec={"preemption": {"enabled": True}}) for number in range(count)]


@pytest.mark.parametrize(
    "others",
    [
        pytest.param([synced("outer")], id="the nodes would swap their loads"),
        pytest.param([synced("outer", preemption={"enabled": True}), *fixed_groups(3)], id="one preempts"),
        pytest.param([synced("outer", authentication={"mode": "Compatible"}), *fixed_groups(3)], id="one is classic"),
        pytest.param([synced("outer", *members("node-b")), *fixed_groups(3)], id="they are apart"),
        pytest.param([synced("outer", member("node-a", "Master")), *fixed_groups(3)], id="no common backup"),
    ],
)
def test_balance_leaves_a_sync_group_alone(others):
    api = FakeApi(synced("inner"), *others)
    code, out, err = run(api, "balance")
    assert (code, out.splitlines()[0], err, api.written) == (
        0,
        "the groups are not balanced, but none can move",
        "",
        [],
    )
    assert re.search(r"^inner( and outer)?: its sync group moves only as a whole$", out, re.MULTILINE)


def test_balance_moves_a_sync_group_with_one_handover_to_a_common_member():
    api = FakeApi(synced("inner"), synced("outer", *members()[:2]), *fixed_groups(1))
    rows = [line.split() for line in run(api, "balance", "--dry-run")[1].splitlines()[1:]]
    assert [(row[0], row[-1]) for row in rows] == [("inner", "node-b"), ("outer", "node-b")]
    assert run(api, "balance", "--no-wait")[0] == 0
    assert len(api.written) == 1


def test_balance_moves_a_single_group_if_a_sync_group_would_do_no_better():
    api = FakeApi(synced("inner"), synced("outer"), group("dns", *members()))
    assert [line.split()[0] for line in run(api, "balance", "--dry-run")[1].splitlines()[1:]] == ["dns"]


def test_a_handover_says_that_the_whole_sync_group_moves():
    code, _, err = run(FakeApi(synced("inner"), synced("outer")), "handover", "inner", "--no-wait")
    assert (code, err) == (0, "note: all groups with the syncGroup gateway move with inner\n")


@pytest.mark.parametrize("on_cordon, stays", [("Keep", True), ("HandOver", False)])
def test_a_drain_moves_a_sync_group_unless_all_its_groups_stay(on_cordon, stays):
    api = FakeApi(synced("inner", onCordon="Keep"), synced("outer", onCordon=on_cordon), *map(node, NODES))
    assert ("onCordon is Keep" in run(api, "drain", "--simulate", "node-a")[1]) == stays


# ---- reassign -------------------------------------------------------------------------------------------------


def test_reassign_moves_the_services_whose_address_is_in_no_pool() -> None:
    pool = {"kind": "CarpPool", "metadata": {"name": "lan"}, "spec": {"addresses": ["10.0.0.8-10.0.0.9"]}}
    api, clock = FakeApi(pool, service("old", "10.0.0.5"), service("new", "10.0.0.8")), FakeClock()
    api.changed = lambda _path, _body: clock.after(0.3, lambda: api.put(service("old", "10.0.0.9")))
    assert run(api, "reassign", "--all", clock=clock) == (0, "default/old: 10.0.0.9 (was 10.0.0.5)\n", "")
    assert run(api, "reassign", "--all") == (0, "every Service has an address of a CarpPool\n", "")
    api.changed = lambda _path, _body: None
    assert "the operator has not answered" in run(api, "reassign", "default/new", clock=clock)[2]
    assert "there is no LoadBalancer Service default/ol" in run(api, "reassign", "default/ol")[2]
    assert run(api, "reassign")[0] == 2


def test_reassign_all_names_the_services_that_it_leaves_without_an_address_of_a_pool() -> None:
    pool = {"kind": "CarpPool", "metadata": {"name": "lan"}, "spec": {"addresses": ["10.0.0.8-10.0.0.9"]}}
    theirs = service("traefik", "10.0.0.1", "10.0.0.2")
    del theirs["status"]["conditions"]
    code, out, _ = run(FakeApi(pool, theirs, service("waits", waiting="CarpPool lan is full")), "reassign", "--all")
    assert code == 0
    assert "default/traefik has 10.0.0.1, 10.0.0.2 and is not served by kubecarp" in out
    assert "kubectl carp reassign default/traefik" in out
    assert "default/waits has no address: CarpPool lan is full" in out
    assert "every Service" not in out


def test_reassign_all_moves_a_service_whose_address_a_node_has_got() -> None:
    pool = {"kind": "CarpPool", "metadata": {"name": "lan"}, "spec": {"addresses": ["10.0.0.8-10.0.0.9"]}}

    def in_use():
        body = service("web", "10.0.0.8")
        body["status"]["conditions"][0] |= {"status": "False", "reason": "AddressInUse", "message": "it keeps 10.0.0.8"}
        return body

    api = FakeApi(pool, in_use())
    api.changed = lambda _path, _body: api.put(in_use())
    assert run(api, "reassign", "--all") == (1, "default/web: it keeps 10.0.0.8\n", "")
    api.changed = lambda _path, _body: api.put(service("web", "10.0.0.9"))
    assert run(api, "reassign", "--all") == (0, "default/web: 10.0.0.9 (was 10.0.0.8)\n", "")


# ---- maintenance ----------------------------------------------------------------------------------------------

DEMOTED: dict[str, Any] = {"demotion": 200}


def test_maintenance_waits_until_the_node_is_free() -> None:
    api, clock = cluster(group("web", *members("node-b"), addresses=("10.0.0.6",))), FakeClock()
    clock.after(1, lambda: api.put(group("intranet", *members("node-b", node_a=DEMOTED))))
    clock.after(3, lambda: api.put(group("web", *members("node-b", node_a=DEMOTED), addresses=("10.0.0.6",))))
    code, out, err = run(api, "maintenance", "node-a", "on", clock=clock)
    assert (code, err) == (0, "")
    assert out.splitlines() == [
        "node-a is in maintenance, until `kubectl carp maintenance node-a off`",
        "intranet: node-b has 10.0.0.5 (was node-a)",
        "node-a has no addresses",
    ]
    assert api.objects["/api/v1/nodes/node-a"]["metadata"]["annotations"] == {"kubecarp.io/maintenance": "true"}
    assert clock.monotonic() >= 3, "a member that is not demoted yet could still take over"


def test_maintenance_says_what_has_nowhere_to_go() -> None:
    lonely = members(node_a=DEMOTED, node_b={"ready": False, "message": "interface eth0 is down"}, node_c=DEMOTED)
    code, out, err = run(FakeApi(group("intranet", *lonely), *map(node, NODES)), "maintenance", "node-a", "on")
    assert (code, err) == (1, "")
    why = "node-b: interface eth0 is down and node-c: demoted by at least 200, such as by maintenance"
    assert out.splitlines()[1:] == [
        f"intranet: 10.0.0.5 stays on node-a: no other member could take over ({why})",
        "taking node-a down now takes intranet off the network",
    ]


def test_maintenance_does_not_wait_for_members_that_cannot_serve():
    failing = {"demotion": 128, "fitness": "Failing"}
    api = FakeApi(group("intranet", *members(node_a=DEMOTED, node_b=failing, node_c=failing)), *map(node, NODES))
    code, out, err = run(api, "maintenance", "node-a", "on")
    assert (code, err) == (1, "")
    assert "stays on node-a: no other member could take over (node-b: a health check does not pass on it" in out


def test_maintenance_times_out_and_names_the_groups_that_stayed() -> None:
    code, _, err = run(cluster(), "maintenance", "node-a", "on", "--timeout", "3s")
    assert code == 1
    assert err == (
        "kubectl carp: node-a was not free within 3 s: waiting for intranet; does the operator run, and node-a's pod?\n"
    )


def test_maintenance_without_waiting_and_twice() -> None:
    api = cluster()
    assert run(api, "maintenance", "node-a", "on", "--no-wait")[1].startswith("node-a is in maintenance")
    assert run(api, "maintenance", "node-a", "on", "--no-wait")[1].startswith("node-a is already in maintenance")


def test_maintenance_can_be_switched_off_and_queried() -> None:
    api = cluster(node("node-a", maintenance=True))
    assert run(api, "maintenance", "node-a")[1] == "node-a is in maintenance\n"
    assert run(api, "maintenance")[1].splitlines() == ["NODE     STILL HAS", "node-a   intranet"]
    assert run(api, "maintenance", "node-a", "off")[1] == "node-a may have addresses again\n"
    assert run(api, "maintenance", "node-a", "off")[1] == "node-a is not in maintenance\n"
    assert run(api, "maintenance", "node-a")[1] == "node-a is not in maintenance\n"
    assert run(api, "maintenance")[1] == "no node is in maintenance\n"


def test_maintenance_of_a_node_that_is_not_there() -> None:
    assert (
        run(cluster(), "maintenance", "node-x", "on")[2]
        == "kubectl carp: there is no node node-x; did you mean node-c?\n"
    )


def test_maintenance_of_all_nodes_needs_to_list_them() -> None:
    api = cluster()
    api.forbidden = {"/api/v1/nodes"}
    assert run(api, "maintenance")[::2] == (1, "kubectl carp: you may not list Nodes; name one\n")


# ---- rotate-key -----------------------------------------------------------------------------------------------


def ring(version: str, sign: str, *accept: str, late: str = "", problem: str = "") -> list[dict[str, Any]]:
    """The CarpNodes of a group with such an order, which ``late`` does not run yet."""
    return [
        carp_node(
            name,
            report("intranet", version="before" if name == late else version),
            entries=(entry("intranet", version=version, sign=sign, accept=accept),),
            problems=(problem,) if problem and name == late else (),
        )
        for name in NODES
    ]


def rotating(api: FakeApi, clock: FakeClock, steps: list[tuple[float, list[dict[str, Any]]]]) -> None:
    for at, bodies in steps:
        clock.after(at, partial(api.put_all, bodies))


def test_rotate_key_shows_the_three_steps() -> None:
    api, clock = cluster(*ring("v1", "key-1")), FakeClock()
    steps = [
        (1.0, ring("v2", "key-1", "key-2", late="node-c")),
        (2.0, ring("v2", "key-1", "key-2")),
        (3.0, ring("v3", "key-2", "key-1", late="node-c")),
        (4.0, ring("v3", "key-2", "key-1")),
        (5.0, ring("v4", "key-2", late="node-a")),
        (6.0, ring("v4", "key-2")),
    ]
    rotating(api, clock, steps)
    code, out, err = run(api, "rotate-key", "intranet", clock=clock)
    assert (code, err) == (0, "")
    shown = out.splitlines()
    assert shown[0] == "intranet: a new key was ordered"
    assert [line.split("(")[0].strip() for line in shown[1:]] == [
        "accept   every member accepts the new key",
        "send     every member signs with the new key",
        "drop     the old key is forgotten everywhere",
        "intranet: done",
    ]
    assert api.written[0][1]["metadata"]["annotations"]["kubecarp.io/rotate-key"]


def test_rotate_key_that_is_over_between_two_polls() -> None:
    api, clock = cluster(*ring("v1", "key-1")), FakeClock()
    rotating(api, clock, [(1.0, ring("v4", "key-2"))])
    assert [line.split()[0] for line in run(api, "rotate-key", "intranet", clock=clock)[1].splitlines()[1:4]] == [
        "accept",
        "send",
        "drop",
    ]


@pytest.mark.parametrize(
    "bodies, message",
    [
        (ring("v1", "key-1"), "the operator has not begun; does it run?"),
        (
            ring("v2", "key-1", "key-2", late="node-c", problem="Secret kubecarp-key-intranet has no key-2"),
            "waiting for node-c (Secret kubecarp-key-intranet has no key-2)",
        ),
        (ring("v3", "key-2", "key-1", late="node-c"), "waiting for node-c"),
    ],
)
def test_rotate_key_says_who_holds_it_up(bodies: list[dict[str, Any]], message: str) -> None:
    api, clock = cluster(*ring("v1", "key-1")), FakeClock()
    rotating(api, clock, [(1.0, bodies)])
    code, _, err = run(api, "rotate-key", "intranet", "--timeout", "4s", clock=clock)
    assert code == 1
    assert f"not done within 4 s: {message}. It goes on by itself" in err


def test_rotate_key_follows_a_rotation_that_is_under_way() -> None:
    api, clock = cluster(*ring("v3", "key-2", "key-1")), FakeClock()
    rotating(api, clock, [(1.0, ring("v4", "key-2"))])
    code, out, _ = run(api, "rotate-key", "intranet", clock=clock)
    assert code == 0
    assert out.splitlines()[0] == "intranet: its key is being replaced already; no second one was ordered"
    assert not api.written


@pytest.mark.parametrize(
    "bodies, message",
    [
        (
            [group("intranet", *members(), spec={"authentication": {"secretRef": {"name": "mine"}}})],
            (
                "its key comes from your Secret mine in the namespace kubecarp-system. "
                "Change it there: the operator rolls it out"
            ),
        ),
        ([group("intranet")], "no node runs it, so there is no key to replace"),
    ],
)
def test_rotate_key_refuses_what_cannot_succeed_and_writes_nothing(bodies: list[dict[str, Any]], message: str) -> None:
    api = FakeApi(*bodies)
    code, out, err = run(api, "rotate-key", "intranet")
    assert (code, out) == (1, "")
    assert message in err
    assert not api.written


# ---- an API server that is away while somebody waits ----------------------------------------------------------


def away(api: FakeApi, clock: FakeClock, error: Refused, from_s: float, to_s: float) -> None:
    clock.after(from_s, lambda: setattr(api, "error", error))
    clock.after(to_s, lambda: setattr(api, "error", None))


@pytest.mark.parametrize(
    "error",
    [Refused(0, "the API server cannot be reached: reset", "Unreachable"), Refused(429, "later"), Refused(503, "")],
)
def test_a_command_keeps_waiting_during_an_outage_of_the_api_server(error: Refused) -> None:
    """As when the address that moves is that of the API server."""
    api, clock = cluster(), FakeClock()
    carry_out(api, clock, "node-b")
    away(api, clock, error, 0.1, 3)
    assert run(api, "handover", "intranet", clock=clock)[::2] == (0, "")
    api, clock = cluster(), FakeClock()
    clock.after(1, lambda: api.put(group("intranet", *members("node-b", node_a=DEMOTED))))
    away(api, clock, error, 0.1, 3)
    code, out, err = run(api, "maintenance", "node-a", "on", clock=clock)
    assert (code, err) == (0, "")
    assert out.endswith("node-a has no addresses\n")
    api, clock = cluster(*ring("v1", "key-1")), FakeClock()
    rotating(api, clock, [(1.0, ring("v4", "key-2"))])
    away(api, clock, error, 0.1, 3)
    assert run(api, "rotate-key", "intranet", clock=clock)[::2] == (0, "")


def test_an_outage_that_lasts_is_told_when_the_time_is_over() -> None:
    api, clock = cluster(), FakeClock()
    away(api, clock, Refused(503, "etcd is away"), 0.1, 60)
    assert run(api, "maintenance", "node-a", "on", "--timeout", "5s", clock=clock)[::2] == (
        1,
        "kubectl carp: etcd is away\n",
    )
    assert 5 <= clock.monotonic() < 6


def test_a_refusal_is_not_waited_for() -> None:
    api, clock = cluster(), FakeClock()
    away(api, clock, Refused(403, "you may not"), 0.1, 60)
    assert run(api, "maintenance", "node-a", "on", clock=clock)[::2] == (1, "kubectl carp: you may not\n")
    assert clock.monotonic() < 1
