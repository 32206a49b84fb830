"""The merge of the Helm values with the edits of a pool or a group."""

import copy

import pytest
from hypothesis import given
from hypothesis import strategies as st

from carp_operator.api.names import API_ADDRESS_ANNOTATION, APPLIED_VALUES_ANNOTATION, KEPT_EDITS_ANNOTATION
from carp_operator.helm_values.objects import Entry, Fields, Update, new_object, plan_update

A, B, C = "192.0.2.1", "192.0.2.2", "192.0.2.3"
WEB = {"name": "web", "httpGet": {"port": 80}}
STORED_WEB = {
    "name": "web",
    "httpGet": {"port": 80, "host": "127.0.0.1", "path": "/", "scheme": "HTTP"},
    "successThreshold": 1,
    "demotion": 128,
    "onFailure": "Demote",
}
SLOW = {"failureThreshold": 10}
DNS = {"name": "dns", "tcpSocket": {"port": 53}}


def entry(spec, **metadata):
    return Entry("CarpGroup", "web", Fields(spec, **metadata))


def stored(former, edited, **metadata):
    body = copy.deepcopy(new_object(entry(former, **metadata)))
    body["metadata"]["resourceVersion"] = "1"
    return body | {"spec": edited}


def apply(values, body):
    """Return the object after the update and its warnings, and check that the update is complete."""
    update = plan_update(values, body)
    body = copy.deepcopy(body)
    for operation in update.patch:
        *parents, key = operation["path"].split("/")[1:]
        (body[parents[0]] if parents else body)[key] = operation["value"]
    assert plan_update(values, body) == Update([], [])
    return body, update.warnings


def selector(*zones):
    return {"matchExpressions": [{"key": "zone", "operator": "In", "values": list(zones)}]}


def zones(names):
    return [{"matchLabels": {"zone": name}} for name in names]


def via(gateway, *routes):
    return {"routes": [f"default via {gateway}", *routes]}


def script(*words):
    return [{"name": "script", "exec": {"command": list(words)}}]


@pytest.mark.parametrize(
    "field, former, edited, value, result, warning",
    [
        ("addresses", [A], [A, B], [A], [A, B], ""),
        ("addresses", [A], [A, B], [C], [C, B], ""),
        ("addresses", [A], [B], [C], [C, B], f"keeps {B} from an edit"),
        ("addresses", [A], [A, B], [A, B], [A, B], ""),
        ("addresses", [A, B], [A, B], [B, A], [B, A], ""),
        ("addresses", [A], [B], [A], [B], f"spec.addresses lacks {A} after an edit"),
        ("addresses", None, [A], [B], [A, B], ""),
        ("addresses", [A], [A, "fd00::1"], [A, "FD00:0::1"], [A, "fd00::1"], ""),
        ("vhid", 1, 2, 1, 2, "spec.vhid is 2 after an edit, but 1 in the Helm values"),
        ("vhid", 1, None, 1, None, "spec.vhid is not set after an edit"),
        ("vhid", 1, 2, 3, 3, "spec.vhid was 2, and is now 3"),
        ("vhid", 1, 2, None, 2, ""),
        ("vhid", 1, 1, None, None, ""),
        ("vhid", None, 2, None, 2, ""),
        ("hostPorts", None, "Open", "Closed", "Closed", ""),
        ("hostPorts", "Closed", "Open", "Closed", "Open", "after an edit"),
        ("preemption", {"enabled": True}, {"enabled": True, "delay": "5s"}, None, {"delay": "5s"}, ""),
        ("healthChecks", [WEB], [STORED_WEB], None, None, ""),
        ("healthChecks", [WEB], [STORED_WEB, DNS], None, [DNS], ""),
        ("healthChecks", [WEB], [STORED_WEB], [DNS | {"name": "web"}], [DNS | {"name": "web"}], ""),
        ("healthChecks", [WEB], [STORED_WEB | {"period": "5s"}], None, [WEB | {"period": "5s"}], ""),
        ("healthChecks", [WEB, DNS], [DNS], [WEB, DNS], [DNS], "lacks web after an edit"),
        ("healthChecks", script("a"), script("a", "-x"), script("b"), script("b"), "is now"),
        ("nodeSelector", selector("a"), selector("a", "b"), selector("c"), selector("c", "b"), ""),
        ("nodeSelector", selector("a"), selector("b"), selector("c"), selector("c"), "is now"),
        ("preferredNodes", zones("ab"), zones("abz"), zones("nb"), zones("nbz"), ""),
        ("preferredNodes", zones("ab"), zones("zab"), zones("ba"), zones("zba"), ""),
        ("preferredNodes", zones("ab"), zones("ba"), zones("ab"), zones("ba"), ""),
        ("preferredNodes", zones("ab"), zones("ba"), zones("abc"), zones("bac"), ""),
        ("preferredNodes", zones("ab"), zones("azb"), zones("abc"), zones("azbc"), ""),
        ("network", via(A), via(B, f"10.9.0.0/16 via {A}"), via(C), via(C, f"10.9.0.0/16 via {A}"), "is now"),
        ("network", via(A), via(A, "default via fe80::1"), via(C), via(C, "default via fe80::1"), ""),
        ("healthChecks", [WEB], [WEB | SLOW], [DNS | {"name": "web"}], [DNS | {"name": "web"} | SLOW], ""),
        ("network", via(A), via(B), via(C), via(C), "is now"),
        ("interface", {"name": "a"}, {"pattern": "e*"}, {"name": "b"}, {"name": "b"}, "is now"),
        ("interface", {"name": "a"}, {"pattern": "e*"}, {"name": "a"}, {"pattern": "e*"}, "after an edit"),
        ("interface", None, {"pattern": "e*"}, {"name": "a"}, {"name": "a"}, "is now"),
        ("healthChecks", [WEB], [DNS | {"name": "web"}], [WEB | SLOW], [DNS | {"name": "web"} | SLOW], "after an edit"),
        ("udpReplyPorts", [53], [53, 123], [54], [54, 123], ""),
    ],
)
def test_the_newest_change_of_each_field_and_entry_wins(field, former, edited, value, result, warning):
    def spec(content):
        return {} if content is None else {field: content}

    body, warnings = apply(entry(spec(value)), stored(spec(former), spec(edited)))
    assert body["spec"] == spec(result)
    assert [warning in text for text in warnings] == ([True] if warning else [])


ADDRESSES = st.lists(st.sampled_from([f"192.0.2.{host}" for host in range(6)]), min_size=1, unique=True)


@given(ADDRESSES, ADDRESSES, ADDRESSES)
def test_only_an_address_that_the_values_have_dropped_is_removed(former, edited, value):
    body, _ = apply(entry({"addresses": value}), stored({"addresses": former}, {"addresses": edited}))
    dropped, added = set(former) - set(value), set(value) - set(former)
    assert sorted(body["spec"]["addresses"]) == sorted(set(edited) - dropped | added or edited)


def test_a_disagreement_is_noted_on_the_object_until_it_ends():
    body, _ = apply(entry({"vhid": 1}), stored({"vhid": 1}, {"vhid": 2}))
    assert "spec.vhid is 2" in body["metadata"]["annotations"][KEPT_EDITS_ANNOTATION]
    body, warnings = apply(entry({"vhid": 2}), body)
    assert (warnings, list(body["metadata"]["annotations"])) == ([], [APPLIED_VALUES_ANNOTATION])


def test_a_message_shows_no_header():
    def spec(password):
        headers = [{"name": "Authorization", "value": password}] if password else None
        return {"healthChecks": [{"name": "web", "httpGet": {"port": 80, "httpHeaders": headers}}]}

    for edited in spec("secret-2"), spec(None), {}:
        _, warnings = apply(entry(spec("secret-1")), stored(spec("secret-1"), edited))
        assert len(warnings) == 1
        assert "secret" not in warnings[0]


def test_the_addresses_that_go_are_named():
    assert plan_update(entry({"addresses": [A]}), stored({"addresses": [A, B]}, {"addresses": [A, B, C]})).removed == [
        B
    ]


def test_labels_are_merged_like_fields():
    body = stored({}, {}, labels={"old": "1"})
    body["metadata"]["labels"]["mine"] = "2"
    body, _ = apply(entry({}, labels={"new": "3"}), body)
    assert body["metadata"]["labels"] == {"mine": "2", "new": "3"}


def test_the_group_of_the_api_loses_no_address():
    body = stored({"addresses": [A]}, {"addresses": [A]}, annotations={API_ADDRESS_ANNOTATION: "true"})
    body, warnings = apply(entry({"addresses": [B]}), body)
    assert body["spec"]["addresses"] == [A, B]
    assert "has the address of the Kubernetes API" in warnings[0]


@pytest.mark.parametrize("record", ["", "[", "[1]", '{"spec": 1}', '{"spec": {"addresses": 1, "peers": [1]}}'])
def test_a_damaged_record_of_the_former_values_loses_no_address(record):
    body = stored({}, {"addresses": [A], "peers": {"mode": "Unicast"}})
    body["metadata"]["annotations"][APPLIED_VALUES_ANNOTATION] = record
    assert apply(entry({"addresses": [B]}), body)[0]["spec"]["addresses"] == [A, B]


def test_the_record_is_stale_after_a_rollback_to_the_job():
    body = stored({"addresses": [B]}, {"addresses": [A]}, labels={"kubecarp.io/from-values": "true"})
    owned = {"f:spec": {"f:addresses": {}}}
    body["metadata"]["managedFields"] = [{"manager": "kubecarp-values", "operation": "Apply", "fieldsV1": owned}]
    body, warnings = apply(entry({"addresses": [B]}), body)
    assert (body["spec"], body["metadata"]["labels"], warnings) == ({"addresses": [B]}, {}, [])


def test_an_edit_from_the_time_of_the_job_stays():
    body = stored({}, {"addresses": [A], "vhid": 7}, labels={"kubecarp.io/from-values": "true"})
    owned = {"f:spec": {"f:addresses": {}}}
    body["metadata"]["managedFields"] = [{"manager": "kubecarp-values", "operation": "Apply", "fieldsV1": owned}]
    body, (warning,) = apply(entry({"addresses": [A], "vhid": 1, "hostPorts": "Closed"}), body)
    assert body["spec"] == {"addresses": [A], "vhid": 7, "hostPorts": "Closed"}
    assert "spec.vhid is 7 after an edit" in warning
