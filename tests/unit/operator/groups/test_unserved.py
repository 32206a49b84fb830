"""What users see when clients get no answer: conditions of groups and Services, ``kubectl carp``, and metrics."""

import json

import pytest

from carp_operator.cli.text import listed
from carp_operator.controller.cache import Kind
from carp_operator.metrics import Metrics
from lab.fakes.service_world import ServiceWorld
from unit.operator.groups.served_cluster import ADDRESS, LOCAL, UNSERVED, carp, serving, wait, words


def pods_on(world, nodes, message="any words", http_status=503, **fields):
    status = {} if http_status is None else {"httpStatus": http_status}
    failing = {
        "healthChecks": [{"name": "endpoint", "passing": False, "message": message} | status],
        "demotion": {"total": 254},
    }
    for name, agent in world.agents.items():
        agent.seen["lan-1"] = (
            {"healthChecks": [{"name": "endpoint", "passing": True}]}
            if name in nodes
            else failing | (fields or {"fitness": "Failing"})
        )


def conditions(world, group="lan-1"):
    return {one["type"]: one["status"] for one in world.status(group)["conditions"]}


def test_a_local_service_without_a_pod_on_a_member_is_unserved_until_it_has_one():
    world = serving(**LOCAL)
    world.now += 60
    healthy, assigned = conditions(world), world.said("web")
    pods_on(world, "")
    wait(world)
    reason, message = world.said("web", UNSERVED)
    assert reason == "NoLocalPod"
    assert "no member has a ready pod" in message
    assert "group.nodeSelector of CarpPool lan" in message
    assert world.condition("lan-1", "Unserved") == ("True", reason, message)
    assert world.told.count(("web", message)) == 1
    assert (conditions(world), world.said("web")) == (healthy | {"Unserved": "True"}, assigned)
    code, out = carp(world, "status", "--check")
    assert (code, out.splitlines()[0]) == (1, "lan-1 (default/web) is not served")
    assert words(out).count(message) == 1
    assert json.loads(carp(world, "status", "-o", "json")[1])["groups"][0]["findings"][0]["level"] == "Down"
    assert b'carp_operator_unserved{group="lan-1",name="default/web",reason="NoLocalPod"} 1.0' in Metrics().text(
        world.cache.world
    )

    pods_on(world, "a")
    world.rest()
    assert (conditions(world), world.said("web", UNSERVED)) == (healthy, ("", ""))
    assert carp(world, "status", "--check")[0] == 0
    assert b"carp_operator_unserved{" not in Metrics().text(world.cache.world)


def test_rollouts_raise_no_alarm():
    world = serving(**LOCAL)
    for _ in range(3):
        pods_on(world, "")
        wait(world, 3)
        assert "Unserved" not in conditions(world)
        pods_on(world, "a")
        wait(world, 1)
    assert [note for _, note in world.told if "serves" not in note] == []


@pytest.mark.parametrize("group", ["lan-1", "own"])
def test_a_group_is_ready_while_its_addresses_are_parked_and_not_after_they_have_expired(group):
    world = serving(**LOCAL)
    world.apply_group("own", "10.77.0.250")
    world.rest()
    for name, agent in world.agents.items():
        agent.seen[group] = (
            {"state": "Init", "parked": True} if name == "a" else {"state": "Backup", "fitness": "Failing"}
        )
    wait(world, 20)
    wait(world, 20)
    assert world.condition(group, "Ready")[:2] == ("True", "Parked")
    assert f'carp_operator_group_parked{{group="{group}"}} 1.0'.encode() in Metrics().text(world.cache.world)
    assert world.said("web", UNSERVED) == ("", "")
    wait(world, 20)
    assert world.condition(group, "Ready")[:2] == ("False", "NoMaster")
    world.begin()
    world.rest()
    assert world.condition(group, "Ready")[:2] == ("False", "NoMaster")


def has_host_port(world, port, *, legacy=False):
    world.agents["b"].host_ports = [{"port": port, "protocol": "TCP", "legacy": legacy}]
    world.settle()
    world.rest()


def test_a_host_port_that_can_take_a_port_of_a_service_is_reported_until_the_pool_closes_it():
    world = serving()
    addresses = world.objects[Kind.POOL]["lan"]["spec"]["addresses"]
    world.pool("lan", *addresses, group={"hostPorts": "Open"})
    has_host_port(world, 9000)
    assert carp(world, "status", "--check")[0] == 0
    has_host_port(world, 80)
    reason, message = world.said("web")
    assert (reason, carp(world, "status", "--check")[0]) == ("HostPortConflict", 1)
    assert "a pod on node b has the hostPort 80/TCP" in message
    world.pool("lan", *addresses)
    world.rest()
    assert carp(world, "status", "--check")[0] == 0


def test_a_host_port_that_cannot_be_closed_is_reported():
    world = serving()
    has_host_port(world, 9000, legacy=True)
    status, reason, message = world.condition("lan-1", "Degraded")
    assert (status, reason, carp(world, "status", "--check")[0]) == ("True", "HostPortsNotClosed", 1)
    assert "9000/TCP stay open on b" in message
    assert "switch to iptables-nft" in message


def test_the_operator_plans_again_without_a_further_report():
    world = serving(**LOCAL)
    pods_on(world, "")
    world.rest()
    assert 0 < world.plan().again_in_s <= 5


def test_a_new_operator_keeps_the_unserved_condition():
    world = serving(**LOCAL)
    pods_on(world, "")
    wait(world)
    before = world.status("lan-1"), world.said("web", UNSERVED), list(world.told)
    world.begin()
    world.rest()
    assert (world.status("lan-1"), world.said("web", UNSERVED), world.told) == before


@pytest.mark.parametrize(
    "report, reason, part",
    [
        ({"fitness": "Recovering"}, "", ""),
        ({"state": "Backup", "fitness": "Failing"}, "NoMaster", "no member has the addresses"),
        ({"reason": "in Compatible mode"}, "NoLocalPod", "no member has a ready pod"),
        (
            {"message": "Connection refused", "http_status": 0},
            "MasterCannotServe",
            "Connection refused; check that it runs",
        ),
        (
            {"fitness": "Unreachable", "warnings": ["eth0 has lost its subnet"]},
            "MasterCannotServe",
            "eth0 has lost its subnet",
        ),
    ],
)
def test_the_reason_of_an_outage_follows_the_reports(report, reason, part):
    world = serving(**LOCAL)
    pods_on(world, "", **report)
    wait(world, 30)
    wait(world, 60)
    assert world.said("web", UNSERVED)[0] == reason
    assert part in world.said("web", UNSERVED)[1]


def test_a_pod_on_a_member_that_does_not_take_over_is_named():
    world = serving(**LOCAL)
    pods_on(world, "c")
    world.agents["c"].seen["lan-1"] |= {"interfaceState": "Down"}
    wait(world)
    assert "c has one, but interface eth0 is down" in world.said("web", UNSERVED)[1]


def test_a_service_without_any_pod_is_unserved_and_the_others_of_its_group_are_not():
    world = serving(annotations={"kubecarp.io/share": "x"})
    world.service("dns", annotations={"kubecarp.io/share": "x"}, ports=[{"port": 53}])
    world.agents["a"].seen["lan-1"] = {"servicesWithoutPods": ["default/dns"]}
    wait(world)
    assert world.addresses("dns") == [ADDRESS]
    assert [world.said(name, UNSERVED)[0] for name in ("dns", "web")] == ["NoReadyPod", ""]
    assert "kubectl -n default describe service dns" in world.said("dns", UNSERVED)[1]
    code, out = carp(world, "status", "--check")
    assert code == 1
    assert "Service default/dns has no ready pod" in words(out)
    code, out = carp(world, "drain", "--simulate", "a")
    assert code == 0
    assert "Service default/dns has no ready pod" in words(out)

    world.agents["a"].seen["lan-1"] = {"servicesWithoutPods": ["default/dns", "default/web"]}
    wait(world, 1)
    assert world.said("web", UNSERVED) == ("", ""), "each Service has its own time"


def test_a_service_that_is_no_load_balancer_any_more_loses_the_condition():
    world = serving(**LOCAL)
    pods_on(world, "")
    wait(world)
    world.service("web", type="ClusterIP")
    world.rest()
    assert world.objects[Kind.SERVICE]["web"]["status"]["conditions"] == []


def test_a_group_of_a_user_whose_master_cannot_serve_is_unserved_and_fits_its_schema():
    world = ServiceWorld()
    world.checked = True
    world.apply_group("db", healthChecks=[{"name": "sql", "tcpSocket": {"port": 5432}}])
    world.rest()
    for agent in world.agents.values():
        agent.seen["db"] = {
            "fitness": "Failing",
            "healthChecks": [{"name": "sql", "passing": False, "message": "Connection refused"}],
        }
    wait(world)
    assert world.condition("db", "Unserved")[:2] == ("True", "MasterCannotServe")
    assert "health check sql fails: Connection refused" in world.status("db")["unserved"][0]["message"]
    assert b'carp_operator_unserved{group="db",name="",reason="MasterCannotServe"} 1.0' in Metrics().text(
        world.cache.world
    )


@pytest.mark.parametrize("fields", [{}, {"reason": "in Compatible mode"}])
def test_the_node_with_the_only_pod_cannot_leave_without_loss(fields):
    world = serving(**LOCAL)
    pods_on(world, "a", **fields)
    wait(world)
    assert carp(world, "status", "--check")[0] == 0
    code, out = carp(world, "drain", "--simulate", "a")
    assert (code, out.splitlines()[0]) == (1, f"draining a would take offline: {ADDRESS}")
    assert "no other member has a ready pod of the Service; start one on another member first" in words(out)
    code, out = carp(world, "maintenance", "a", "on")
    assert code == 1
    assert "no other member has a ready pod of the Service; start one on another member first" in words(out)


def test_a_second_pod_makes_a_drain_safe_and_is_the_last_backup():
    world = serving(**LOCAL)
    pods_on(world, "ac")
    wait(world)
    code, out = carp(world, "drain", "--simulate", "a", "-o", "json")
    assert (code, json.loads(out)["moves"][0]["to"]) == (0, "c")
    assert "without a backup for a then" in carp(world, "drain", "--simulate", "c")[1]


def test_an_address_without_an_answer_does_not_hold_up_a_drain_but_is_named():
    world = serving(**LOCAL)
    pods_on(world, "")
    wait(world)
    code, out = carp(world, "drain", "--simulate", "a")
    assert code == 0
    assert "none would be lost" not in out
    assert "no member has a ready pod" in words(out)
    out = carp(world, "maintenance", "a", "on")[1]
    assert "such as by maintenance" not in out
    assert "no member has a ready pod" in words(out)


def test_a_node_with_an_old_view_needs_attention():
    world = serving()
    status = world.objects[Kind.CARP_NODE]["b"]["status"]
    world.write_status(
        Kind.CARP_NODE, "b", status | {"outdatedView": "the agent cannot read services: HTTP status 500"}
    )
    code, out = carp(world, "status", "--check")
    assert code == 1
    assert "OutdatedView" in out
    assert "HTTP status 500" in words(out)


def test_the_check_follows_a_new_address_of_the_node():
    world = serving(**LOCAL)
    world.add_node("b", "10.77.0.72")
    world.rest()
    hosts = {name: agent.running["lan-1"]["healthChecks"][0]["httpGet"]["host"] for name, agent in world.agents.items()}
    assert hosts == {"a": "10.77.0.1", "b": "10.77.0.72", "c": "10.77.0.3"}


def test_the_end_of_an_outage_does_not_blame_the_node_with_the_new_pod():
    world = serving(**LOCAL)
    pods_on(world, "")
    wait(world)
    before = world.said("web", UNSERVED), list(world.told)
    pods_on(world, "c")
    wait(world, 3)
    assert (world.said("web", UNSERVED), world.told) == before
    wait(world, 2)
    assert "c has one, but it has not taken over" in world.said("web", UNSERVED)[1]


def test_an_earlier_outage_does_not_shorten_the_delay_of_no_master():
    world = serving(**LOCAL)
    pods_on(world, "")
    wait(world)
    pods_on(world, "", state="Backup")
    wait(world, 30)
    assert world.said("web", UNSERVED)[0] == "NoLocalPod"


def test_an_outage_whose_message_keeps_changing_is_reported():
    world = serving(**LOCAL)
    for attempt in range(5):
        pods_on(world, "", message=f"error {attempt}", http_status=0)
        wait(world, 1)
    assert world.said("web", UNSERVED)[0] == "MasterCannotServe"


def test_a_terminating_pod_that_serves_counts_as_a_pod():
    world = serving(**LOCAL)
    pods_on(world, "", fitness="Failing", terminatingPodsServe=True)
    wait(world, 30)
    assert "Unserved" not in conditions(world)


@pytest.mark.parametrize("nodes, reason", [("b", ""), ("abc", "MasterCannotServe")])
def test_the_status_names_a_node_that_cannot_reach_the_pods(nodes, reason):
    world = serving()
    for name in nodes:
        world.agents[name].seen["lan-1"] = {"forwardingFault": "IP forwarding is off"}
    wait(world)
    assert world.condition("lan-1", "Degraded")[:2] == ("True", "PodsUnreachable")
    assert world.status("lan-1").get("successor") != "b"
    assert world.said("web", UNSERVED)[0] == reason
    code, out = carp(world, "status", "--check")
    assert code == 1
    assert f"{listed(nodes)} cannot reach the pods: IP forwarding is off" in words(out)


@pytest.mark.parametrize("age_s, event_after_s", [(0, 120), (60, 5)])
def test_a_service_that_never_had_a_pod_gets_its_warning_later(age_s, event_after_s):
    world = serving()
    world.now += age_s
    world.told.clear()
    world.agents["a"].seen["lan-1"] = {"servicesWithoutPods": ["default/web"]}
    wait(world)
    assert world.said("web", UNSERVED)[0] == "NoReadyPod"
    if event_after_s > 5:
        wait(world, 100)
        assert not world.told
        wait(world, world.plan_services().again_in_s)
    assert [note for _, note in world.told] == [world.said("web", UNSERVED)[1]]


def test_the_summary_names_the_services_and_describe_says_why_a_node_is_master():
    world = serving()
    world.agents["a"].set_state("lan-1", "Master", "nobody-there")
    world.rest()
    assert world.status("lan-1")["summary"]["services"] == "default/web"
    assert "it was the first to start" in words(carp(world, "describe", "lan-1")[1])
