"""Whether the rules of the ring outlast the pod."""

import threading

import pytest

from carp_agent.departure import Departure
from carp_agent.errors import ApiError
from carp_common.runtime.logs import Log
from carp_detour.departure import is_replaced


class Api:
    def __init__(self, answer):
        self.answer = answer

    def request(self, _method, path):
        assert path == "/apis/apps/v1/namespaces/system/daemonsets/agent" or self.answer in (401, 403)
        if isinstance(self.answer, int):
            raise ApiError("refused", status=self.answer)
        return self.answer

    def close(self):
        pass


@pytest.mark.parametrize(
    "answer, stays",
    [
        (b'{"metadata": {}}', True),
        (b'{"metadata": {"deletionTimestamp": ""}}', False),
        (b"[", True),
        (403, False),
        (404, False),
        (0, True),
    ],
)
def test_the_rules_stay_unless_the_daemon_set_or_the_right_to_it_is_gone(tmp_path, answer, stays):
    departure = Departure(str(tmp_path), "system/agent", lambda: Api(answer), Log("error"))
    departure.report()
    assert is_replaced(tmp_path) == stays
    departure.withdraw()
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize(
    "answer, report",
    [(b'{"spec": {"template": {"spec": {"containers": [{"name": "sidecar"}]}}}}', "replaced\n"), (404, "removed\n")],
)
def test_an_upgrade_that_switches_the_detour_off_still_replaces_the_sidecar(tmp_path, answer, report):
    (beside_configuration := tmp_path / "agent").mkdir()
    departure = Departure(
        str(tmp_path), "system/agent", lambda: Api(answer), Log("error"), sidecar_folder=str(beside_configuration)
    )
    departure.withdraw()
    assert (beside_configuration / "departure").read_text() == "running\n"
    departure.report()
    assert not is_replaced(tmp_path)
    assert (beside_configuration / "departure").read_text() == report


def test_the_departure_is_announced_again_until_the_sidecar_has_shared_its_folder(tmp_path):
    folder = tmp_path / "agent"
    departure = Departure("", "system/agent", lambda: Api(404), Log("error"), sidecar_folder=str(folder))
    departure.withdraw()
    folder.mkdir()
    departure.announce()
    assert (folder / "departure").read_text() == "running\n"
    departure.report()
    departure.announce()
    assert (folder / "departure").read_text() == "removed\n"


@pytest.mark.parametrize("status, stays", [(401, True), (403, True), (404, False)])
def test_a_refusal_that_began_long_before_the_stop_is_no_uninstallation(tmp_path, status, stays):
    Departure(str(tmp_path), "system/agent", lambda: Api(status), Log("error")).report(was_cut_off=True)
    assert is_replaced(tmp_path) == stays


def test_a_pod_that_was_cut_off_or_has_a_successor_is_not_uninstalled(tmp_path):
    def departure():
        return Departure("", "system/agent", lambda: Api(401), Log("error"), sidecar_folder=str(tmp_path))

    cut_off, deleted_by_force = departure(), departure()
    cut_off.report(was_cut_off=True)
    assert not cut_off.is_uninstalled()
    deleted_by_force.report()
    assert deleted_by_force.is_uninstalled()
    departure().withdraw()
    assert not deleted_by_force.is_uninstalled()


def test_the_rules_stay_if_the_api_server_does_not_answer_in_time(tmp_path, monkeypatch):
    def connect():
        has_reported.wait(10)
        return Api(404)

    has_reported = threading.Event()
    monkeypatch.setattr("carp_agent.departure._API_TIMEOUT_S", 0.01)
    Departure(str(tmp_path), "system/agent", connect, Log("error")).report()
    has_reported.set()
    assert is_replaced(tmp_path)
