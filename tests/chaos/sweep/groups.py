"""Writes the groups of a cell, for both layers. What the traits do not name keeps the default of each release."""

import functools
import os
import shlex
import subprocess
import tomllib

from chaos.connections.rules import RESTART
from chaos.sweep.cells import DELAY_S, DRAINING
from chaos.sweep.settings import OWN_SETUPS, OWN_SETUPS_OF_CHECKS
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
_SCRIPT = 'vrrp_script {name} {{\n  script "{command}"\n}}\n'
_TRACK_SCRIPT = "track_script {{\n    {names}\n  }}"
_FAILURE_THRESHOLDS = {"check": 2, "network-check": 1}
_NOTIFY = {"master": f"MASTER {RESTART}", "backup": "BACKUP -", "fault": "INIT -", "stop": "INIT -"}
"""The state and the reason that each script gives to the hook. As in many files, notify_master restarts the server."""


def groups_of(cell, member, sources, hook, checks):
    """Return the groups of one member. ``sources`` does the import.

    ``hook`` is a command, and ``checks`` has the command for each trait that stands for a health check.
    """
    checks = {trait: command for trait, command in checks.items() if trait in cell.traits}
    if "imported" in cell.traits:
        groups = _import(_keepalived_conf(cell.traits, hook, checks), sources)
    else:
        groups = _written(cell.traits, hook, checks)
    own = {"priority": _PRIORITIES[member]}
    if DRAINING in cell.traits:
        own["drain_for"] = "1h"
    if cell.has_advert_network:
        own["advert_interface"] = "eth1"
    return [group | own for group in groups]


def _written(traits, hook, checks):
    common = {
        "mac_address": "Interface" if "interface-mac" in traits else "Virtual",
        "preemption": {"enabled": "preemption" in traits},
    }
    if "hook" not in traits:  # The layer "writes" has the hosts that are not interchangeable.
        common["detection"] = "Probe"
    if traits >= {"preemption", "delay"}:
        common["preemption"]["delay"] = f"{DELAY_S}s"
    inner = INNER | common | _own_settings(OWN_SETUPS, traits)
    if "hook" in traits:
        inner["hook"] = hook
    for name, command in checks.items():
        check = {"name": name, "exec": {"command": command}, "period": "1s"}
        check["failure_threshold"] = _FAILURE_THRESHOLDS[name]
        inner.setdefault("health_checks", []).append(check | _own_settings(OWN_SETUPS_OF_CHECKS, traits))
    if "sync" in traits:
        return [group | {"sync_group": "both"} for group in (inner, OUTER | common)]
    return [inner]


def _own_settings(setups, traits):
    return {key: value for name in traits & setups.keys() for key, value in setups[name].items()}


def _keepalived_conf(traits, hook, checks):
    options = ["state BACKUP"]
    if "interface-mac" not in traits:
        options.append("use_vmac")
    if "preemption" not in traits:
        options.append("nopreempt")
    elif "delay" in traits:
        options.append(f"preempt_delay {DELAY_S}")
    text = "".join(_SCRIPT.format(name=name, command=shlex.join(command)) for name, command in checks.items())
    scripts = [_TRACK_SCRIPT.format(names="\n    ".join(checks))] if checks else []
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
