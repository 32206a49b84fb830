"""Starts kubecarp or keepalived on the hosts a and b, with a as the master.

Each program gets its own description of the same setup: ``groups``, or the text of a keepalived.conf. Neither has a
setting that the description does not name, so both run at their defaults. ``start`` returns the PIDs of the daemon on
each host.
"""

import os
import subprocess
import tomllib

from lab.hosts.namespace import LabError, wait_until
from lab.hosts.peers import Keepalived
from lab.hosts.sidecar import PROGRAM, PROGRAM_TIMEOUT_S, SOURCES, VIP4, Sidecar, hand_over, wait_master

VHID = 100
WEB = {"name": "web", "vhid": VHID, "addresses": [VIP4]}
READY_S = 30.0
_PRIORITIES = {"a": 150, "b": 100}
_INSTANCE = """\
vrrp_instance {name} {{
  state BACKUP
  nopreempt
  interface {interface}
  virtual_router_id {vhid}
  priority PRIORITY
  virtual_ipaddress {{
    {address}
  }}
  {options}
}}
"""


def instance(group=WEB, interface="eth0", options=""):
    """Return the block of keepalived.conf that corresponds to a group."""
    (address,) = group["addresses"]
    return _INSTANCE.format(**group, address=address, interface=interface, options=options)


def _conf_of(name, conf):
    return conf.replace("PRIORITY", str(_PRIORITIES[name]))


def _is_prepared(group):
    """A sync group has no client list by default."""
    return group["client_list"]["state"] in ("Copied", "Off")


class KubecarpPair:
    """The release whose folder ``sidecar`` is ``sources``. ``fields`` are further settings of all its groups."""

    def __init__(self, sources=SOURCES, **fields):
        self._sources = sources
        self._fields = fields

    def start(self, lab, groups, conf, can_hand_over=True):
        """Without ``groups``, each host imports ``conf``. Only a handover makes a master an established one."""
        of_host = {name: groups or self._import(lab, _conf_of(name, conf)) for name in "ab"}
        a, b = (Sidecar(lab, lab[name], [one | self._fields for one in of_host[name]]) for name in "ab")
        first, second = (b, a) if can_hand_over else (a, b)
        names = [one["name"] for one in self.launch(first).status()["groups"]]
        for name in names:
            first.wait_state("MASTER", READY_S, name)
        self.launch(second)
        for name in names:
            second.wait_for(lambda one: one["master"], "hears the master", READY_S, name)
        if can_hand_over:
            hand_over(b, a)
            for name in names:
                wait_master(a, b, name=name)
                b.request("undemote", group=name)
                b.wait_for(_is_prepared, "has the client list", READY_S, name)
        return {one.host.name: [one.guardian, one.pid] for one in (a, b)}

    def launch(self, sidecar):
        return sidecar.start(under=["env", f"PYTHONPATH={self._sources}"])

    def _import(self, lab, conf):
        path = lab.directory / "keepalived.conf"
        path.write_text(conf)
        done = subprocess.run(
            [*PROGRAM, "import", str(path)],
            env=os.environ | {"PYTHONPATH": str(self._sources)},
            capture_output=True,
            text=True,
            timeout=PROGRAM_TIMEOUT_S,
            check=False,
        )
        # The exit code is 1 even for a good result, because systemd would hide the lab's scripts from the sidecar.
        if "[[group]]" not in done.stdout:
            raise LabError(f"the import failed: {done.stderr}")
        groups = tomllib.loads(done.stdout)["group"]
        for group in groups:
            del group["authentication"]  # It names a file in /etc, and ``Sidecar`` supplies the key of the lab.
        return groups


class KeepalivedPair:
    """Debian's keepalived. Without preemption, the host that starts first stays master."""

    def start(self, lab, groups, conf, can_hand_over=True):
        a, b = (Keepalived(lab[name], lab.directory) for name in "ab")
        for peer in a, b:
            peer.configure(_conf_of(peer.host.name, conf))
        a.start()
        a.wait_state("MASTER", READY_S)
        b.start()
        wait_until(lambda: "Startup complete" in b.log(), READY_S, "keepalived runs on b", 0.1)
        return {peer.host.name: [peer.pid, peer.vrrp_pid] for peer in (a, b)}
