"""A policy refuses each kind of the operator's writes in turn. Each refusal is reported, and the write is retried."""

import pytest

from lab.fakes.manifests import condition
from lab.kube.groups import GROUP
from lab.kube.policies import REASON, refusing, wait_told, wait_well
from lab.kube.services import POOL, SERVICE, assigned, assignment, carp_pool, service

pytestmark = [pytest.mark.acceptance, pytest.mark.needs("netns", "kubernetes"), pytest.mark.timeout(300)]


def service_condition(api):
    return assignment(api.get(SERVICE, "web", "default")).get("message", "")


def group_condition(api):
    return condition(api.get(GROUP, "lan-1"), "Programmed")["message"]


def events(api):
    notes = (one["note"] for one in api.list("events.k8s.io/v1/Event", "default") if one["reason"] == "WriteRefused")
    return " ".join(notes)


@pytest.mark.parametrize(
    "group, resource, target, told_in",
    [
        ("kubecarp.io", "carpgroups", "CarpGroup lan-1", service_condition),
        ("kubecarp.io", "carpgroups/status", "status of CarpGroup lan-1", service_condition),
        ("", "secrets", "key of CarpGroup lan-1", group_condition),
        ("kubecarp.io", "carpnodes", "CarpNode a", group_condition),
        ("", "services/status", "status of Service default/web", events),
        ("kubecarp.io", "carppools/status", "status of CarpPool lan", events),
    ],
    ids=lambda value: value if isinstance(value, str) and " " not in value else "",
)
def test_a_refused_write_is_told_until_the_policy_goes(
    agents, operator, control_plane, api, group, resource, target, told_in
):
    with refusing(api, group, resource):
        api.create(carp_pool())
        api.create(service())
        wait_told(control_plane, target)
        assert f"{target}: " in told_in(api)
        assert REASON in told_in(api)
        figures = operator.figures()
        assert any(name.startswith("carp_operator_refused_writes") for name in figures)
        if told_in is service_condition or resource == "services/status":
            assert figures['carp_operator_services_waiting{reason="WriteRefused"}'] == 1
    wait_well(control_plane)
    assert assigned(api)
    assert not any(name.startswith("carp_operator_refused_writes") for name in operator.figures())
    api.delete(SERVICE, "web", "default")
    api.delete(POOL, "lan")
    api.wait_gone(GROUP, "lan-1")


def test_refused_events_are_a_note_and_hold_nothing_up(agents, control_plane, api):
    with refusing(api, "events.k8s.io", "events"):
        api.create(carp_pool())
        api.create(service())
        assert assigned(api)
        wait_told(control_plane, "Event", fails=False)
    wait_well(control_plane)
