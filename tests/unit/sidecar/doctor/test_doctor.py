"""The diagnosis of a network, and the reports that members send each other.

``netns/test_doctor.py`` runs the command itself on hosts in network namespaces.
"""

import json
import math
from typing import Any

import pytest

from carp_sidecar.doctor import client_port
from carp_sidecar.doctor.diagnosis import FrameKind, Report, diagnose

ADDRESS = "10.0.0.9"


def mac(number: int) -> str:
    return f"02:00:00:00:00:{number:02x}"


def healthy(count: int = 3) -> list[Report]:
    """Members named a, b, c..., each of which has received everything."""
    reports = [
        Report(mac(number), chr(97 + number), f"10.0.0.{number + 1}", 1500, announces=True) for number in range(count)
    ]
    for one in reports:
        one.received = {kind: {other.mac for other in reports if other is not one} for kind in FrameKind}
    return reports


def test_a_healthy_network_has_no_problem() -> None:
    assert diagnose(healthy(), ADDRESS, 7) == []


def test_only_the_members_concerned_are_named() -> None:
    reports = healthy()
    reports[1].received[FrameKind.MULTICAST].remove(mac(0))
    (problem,) = diagnose(reports, ADDRESS)
    assert problem.startswith("Multicast to 224.0.0.18 from a does not reach b.")
    reports[2].name = "b"
    (problem,) = diagnose(reports, ADDRESS)
    assert problem.startswith("Multicast to 224.0.0.18 from a does not reach b (10.0.0.2).")


def test_a_loss_that_a_more_basic_loss_explains_is_not_reported_separately() -> None:
    reports = healthy()
    for kind in FrameKind:
        reports[1].received[kind] -= {mac(0)}
    (problem,) = diagnose(reports, ADDRESS)
    assert problem.startswith("Broadcasts of a do not reach b.")


def test_clock_address_vhid_and_spanning_tree() -> None:
    reports = healthy()
    reports[0].clock_s, reports[1].spanning_tree, reports[2].vhid_users = -5.0, True, {"10.0.0.200", "10.0.0.1"}
    reports[0].owner, reports[1].owner, reports[2].owner = "02:00:00:00:00:99", "00:00:5e:00:01:07", mac(1)
    clock, owner, vhid, tree = diagnose(reports, ADDRESS, 7)
    assert clock.startswith("The clock of a is 5 s off")
    assert owner == f"The host with the MAC 02:00:00:00:00:99 has {ADDRESS}. Choose another address."
    assert vhid.startswith("10.0.0.200 already uses VHID 7")
    assert tree.startswith("The switch runs spanning tree at the port of b.")


def test_keepalived_on_a_member_uses_the_vhid():
    reports = healthy()
    reports[1].vhids_in_use = [{"vhid": 7, "protocol": "VRRP", "source": reports[0].source}]
    assert diagnose(reports, ADDRESS, 7) == ["10.0.0.1 already uses VHID 7 on this network. Choose another one."]
    assert diagnose(reports, ADDRESS, 8) == []


def test_another_program_on_a_member_answers_for_the_address() -> None:
    reports = healthy()
    reports[0].owner, reports[2].has_address = mac(2), False
    (problem,) = diagnose(reports, ADDRESS)
    assert problem.startswith(f"Another program, such as MetalLB, answers for {ADDRESS} on c.")


def test_the_report_of_a_large_cluster_fits_into_a_frame() -> None:
    report = healthy(48)[0]
    report.name, report.vhid_users = "n" * 64, {f"192.168.100.{number}" for number in range(200, 204)}
    fields = report.to_json() | {"time": 1792670400.123456}
    assert len(json.dumps(fields, separators=(",", ":"))) < 1400
    received = Report.of_json_untrusted(fields, 1792670400.0)
    received.clock_s = 0.0
    assert received == report


@pytest.mark.parametrize(
    "field", [{"mtu": math.inf}, {"time": 10**400}, {"received": []}, {"source": "x"}, {"mac": 1}, {"vhid_users": 1}]
)
def test_a_bad_report_raises_what_the_receiver_expects(field: dict[str, Any]) -> None:
    fields = healthy()[0].to_json() | {"time": 0.0} | field
    with pytest.raises((AttributeError, KeyError, OverflowError, TypeError, ValueError)):
        Report.of_json_untrusted(fields, 0.0)


def test_the_note_about_the_client_port_names_each_host_with_its_address(monkeypatch) -> None:
    """Host names need not be unique, so the name alone may not tell the user which firewall to open."""
    monkeypatch.setattr(client_port, "_is_filtered", lambda address: address != "10.0.0.3")
    members = [("localhost", "10.0.0.2"), ("localhost", "10.0.0.3"), ("d", "10.0.0.4")]
    [note] = client_port.check_client_port(members)
    assert note.startswith("TCP port 9112 of d (10.0.0.4), localhost (10.0.0.2) cannot be reached.")
    assert client_port.check_client_port([("localhost", "10.0.0.3")]) == []
