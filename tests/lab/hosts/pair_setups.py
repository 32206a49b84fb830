"""What people run on two plain hosts: a server, a server that a script starts, a gateway, or a database.

Each setup takes a lab with the hosts a and b, and a program of ``lab.hosts.pair_programs``. It returns a ``Site``.
"""

from collections.abc import Collection
from dataclasses import dataclass, field

from lab.hosts.namespace import wait_until
from lab.hosts.network import Host, Lab
from lab.hosts.pair_programs import READY_S, WEB, instance
from lab.hosts.sidecar import VIP4
from lab.traffic.answering import ServiceScript, serve, wait_listening
from lab.traffic.mixed_clients import RATES, MixedClients


@dataclass
class Site:
    """A running setup."""

    lab: Lab
    daemons: dict[str, list[int]]
    """The PIDs on each host."""
    client: Host
    addresses: Collection[str] = (VIP4,)
    """Where the clients connect. A setup with many addresses maps each to the name of its settings."""
    port: int = 80
    rates: dict = field(default_factory=RATES.copy)
    script: ServiceScript | None = None

    def holders(self):
        return [self.lab[name] for name in "ab" if self.lab[name].held_addresses(VIP4)]

    def master(self):
        """Wait until exactly one host has the virtual IP, and its script has started the server. Return that host."""
        (master,) = wait_until(lambda: len(found := self.holders()) == 1 and found, READY_S, "one master", 0.1)
        if self.script:
            wait_listening(master)
        return master

    def clients(self):
        return MixedClients(self.client.namespace, self.addresses, self.rates, self.port)


def default(lab, program, **fields):
    serve(lab, lab["a"], lab["b"])
    return Site(lab, program.start(lab, [WEB | fields], instance()), lab.client)


def interchangeable(lab, program):
    return default(lab, program, detection="Probe")


def _notifying(script, *, repeats_master=False):
    states = ("MASTER", "BACKUP", "FAULT")
    lines = [f'notify_{state.lower()} "{script.path} {state}"' for state in states]
    if repeats_master:
        lines.append(f'notify_master_rx_lower_pri "{script.path} MASTER"')
    return instance(options="\n  ".join(lines))


def hooked(lab, program, start_s=0):
    """The server runs only on the master."""
    script = ServiceScript(lab, start_s)
    daemons = program.start(lab, [WEB | {"hook": [str(script.path)]}], _notifying(script))
    return Site(lab, daemons, lab.client, script=script)


def imported(lab, program, *, repeats_master=False):
    """The same server, with the group that ``carp-sidecar import`` makes of keepalived's configuration."""
    script = ServiceScript(lab)
    conf = _notifying(script, repeats_master=repeats_master)
    return Site(lab, program.start(lab, None, conf), lab.client, script=script)


_TRACKED_PRIMARY = 'vrrp_script primary {{\n  script "{path}"\n  interval 1\n  fall 2\n}}\n'


def database(lab, program):
    serve(lab, lab["a"], lab["b"])
    return Site(lab, follow_primary(lab, program), lab.client)


def follow_primary(lab, program):
    """Start the program with an address that follows the primary, which is each host that ``promote`` has named."""
    is_primary = lab.directory / "is-primary"
    is_primary.write_text(f"#!/bin/sh\ntest -e {lab.directory}/primary-$(uname -n) || exit 100\n")
    is_primary.chmod(0o755)
    promote(lab, "a")
    check = {"name": "primary", "exec": {"command": [str(is_primary)]}}
    check |= {"period": "1s", "failure_threshold": 2, "demotion": "Exclude"}
    conf = _TRACKED_PRIMARY.format(path=is_primary) + instance(options="track_script {\n    primary\n  }")
    return program.start(lab, [WEB | {"health_checks": [check]}], conf, can_hand_over=False)


def promote(lab, name, *, is_primary=True):
    marker = lab.directory / f"primary-{name}"
    if is_primary:
        marker.touch()
    else:
        marker.unlink()
