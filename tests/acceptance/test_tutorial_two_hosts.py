"""The tutorial with two hosts and HAProxy, pasted from top to bottom on clean Debian systems with systemd."""

import contextlib
import shutil

import pytest

from lab.documentation import code_blocks
from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import VIP4
from lab.hosts.systemd import Systemd
from lab.machines.debian import debian
from tools.release import write_host_packages

pytestmark = [pytest.mark.needs("machines", "mmdebstrap", "dpkg-deb", "curl"), pytest.mark.timeout(900)]

PAGE = "docs/tutorials/two-hosts.md"
(CHOOSE_ADDRESS,) = code_blocks(PAGE, "1. Choose the address")
(INSTALL,) = code_blocks(PAGE, "2. Install kubecarp and HAProxy")
(CONFIGURE_HAPROXY,) = code_blocks(PAGE, "3. Configure HAProxy")
(CREATE_KEY,) = code_blocks(PAGE, "4. Create a key")
(START,) = code_blocks(PAGE, "5. Start kubecarp")
STATUS, SHOWN_STATUS, REQUEST = code_blocks(PAGE, "6. See who has the address")
STOP_HAPROXY, START_HAPROXY = code_blocks(PAGE, "7. Stop HAProxy")
(HAND_OVER,) = code_blocks(PAGE, "8. Move the address by hand")

SET_VIP = CHOOSE_ADDRESS.replace("192.0.2.10", VIP4)
# The hosts reach no package mirror and have no SSH, so HAProxy is installed already and the test copies the key.
WITHOUT_MIRROR_AND_SSH = 'apt() { [ "$1" = update ] || command apt --yes "$@"; }; ssh() { :; }'
COMMAND_S = 120
CHANGE_S = 30


def paste(host, name, commands):
    """Run commands in a root shell. The host gets its name there, because it shares that of the test machine."""
    script = f"hostname {name}\n{WITHOUT_MIRROR_AND_SSH}\ncd /\n{SET_VIP}{commands}"
    return host.run("unshare", "--uts", "bash", "-ec", script, timeout_s=COMMAND_S)


def wait_greeting(lab, name):
    def request():
        return lab.client.namespace.run("env", "-i", "bash", "-c", SET_VIP + REQUEST, check=False, timeout_s=COMMAND_S)

    wait_until(lambda: request().strip() == f"Hello from {name}", CHANGE_S, f"{name} answers the client", 0.2)


@pytest.fixture
def hosts(tmp_path):
    """The lab, and its two systems by name. Each has the package in its root folder."""
    package = write_host_packages(tmp_path / "dist").debian_package
    root = debian("bookworm", "haproxy", "curl")
    with Lab.simple(2) as lab, contextlib.ExitStack() as stack:
        systems = {}
        for name, host in (("lb-1", lab["a"]), ("lb-2", lab["b"])):
            (tmp_path / name / "written").mkdir(parents=True)
            shutil.copy(package, tmp_path / name / "written")
            systems[name] = stack.enter_context(Systemd.clean(host, root, tmp_path / name))
        yield lab, systems


def test_the_client_gets_an_answer_after_each_step(hosts, tmp_path):
    lab, systems = hosts

    def on(name, commands):
        return paste(systems[name], name, commands)

    for name in systems:
        on(name, INSTALL)
        assert on(name, CONFIGURE_HAPROXY) == f"Hello from {name}"
    on("lb-1", CREATE_KEY)
    key = on("lb-1", "cat /etc/kubecarp/key")
    (tmp_path / "lb-2/written/key").write_text(key)
    on("lb-2", "install -D -m 600 /key /etc/kubecarp/key")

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
