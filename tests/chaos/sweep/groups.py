"""Writes the groups of a cell, for both layers. What the traits do not name keeps the default of each release."""

import functools
import os
import shlex
import subprocess
import tomllib

from chaos.connections.rules import RESTART
from lab.hosts.namespace import LabError
from lab.hosts.sidecar import PROGRAM, PROGRAM_TIMEOUT_S, VIP4, VIP6

INNER = {"name": "default", "vhid": 1, "interface": "eth0", "addresses": [VIP4, VIP6]}
OUTER = {"name": "outer", "vhid": 2, "interface": "eth2", "addresses": ["10.79.0.100", "fd79::64"]}
_PRIORITIES = {"a": 150, "b": 100, "c": 50}
_INSTANCE = """\
vrrp_instance {name} {{
  interface {interface}
  virtual_router_id {vhid}
  virtual_ipaddress {{
    {addresses[0]}
  }}
  virtual_ipaddress_excluded {{
    {addresses[1]}
  }}
  {options}
}}
"""
_SYNC_GROUP = "vrrp_sync_group both {{\n  group {{\n    default\n    outer\n  }}\n  {options}\n}}\n"
_SCRIPT = 'vrrp_script service {{\n  script "{command}"\n}}\n'
_TRACK_SCRIPT = "track_script {\n    service\n  }"
_NOTIFY = {"master": f"MASTER {RESTART}", "backup": "BACKUP -", "fault": "INIT -", "stop": "INIT -"}
"""The state and the reason that each script gives to the hook. As in many files, notify_master restarts the server."""


def groups_of(cell, member, sources, hook, check):
    """Return the groups of one member. ``hook`` and ``check`` are commands, and ``sources`` does the import."""
    if "imported" in cell.traits:
        groups = _import(_keepalived_conf(cell.traits, hook, check), sources)
    else:
        groups = _written(cell.traits, hook, check)
    own = {"priority": _PRIORITIES[member]}
    if cell.has_advert_network:
        own["advert_interface"] = "eth1"
    return [group | own for group in groups]


def _written(traits, hook, check):
    common = {
        "mac_address": "Interface" if "interface-mac" in traits else "Virtual",
        "preemption": {"enabled": "preemption" in traits},
    }
    inner = INNER | common
    if "hook" in traits:
        inner["hook"] = hook
    if "check" in traits:
        inner["health_checks"] = [
            {"name": "service", "exec": {"command": check}, "period": "1s", "failure_threshold": 2}
        ]
    if "sync" in traits:
        return [group | {"sync_group": "both"} for group in (inner, OUTER | common)]
    return [inner]


def _keepalived_conf(traits, hook, check):
    options = ["state BACKUP"]
    if "interface-mac" not in traits:
        options.append("use_vmac")
    if "preemption" not in traits:
        options.append("nopreempt")
    text = ""
    scripts = []
    if "check" in traits:
        text += _SCRIPT.format(command=shlex.join(check))
        scripts.append(_TRACK_SCRIPT)
    if "hook" in traits:
        scripts += [f'notify_{event} "{shlex.join(hook)} default - - - {words}"' for event, words in _NOTIFY.items()]
    if "sync" not in traits:
        return text + _INSTANCE.format(**INNER, options="\n  ".join(options + scripts))
    text += _SYNC_GROUP.format(options="\n  ".join(scripts))
    return text + "".join(_INSTANCE.format(**group, options="\n  ".join(options)) for group in (INNER, OUTER))


@functools.cache
def _import(conf, sources):
    done = subprocess.run(
        [*PROGRAM, "import", "/dev/stdin"],
        input=conf,
        env=os.environ | {"PYTHONPATH": str(sources)},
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
        del group["authentication"]  # It names a file in /etc, and the lab supplies its own key.
    return groups
