"""The order of the ring, and whether its rules outlast the pod."""

from ipaddress import ip_address

import pytest

from carp_agent.departure import Departure
from carp_agent.errors import ApiError
from carp_agent.logs import Log
from carp_detour.departure import is_replaced
from carp_detour.plan.ring import ring_of
from carp_detour.plan.verdicts import Answers, Verdicts
from carp_detour.plan.view import Host, View

HOSTS = (
    Host("a", ("10.0.0.10", "fd00::1", "10.1.0.1")),
    Host("b", ("10.0.0.100", "10.0.0.9")),
    Host("c", ("fd00::3", "10.0.0.11")),
)


@pytest.mark.parametrize(
    "node, expected",
    [
        ("a", [["10.0.0.11", "10.0.0.9"], ["fd00::3"]]),
        ("b", [["10.0.0.10", "10.0.0.11"]]),
        ("c", [["10.0.0.9", "10.0.0.10"], ["fd00::1"]]),
        ("unlisted", []),
    ],
)
def test_each_ip_version_has_a_ring_of_the_first_own_addresses(node, expected):
    view = View(node, HOSTS, addresses=("10.0.0.100", "fd00::100"))
    verdicts = Verdicts(alive=frozenset("abc"), answers=Answers(frozenset(address for host in HOSTS for address in host.addresses)))
    rings = filter(None, (ring_of(view, verdicts, size) for size in (4, 16)))
    assert [[str(ip_address(other)) for other in ring.answering] for ring in rings] == expected


def test_without_services_there_is_no_ring():
    assert ring_of(View("a", HOSTS), Verdicts(), 4) is None


@pytest.mark.parametrize(
    "verdicts, is_ready, has_rules, is_doubtful",
    [
        ({"dead": {"b"}}, True, True, True),
        ({"dead": {"b"}}, False, True, True),
        ({}, True, True, True),
        ({}, False, True, False),
        ({"dead": {"b"}, "certain": {"b"}}, True, True, False),
        ({"dead": {"b"}}, True, False, False),
    ],
    ids=["silent", "silent without a kubelet", "ignores pings", "given up by Kubernetes", "dead", "was never in the ring"],
)
def test_a_node_that_does_not_answer_gets_copies_until_it_is_certainly_gone(verdicts, is_ready, has_rules, is_doubtful):
    hosts = Host("a", ("10.0.0.1",)), Host("b", ("10.0.0.2",), is_ready), Host("c", ("10.0.0.3",))
    answers = Answers(frozenset(["10.0.0.3", *["10.0.0.2"] * has_rules]))
    ring = ring_of(View("a", hosts, addresses=("10.0.0.100",)), Verdicts({"c"}, **verdicts, answers=answers), 4)
    assert (ring.neighbor, ring.doubtful) == (bytes([10, 0, 0, 3]), (bytes([10, 0, 0, 2]),) * is_doubtful)


class Api:
    def __init__(self, answer):
        self.answer = answer

    def request(self, _method, path):
        assert path == "/apis/apps/v1/namespaces/system/daemonsets/agent"
        if isinstance(self.answer, int):
            raise ApiError("refused", status=self.answer)
        return self.answer

    def close(self):
        pass


@pytest.mark.parametrize(
    "answer, stays",
    [(b'{"metadata": {}}', True), (b'{"metadata": {"deletionTimestamp": ""}}', False), (b"[", True), (403, False), (404, False), (0, True)],
)
def test_the_rules_stay_unless_the_daemon_set_or_the_right_to_it_is_gone(tmp_path, answer, stays):
    departure = Departure(str(tmp_path), "system/agent", lambda: Api(answer), Log("error"))
    departure.report()
    assert is_replaced(tmp_path) == stays
    departure.withdraw()
    assert not list(tmp_path.iterdir())
