"""The guide for two DNS servers with real Docker and Podman. ``pytest -s`` shows the measured times.

The runtimes run inside the lab's hosts, which have their own network, mounts and cgroups.
"""

import contextlib
import json
import re

import pytest

from lab.documentation import ROOT, code_blocks
from lab.hosts.dns import CHANGE_S, CONFIGURATION, NAMES, PAGE, START, UPSTREAM, VIP, SteadyClient, resolves
from lab.hosts.namespace import wait_until
from lab.machines.debian import debian
from lab.machines.dns_hosts import DNSMASQ_IMAGE, HAND_OVER, booted_pair, dnsmasq_image, write
from tools.image import kubecarp_image
from tools.release import write_host_packages

pytestmark = [pytest.mark.needs("machines", "mmdebstrap", "dpkg-deb", "buildah"), pytest.mark.timeout(1500)]

README = "examples/docker/README.md"
FIRST_HOST, EACH_HOST, RUN_WITH_PODMAN = code_blocks(README, "Run kubecarp with Docker or Podman")
(KEY_WITH_PODMAN,) = re.findall(r"Create the key with `(.*?)`", (ROOT / README).read_text())
(REPLY_PORTS,) = re.findall(r"add `(.*?)` below `addresses`", (ROOT / PAGE).read_text())
_BLOCKS = (
    block.replace("IMAGE", DNSMASQ_IMAGE) for block in code_blocks("docs/how-to/dns.md", "A server in Docker or Podman")
)
SET_UP = dict(zip(("docker", "podman"), _BLOCKS, strict=True))
CONFIGURATIONS = {
    "docker": CONFIGURATION.replace("authentication =", f"{REPLY_PORTS}\nauthentication ="),
    "podman": CONFIGURATION,
}

PACKAGES = {
    "bookworm": ("dbus", "docker.io", "podman", "iptables"),
    "trixie": ("dbus", "docker.io", "docker-cli", "docker-compose", "podman", "aardvark-dns", "nftables", "iptables"),
}
TEXTS = {
    "etc/resolv.conf": f"nameserver {UPSTREAM}\n",
    "etc/containers/containers.conf": "[containers]\npids_limit = 0\n",  # The lab's cgroups have no controllers.
}
# The root of a host is an overlay, on which the runtimes cannot put another.
PREPARE = """
for folder in /var/lib/docker /var/lib/containers; do mkdir -p $folder; mount -t tmpfs none $folder; done
mount --make-rshared /
systemctl start dbus
"""
# The hosts reach no registry, so they load the image that buildah has built from the same Dockerfile.
IN_EXAMPLE = 'cd /examples/docker; sudo() { "$@"; }; docker() { [ "$2" = build ] || command docker "$@"; }\n'


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    return write_host_packages(tmp_path_factory.mktemp("dist")).debian_package


@contextlib.contextmanager
def hosts_with_servers(folder, release, runtime, files):
    """Yield the hosts after step 3."""
    with booted_pair(folder, debian(release, *PACKAGES[release]), TEXTS, files | {"dns.tar": dnsmasq_image()}) as pair:
        pair.on_both(PREPARE + ("systemctl start docker" if runtime == "docker" else ""))
        pair.on_both(f"{runtime} load -i dns.tar\n{SET_UP[runtime]}")
        print(pair.on("dns-1", f"{runtime} --version"))
        yield pair


def without_oom_score(text):
    """Remove that option, because root of a sandbox may not lower an OOM score."""
    return re.sub(r"oom_score_adj: \S+|--oom-score-adj=\S+", "", text)


def group_status(pair, name):
    (group,) = json.loads(pair.on(name, f"{pair.prefix}carp-sidecar status -o json"))["groups"]
    return group


def wait_green(pair, backup):
    def passes():
        return all(check["passing"] for check in group_status(pair, backup)["virtual_ip_checks"])

    wait_until(passes, CHANGE_S, "the checks pass at the virtual IPs", 2)
    for name in NAMES:
        pair.on(name, f"{pair.prefix}carp-sidecar status --check")
        assert group_status(pair, name)["virtual_mac"] is None


def go_through_faults(pair, runtime):
    """Follow step 5, and then replace and stop servers while a client keeps its ports."""
    (run,) = (line for line in SET_UP[runtime].splitlines() if " run " in line)
    remove = f"{runtime} rm -f dns"
    master, backup = pair.wait_settled("2/2")
    with SteadyClient(pair.lab) as client:
        pair.ask_as_in_the_guide()
        with client.outage("a handover"):
            pair.on(master, pair.prefix + HAND_OVER)
        master, backup = pair.wait_settled("2/2")
        pair.ask_as_in_the_guide()
        wait_green(pair, backup)

        with client.outage("a quick replacement"):
            pair.on(master, f"{remove}\n{run}")
        print("the address has", "stayed" if pair.lab[master].held_addresses(VIP) else "moved")
        master, backup = pair.wait_settled("2/2")

        with client.outage("a removal"):
            pair.on(master, remove)
        assert pair.lab[backup].held_addresses(VIP)
        pair.on(master, run)
        pair.wait_settled("2/2")
        with client.outage("the return to the new container"):
            pair.on(backup, pair.prefix + HAND_OVER)
        assert pair.lab[master].held_addresses(VIP)

        # Without a healthy backup, the address stays however long the replacement takes.
        pair.on(backup, remove)
        wait_until(lambda: group_status(pair, backup)["demotion"]["total"] > 50, CHANGE_S, "the backup is demoted", 1)
        with client.outage("a replacement without a backup"):
            pair.on(master, f"{remove}\nsleep 1\n{run}")
        pair.on(backup, run)
        master, backup = pair.wait_settled("2/2")

        with client.outage("a hang"):
            pair.on(master, f"{runtime} pause dns")
        pair.on(master, f"{runtime} unpause dns")
        master, backup = pair.wait_settled("2/2")
        wait_green(pair, backup)

        with client.outage("a death"):
            pair.lab.kill(pair.lab[master])
        assert resolves(pair.lab, options="use-vc")


@pytest.mark.parametrize("runtime", SET_UP)
@pytest.mark.parametrize("release", PACKAGES)
def test_kubecarp_on_the_host_serves_a_published_port(tmp_path, package, release, runtime):
    with hosts_with_servers(tmp_path, release, runtime, {package.name: package}) as pair:
        pair.on_both(f"apt install ./{package.name}")
        pair.share_key()
        pair.on_both(write("/etc/kubecarp/sidecar.toml", CONFIGURATIONS[runtime]) + START)
        go_through_faults(pair, runtime)


@pytest.mark.parametrize("runtime", SET_UP)
def test_kubecarp_in_its_own_container_serves_a_published_port(tmp_path, runtime):
    compose_file = tmp_path / "compose.yaml"
    compose_file.write_text(without_oom_score((ROOT / "examples/docker/compose.yaml").read_text()))
    files = {"kubecarp.tar": kubecarp_image(), "examples/docker/compose.yaml": compose_file}
    with hosts_with_servers(tmp_path, "trixie", runtime, files) as pair:
        if runtime == "docker":
            create_key, start = FIRST_HOST, EACH_HOST
            pair.prefix = f"{IN_EXAMPLE}docker compose exec kubecarp "
        else:
            create_key = f"{KEY_WITH_PODMAN} >key"
            start = "".join(re.findall(r"sudo .*\n", EACH_HOST)) + without_oom_score(RUN_WITH_PODMAN)
            pair.prefix = "podman exec kubecarp "
        pair.on_both(f"{runtime} load -i kubecarp.tar")
        key = pair.on("dns-1", f"{IN_EXAMPLE}{create_key}\ncat key")
        pair.on("dns-2", f"{IN_EXAMPLE}echo {key} >key")
        pair.on_both(IN_EXAMPLE + write("sidecar.toml", CONFIGURATIONS[runtime]) + start)
        go_through_faults(pair, runtime)
