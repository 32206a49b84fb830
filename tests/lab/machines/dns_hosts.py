"""Two clean Debian systems with systemd, on which the guide for DNS servers is pasted."""

import contextlib
import re
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

from lab.documentation import code_blocks
from lab.hosts.dns import (
    ANSWER,
    CHANGE_S,
    CONFIGURATION,
    NAMES,
    START,
    UPSTREAM,
    VIP,
    dns_network,
    program,
    resolves,
)
from lab.hosts.namespace import wait_until
from lab.hosts.systemd import Systemd
from lab.machines.two_hosts import COMMAND_S, CREATE_KEY, WITHOUT_MIRROR_AND_SSH
from tools.image import cached_archive, commit_layer

ASK, HAND_OVER = code_blocks("docs/how-to/dns.md", "5. Try both hosts")
DNSMASQ_IMAGE = "kubecarp.test/dnsmasq:1"


def write(path, text):
    return f"cat > {path} <<'END'\n{text}END\n"


class Pair:
    """The two hosts of the guide."""

    def __init__(self, lab, systems):
        self.lab = lab
        self.prefix = ""
        """The prefix of kubecarp's commands, if it runs in a container."""
        self._systems = systems

    def on(self, name, commands):
        script = f"hostname {name}\n{WITHOUT_MIRROR_AND_SSH}\ncd /\n{commands}"
        return self._systems[name].run("unshare", "--uts", "bash", "-ec", script, timeout_s=COMMAND_S)

    def on_both(self, commands):
        for name in NAMES:
            self.on(name, commands)

    def share_key(self):
        self.on("dns-1", CREATE_KEY)
        key = self.on("dns-1", "cat /etc/kubecarp/key")
        self.on("dns-2", f"echo {key} | install -D -m 600 /dev/stdin /etc/kubecarp/key")

    def start(self, commands):
        """Run the commands of steps 2 and 3, follow step 4, and return the master and the backup."""
        self.on_both(commands + write("/etc/kubecarp/sidecar.toml", CONFIGURATION) + START)
        return self.wait_settled("2/2")

    def ask_as_in_the_guide(self):
        for line in ASK.splitlines():
            name, *arguments = line.split()
            assert f"has address {ANSWER}" in self.lab.client.namespace.run(*program(f"usr/bin/{name}", *arguments))

    def wait_status(self, name, text):
        status = f"{self.prefix}carp-sidecar status || true"
        wait_until(lambda: text in self.on(name, status), CHANGE_S, f"{name} shows {text}", 0.3)

    def wait_settled(self, health):
        """Wait until both hosts show this health and one has the address. Return the master and the backup."""
        for name in NAMES:
            self.wait_status(name, f" {health} ")

        def roles():
            masters = [name for name in NAMES if self.lab[name].held_addresses(VIP)]
            return len(masters) == 1 and (*masters, *set(NAMES) - set(masters))

        return wait_until(roles, CHANGE_S, "one host has the address", 0.2)

    def wait_answer(self, event, name=None):
        began = time.monotonic()
        wait_until(lambda: resolves(self.lab, name), CHANGE_S, f"the client gets an answer after {event}", 0.1)
        print(f"an answer {time.monotonic() - began:.1f} s after {event}")


@contextlib.contextmanager
def booted_pair(folder, root, texts, files):
    """Yield two hosts with the system in ``root``. ``texts`` and ``files`` map paths on them to their contents."""
    with dns_network() as lab, contextlib.ExitStack() as stack:
        systems = {}
        for name in NAMES:
            written = folder / name / "written"
            for path in *texts, *files:
                (written / path).parent.mkdir(parents=True, exist_ok=True)
            for path, text in texts.items():
                (written / path).write_text(text)
            for path, source in files.items():
                shutil.copy(source, written / path)
            systems[name] = stack.enter_context(Systemd.clean(lab[name], root, folder / name))
        yield Pair(lab, systems)


def dnsmasq_image():
    """Return the archive of an image with Debian's dnsmasq, which forwards to the lab's upstream server."""
    return cached_archive("dnsmasq", "1", DNSMASQ_IMAGE, _build_dnsmasq_image)


def _build_dnsmasq_image():
    *environment, dnsmasq = program("usr/sbin/dnsmasq")
    libraries = subprocess.check_output([*environment, "/usr/bin/ldd", dnsmasq], text=True, timeout=COMMAND_S)
    with tempfile.TemporaryDirectory() as folder:
        root = Path(folder)
        root.chmod(0o755)
        for name in "etc", "lib", "lib64":
            (root / name).mkdir()
        shutil.copy(dnsmasq, root)
        for library in re.findall(r"(/\S+) \(0x", libraries):
            shutil.copy(library, root / ("lib64" if library.startswith("/lib64/") else "lib"))
        (root / "etc/passwd").write_text("nobody:x:65534:65534::/:/bin/false\n")
        (root / "etc/dnsmasq.conf").write_text(f"no-resolv\nserver={UPSTREAM}\ninterface=eth0\npid-file=\n")
        commit_layer(DNSMASQ_IMAGE, root, "/", "--entrypoint", '["/dnsmasq", "-k", "--log-facility=-"]')
