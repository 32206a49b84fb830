"""The network of the guide for two DNS servers: its two hosts, real servers for them, and clients."""

import contextlib
import itertools
import select
import socket
import subprocess
import threading
import time
import tomllib

import dns.message

from lab.documentation import code_blocks
from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import Sidecar, wait_single_master
from lab.machines import debian_programs

PAGE = "docs/how-to/dns.md"
CONFIGURATION, START = code_blocks(PAGE, "4. Start kubecarp")
UNBOUND_SETTINGS, RESTART_UNBOUND = code_blocks(PAGE, "Unbound")
NAMES = "dns-1", "dns-2"
VIPS = VIP, VIP6 = "192.0.2.53", "2001:db8::53"
UPSTREAM = "192.0.2.100"
ANSWER = "203.0.113.7"
"""The upstream server gives this address for example.com and every name below it."""
CHANGE_S = 60
_HOSTS = {"dns-1": 1, "dns-2": 2, "upstream": 100, "client": 200}
_QUERY_PERIOD_S = 0.02
_LOOK_UP = """
mount --bind "$1/resolv.conf" /etc/resolv.conf
mount --bind "$1/nsswitch.conf" /etc/nsswitch.conf
exec env -i RES_OPTIONS="$3" getent ahostsv4 "$2"
"""
_numbers = itertools.count()


@contextlib.contextmanager
def dns_network():
    """Yield the lab with a running upstream server. No host has a route out of the subnet."""
    with Lab() as lab:
        lan = lab.segment("lan")
        for name, number in _HOSTS.items():
            lab.plug_in(lab.host(name), lan, "eth0", f"192.0.2.{number}/24", f"2001:db8::{number}/64")
        (lab.directory / "resolv.conf").write_text(f"nameserver {VIP}\n")
        (lab.directory / "nsswitch.conf").write_text("hosts: dns\n")
        start_dnsmasq(lab, "upstream", f"--address=/example.com/{ANSWER}", "--local=/example.com/")
        yield lab


def program(path, *arguments):
    """Return the command line for one of Debian's programs, such as ``usr/sbin/dnsmasq`` or ``usr/bin/host``."""
    root = debian_programs.unpacked("dnsmasq-base", "unbound", "bind9", "bind9-host")
    return debian_programs.command(root, path, *arguments)


def start_server(lab, name, argv, port=53):
    """Start a server without privileges, and return its process once it listens."""
    namespace = lab[name].namespace
    namespace.sysctl("net.ipv4.ip_unprivileged_port_start", 0)
    log = lab.directory / f"server-{name}-{port}.log"
    process = namespace.start(argv, log)

    def listens():
        assert process.poll() is None, log.read_text()
        return namespace.run("ss", "-Hlnt", f"sport = {port}")

    wait_until(listens, CHANGE_S, f"the server of {name} listens")
    return process


def start_dnsmasq(lab, name, *options, port=53):
    """Start a dnsmasq that reads no file of this machine."""
    alone = ["--keep-in-foreground", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--pid-file="]
    argv = program("usr/sbin/dnsmasq", *alone, "--log-facility=-", f"--port={port}", *options)
    return start_server(lab, name, argv, port)


def start_forwarding_dnsmasq(lab, name, *options):
    """Start a dnsmasq as Debian does, which knows ``localhost`` from /etc/hosts."""
    usual = f"--server={UPSTREAM}", "--local-service", "--host-record=localhost,127.0.0.1"
    return start_dnsmasq(lab, name, *usual, *options)


def start_unbound(lab, name, settings=UNBOUND_SETTINGS):
    """Start an Unbound that forwards to the upstream server, by default with the settings of the guide."""
    file = lab.directory / f"unbound-{name}.conf"
    file.write_text(f"""{settings}
        chroot: ""
        username: ""
        pidfile: ""
        use-syslog: no
        directory: "{lab.directory}"
        module-config: iterator
        forward-zone:
            name: .
            forward-addr: {UPSTREAM}
    """)
    return start_server(lab, name, program("usr/sbin/unbound", "-d", "-c", file))


def start_bind(lab, name, options=f"forward only; forwarders {{ {UPSTREAM}; }};"):
    """Start a BIND whose only zone is home.arpa."""
    home = lab.directory / f"bind-{name}"
    home.mkdir(exist_ok=True)
    (home / "zone").write_text("$TTL 60\n@ SOA @ root 1 1 1 1 1\n@ NS @\n@ A 192.0.2.1\n")
    (home / "named.conf").write_text(f"""
        options {{
            directory "{home}"; pid-file none; session-keyfile none; dnssec-validation no; max-cache-size 8m;
            listen-on-v6 {{ any; }}; {options}
        }};
        controls {{ }};
        zone "home.arpa" {{ type primary; file "zone"; }};
    """)
    return start_server(lab, name, program("usr/sbin/named", "-g", "-n", 1, "-c", home / "named.conf"))


def guide_group(**fields):
    """Return the guide's group without its key file, for which ``Sidecar`` has its own."""
    (group,) = tomllib.loads(CONFIGURATION)["group"]
    del group["authentication"]
    return group | fields


def start_sidecars(lab, group):
    """Start a sidecar on both hosts, and return the master and the backup."""
    sidecars = [Sidecar(lab, lab[name], [group]).start(wait=False) for name in NAMES]
    return wait_settled([sidecar.wait_ready() for sidecar in sidecars])


def wait_healthy(sidecar):
    sidecar.wait_for(lambda status: not status["demotion"]["total"], "its checks pass", timeout_s=CHANGE_S)


def wait_settled(sidecars):
    """Wait until the checks of both hosts pass, and return the master and the backup."""
    for sidecar in sidecars:
        wait_healthy(sidecar)
    master = wait_single_master(sidecars, timeout_s=CHANGE_S)
    (backup,) = set(sidecars) - {master}
    return master, backup


class SteadyClient:
    """Asks addresses for example.com fifty times a second, and keeps its UDP ports, as a router's forwarder may."""

    def __init__(self, lab, addresses=VIPS):
        self._answered_at = {address: [] for address in addresses}
        self._sockets = {}
        for address in addresses:
            family = socket.AF_INET6 if ":" in address else socket.AF_INET
            client = lab.client.namespace.socket(family, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
            client.connect((address, 53))
            self._sockets[client] = address
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._ask)

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._stop.set()
        self._thread.join()
        for client in self._sockets:
            client.close()

    def _ask(self):
        query = dns.message.make_query("example.com", "A").to_wire()
        while not self._stop.is_set():
            for client in self._sockets:
                with contextlib.suppress(OSError):
                    client.send(query)
            next_at = time.monotonic() + _QUERY_PERIOD_S
            while (left_s := next_at - time.monotonic()) > 0:
                for client in select.select(self._sockets, [], [], left_s)[0]:
                    with contextlib.suppress(OSError):
                        if socket.inet_aton(ANSWER) in client.recv(512):
                            self._answered_at[self._sockets[client]].append(time.monotonic())

    def wait_answers(self):
        """Wait until each address has given ten more answers."""
        for address, times in self._answered_at.items():
            wanted = len(times) + 10
            wait_until(lambda times=times, wanted=wanted: len(times) >= wanted, CHANGE_S, f"{address} answers")

    @contextlib.contextmanager
    def outage(self, event):
        """Print the longest time without an answer at each address, from the block until the answers are back."""
        self.wait_answers()
        first = {address: len(times) - 1 for address, times in self._answered_at.items()}
        yield
        ended_at = time.monotonic()
        self.wait_answers()
        for address, times in self._answered_at.items():
            gap_s, back_at = max((new - old, new) for old, new in itertools.pairwise(times[first[address] :]))
            later = f", until {back_at - ended_at:.2f} s afterwards" if back_at > ended_at else ""
            print(f"{event}: no answer at {address} for {gap_s:.2f} s{later}")


def resolves(lab, name=None, options=""):
    """Return whether the client's glibc gets the answer from the virtual IP. By default, no cache has the name.

    ``options`` are those of resolv.conf, such as ``use-vc`` for TCP.
    """
    name = name or f"name-{next(_numbers)}.example.com"
    argv = ["unshare", "--mount", "sh", "-ec", _LOOK_UP, "sh", str(lab.directory), name, options]
    done = subprocess.run(
        lab.client.namespace.command(argv), capture_output=True, text=True, timeout=CHANGE_S, check=False
    )
    assert not done.stderr, done.stderr
    return done.stdout.startswith(f"{ANSWER} ")
