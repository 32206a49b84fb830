"""The tutorial with two hosts and HAProxy, pasted from top to bottom on clean Debian systems with systemd."""

import pytest

from lab.documentation import code_blocks
from lab.hosts.namespace import wait_until
from lab.machines.two_hosts import COMMAND_S, SET_VIP, START, prepared_hosts

pytestmark = [pytest.mark.needs("machines", "mmdebstrap", "dpkg-deb", "curl"), pytest.mark.timeout(900)]

PAGE = "docs/tutorials/two-hosts.md"
STATUS, SHOWN_STATUS, REQUEST = code_blocks(PAGE, "6. See who has the address")
STOP_HAPROXY, START_HAPROXY = code_blocks(PAGE, "7. Stop HAProxy")
(HAND_OVER,) = code_blocks(PAGE, "8. Move the address by hand")

CHANGE_S = 30


def wait_greeting(lab, name):
    def request():
        return lab.client.namespace.run("env", "-i", "bash", "-c", SET_VIP + REQUEST, check=False, timeout_s=COMMAND_S)

    wait_until(lambda: request().strip() == f"Hello from {name}", CHANGE_S, f"{name} answers the client", 0.2)


@pytest.fixture
def hosts(tmp_path):
    with prepared_hosts(tmp_path) as prepared:
        yield prepared


def test_the_client_gets_an_answer_after_each_step(hosts):
    lab, on = hosts
    on("lb-1", START)
    wait_greeting(lab, "lb-1")
    on("lb-2", START)
    wait_until(lambda: "BACKUP" in on("lb-2", STATUS), CHANGE_S, "lb-2 is a backup")
    status = on("lb-1", STATUS)
    assert "MASTER" in status
    assert status.splitlines()[0].split() == SHOWN_STATUS.splitlines()[0].split()
    wait_greeting(lab, "lb-1")

    on("lb-1", STOP_HAPROXY)
    wait_greeting(lab, "lb-2")
    on("lb-1", START_HAPROXY)
    wait_until(lambda: "1/1" in on("lb-1", STATUS), CHANGE_S, "the health check of lb-1 passes")
    assert "BACKUP" in on("lb-1", STATUS), "the address stays on lb-2"

    on("lb-2", HAND_OVER)
    wait_greeting(lab, "lb-1")
    lab.cut(lab["a"])
    wait_greeting(lab, "lb-2")
