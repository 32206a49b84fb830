"""The commands of the README, pasted on two clean releases of Debian with systemd."""

import contextlib
import shutil

import pytest

from lab.documentation import code_blocks
from lab.hosts.namespace import LabError, wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import VIP4
from lab.hosts.systemd import Systemd
from lab.machines.debian import debian
from lab.machines.two_hosts import WITHOUT_MIRROR_AND_SSH
from lab.traffic.prober import Prober
from tools.release import write_host_packages

pytestmark = [pytest.mark.needs("machines", "mmdebstrap", "dpkg-deb"), pytest.mark.timeout(900)]

INSTALL, MAKE_KEY, START = code_blocks("README.md", "An address on Linux hosts")
EXAMPLE = "192.0.2.10"
KEY_FILE = "etc/kubecarp/key"
INSTALL_S = 120


def paste(system, commands):
    """apt asks nothing, and the test copies the key itself, because the hosts have no SSH."""
    return system.run("bash", "-ec", f"{WITHOUT_MIRROR_AND_SSH}; cd /\n{commands}", timeout_s=INSTALL_S)


def status(system):
    return system.run("sh", "-c", "carp-sidecar status || true")


@pytest.fixture
def hosts(tmp_path):
    """The lab, and its hosts a and b with the package and one key."""
    package = write_host_packages(tmp_path / "dist").debian_package
    with Lab.simple(2) as lab, contextlib.ExitStack() as stack:
        systems = []
        for name, release in (("a", "bookworm"), ("b", "trixie")):
            (tmp_path / name / "written").mkdir(parents=True)
            shutil.copy(package, tmp_path / name / "written")
            system = stack.enter_context(Systemd.clean(lab[name], debian(release), tmp_path / name))
            paste(system, INSTALL)
            assert system.show("ActiveState") == "inactive", (
                "the administrator starts it, when there is a configuration"
            )
            systems.append(system)
        paste(systems[0], MAKE_KEY)
        shutil.copy(tmp_path / "a/written" / KEY_FILE, tmp_path / "b/written" / KEY_FILE)
        yield lab, *systems


def test_two_hosts_share_an_address_through_an_upgrade_and_a_removal(hosts):
    lab, a, b = hosts
    key = a.run("cat", f"/{KEY_FILE}")
    with pytest.raises(LabError, match="cannot overwrite"):
        paste(a, MAKE_KEY)
    assert "subnet" in paste(a, f"exec 2>&1\n{START}"), "the address of the example was not replaced"

    paste(a, START.replace(EXAMPLE, VIP4))
    wait_until(lambda: lab["a"].held_addresses(VIP4), 20, "a serves the corrected address")
    paste(b, START.replace(EXAMPLE, VIP4))
    wait_until(lambda: "BACKUP" in status(b), 20, "b follows a")
    wait_until(lambda: "MAC of the interface" not in status(a) + status(b), 20, "both have the virtual MAC")

    with Prober(lab.client, VIP4) as prober:
        prober.wait_answering()
        paste(a, "apt install --reinstall ./kubecarp_*.deb")
        wait_until(lambda: lab["b"].held_addresses(VIP4), 10, "b has taken over during the upgrade of a")
        wait_until(lambda: "BACKUP" in status(a), 20, "a runs again")
        paste(b, "apt purge kubecarp")
        wait_until(lambda: lab["a"].held_addresses(VIP4), 10, "a has taken over")
        result = prober.stop()
    assert result.lost == 0, result.outages
    left = "ls -d /var/lib/kubecarp /usr/lib/kubecarp /usr/lib/systemd/system/carp-sidecar.service 2>/dev/null || true"
    assert b.run("sh", "-c", left) == ""
    assert b.run("cat", f"/{KEY_FILE}") == key, "what the administrator wrote stays"
