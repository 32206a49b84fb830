"""Clean Debian systems with systemd and real servers, on which the guide for databases is followed."""

import contextlib
import shutil

from lab.documentation import code_blocks
from lab.hosts.namespace import LabError, wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import VIP4
from lab.hosts.systemd import Systemd
from lab.machines.debian import debian
from lab.machines.dns_hosts import write
from lab.machines.two_hosts import COMMAND_S, CREATE_KEY, WITHOUT_MIRROR_AND_SSH

GROUP, START, STATUS = code_blocks("docs/how-to/databases.md", "Set up the group")

REPLICA_VIP = "10.77.0.101"
CHANGE_S = 90
_PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"


def in_lab(text):
    """Return a text of the guide with the addresses of the lab."""
    return text.replace("192.0.2.10", VIP4).replace("192.0.2.11", REPLICA_VIP)


def script(name, text):
    """Return the commands that save a script of the guide."""
    return write(f"/usr/local/bin/{name}", text) + f"chmod +x /usr/local/bin/{name}\n"


def drop_in(unit, setting):
    """Return the commands that add a setting to a service."""
    folder = f"/etc/systemd/system/{unit}.service.d"
    return f"mkdir -p {folder}\n" + write(f"{folder}/lab.conf", f"[Service]\n{setting}\n") + "systemctl daemon-reload\n"


class Hosts:
    """The hosts in ``names``, which have kubecarp and its key, and the host ``client``."""

    def __init__(self, lab, systems):
        self.lab = lab
        self.names = [host.name for host in lab.members()]
        self._systems = systems

    def on(self, name, commands):
        """Run commands in a root shell, and return their output."""
        shell = ["bash", "-ec", f"hostname {name}\n{WITHOUT_MIRROR_AND_SSH}\ncd /\n{commands}"]
        return self._systems[name].run("env", "-i", _PATH, "unshare", "--uts", *shell, timeout_s=COMMAND_S)

    def on_all(self, commands):
        for name in self.names:
            self.on(name, commands)

    def succeeds(self, name, commands):
        try:
            self.on(name, commands)
        except LabError:
            return False
        return True

    def wait_success(self, name, commands):
        wait_until(lambda: self.succeeds(name, commands), CHANGE_S, f"{name}: {commands}", 0.5)

    def configure(self, lines):
        """Write the guide's group with these further lines."""
        self.on_all(write("/etc/kubecarp/sidecar.toml", in_lab(GROUP + lines)))

    def start(self, lines):
        self.configure(lines)
        self.on_all(START)

    def holders(self, address=VIP4):
        return [name for name in self.names if self.lab[name].held_addresses(address)]

    def wait_holder(self, among, address=VIP4):
        """Wait until exactly one host has the address and is one of ``among``. Return its name."""

        def holder():
            names = self.holders(address)
            return len(names) == 1 and names[0] in among and names[0]

        return wait_until(holder, CHANGE_S, f"one of {among} has {address}", 0.2)

    def wait_healthy(self):
        def all_pass():
            return all(self.succeeds(name, STATUS) for name in self.names)

        wait_until(all_pass, CHANGE_S, "the status passes on all hosts", 0.5)

    def wait_fault(self, *names):
        """Wait until the status reports a fault on each of these hosts."""
        for name in names:
            self.wait_success(name, f"{STATUS.strip()} && exit 1 || [ $? = 1 ]")

    def print_logs(self):
        """Print what pytest shows about a failed test."""
        for name in self._systems:
            print(f"---- {name}", self.on(name, "journalctl -n 70 -o short-precise; carp-sidecar status || true"))


@contextlib.contextmanager
def booted_hosts(folder, package, count, debian_packages):
    """Yield ``count`` hosts named a, b and so on, and a client. ``package`` is the file that installs kubecarp.

    The systems boot only to basic.target, so a server runs only after a test has started it.
    """
    root = debian("bookworm", *debian_packages)
    with Lab.simple(count) as lab, contextlib.ExitStack() as stack:
        stack.callback(shutil.rmtree, folder)  # The files of the databases are large.
        names = "".join(f"{host.address()} {host.name}\n" for host in lab.hosts)
        systems = {}
        for host in lab.hosts:
            written = folder / host.name / "written"
            (written / "etc").mkdir(parents=True)
            (written / "etc/hostname").write_text(f"{host.name}\n")
            (written / "etc/hosts").write_text(f"127.0.0.1 localhost\n{names}")
            (written / "etc/resolv.conf").touch()
            shutil.copy(package, written)
            systems[host.name] = stack.enter_context(Systemd.clean(host, root, folder / host.name))
        hosts = Hosts(lab, systems)
        hosts.on_all(f"dpkg --install {package.name}")
        key = hosts.on("a", CREATE_KEY + "cat /etc/kubecarp/key")
        hosts.on_all(f"echo {key} | install -D -m 600 /dev/stdin /etc/kubecarp/key")
        stack.callback(hosts.print_logs)
        yield hosts
