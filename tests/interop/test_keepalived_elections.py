"""The same files elect the same masters in keepalived and, after ``carp-sidecar import``, in kubecarp.

If not, the import lists the line.

Each case is an instance in the files of the hosts a and b. Each program runs all cases at once, in a network of its
own.
"""

import time
import tomllib
from typing import NamedTuple

import pytest

from carp_sidecar.importer.keepalived.command import convert
from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.peers import Keepalived
from lab.hosts.sidecar import Sidecar

pytestmark = [pytest.mark.needs("netns"), pytest.mark.needs("keepalived"), pytest.mark.acceptance]

STEADY_S = 3
"""Longer than a check and a takeover need, so an address that stays this long is not about to move."""


class Case(NamedTuple):
    masters: str
    """At first, after the script and the interface ``spare`` of host a failed, and after they recovered."""
    both: str = ""
    a: str = "priority 150"
    b: str = "priority 100"
    in_kubecarp: str = ""
    """The masters if they differ."""


def script(weight):
    return f"track_script {{ up weight {weight} }}\n"


LINK = "track_interface { spare weight -60 }"
CASES = {
    "priority": Case("bbb", b="priority 151"),
    "zero": Case("aba", script(0)),
    "negative": Case("aba", script(-60)),
    "negative_beyond_priority": Case("aba", script(-200)),
    "positive": Case("aba", script(60)),
    "positive_on_one_host": Case("aba", a=script(20) + "priority 90"),
    "too_small": Case("aaa", script(-20), in_kubecarp="aba"),
    "nopreempt": Case("abb", script(0) + "nopreempt"),
    "nopreempt_with_weight": Case("aaa", script(-200) + "nopreempt", in_kubecarp="abb"),
    "nopreempt_as_master": Case("aba", script(0) + "nopreempt", a="state MASTER\npriority 150"),
    "delay": Case("abb", script(0) + "preempt_delay 300"),
    "delay_as_master": Case("aba", script(0), a="state MASTER\npriority 150\npreempt_delay 300"),
    "owner": Case("aaa", script(-200), a="state MASTER", b="priority 200"),
    "defined_too_late": Case("aaa", "track_script { late }"),
    "sync_zero_1": Case("aba"),
    "sync_zero_2": Case("aba", script(0)),
    "sync_ignored_1": Case("aaa", script(-60)),
    "sync_ignored_2": Case("aaa", script(-60)),
    "sync_allowed_1": Case("aba", script(-60)),
    "sync_allowed_2": Case("aba", script(-60)),
    "sync_shared_1": Case("aba"),
    "sync_shared_2": Case("aba"),
    "sync_link_1": Case("aba", LINK),
    "sync_link_2": Case("aba", LINK),
}
SYNC_GROUPS = {"zero": "", "ignored": "", "allowed": "sync_group_tracking_weight", "shared": script(60), "link": ""}


def configuration(host, broken):
    check = f'{{\nscript "/usr/bin/test ! -e {broken}-{host}"\ntimeout 10\n}}\n'
    text = f"global_defs {{\nvrrp_version 3\nscript_user root\n}}\nvrrp_script up {check}"
    for name, statements in SYNC_GROUPS.items():
        text += f"vrrp_sync_group {name} {{\ngroup {{ sync_{name}_1 sync_{name}_2 }}\n{statements}\n}}\n"
    for number, (name, case) in enumerate(CASES.items(), 101):
        statements = f"{case.both}\n{getattr(case, host)}".replace("\n", f" # {name}\n")
        text += f"vrrp_instance {name} {{\ninterface eth0\nvirtual_router_id {number}\nadvert_int 0.5\n{statements}\n"
        text += f"virtual_ipaddress {{ 10.77.0.{number} }}\n}}\n"
    return text + f"vrrp_script late {check}"


def masters(lab):
    held = {host: lab[host].held_addresses() for host in "ab"}
    return {
        name: "".join(host for host in held if f"10.77.0.{number}" in held[host])
        for number, name in enumerate(CASES, 101)
    }


def expect(old, new, phase):
    in_keepalived = {name: case.masters[phase] for name, case in CASES.items()}
    in_kubecarp = {name: (case.in_kubecarp or case.masters)[phase] for name, case in CASES.items()}
    began = right_since = time.monotonic()
    while time.monotonic() < right_since + STEADY_S:
        theirs, ours = masters(old), masters(new)
        if time.monotonic() > began + 30:
            assert theirs == in_keepalived, f"keepalived in phase {phase}"
            assert ours == in_kubecarp, f"kubecarp in phase {phase}"
        if (theirs, ours) != (in_keepalived, in_kubecarp):
            right_since = time.monotonic()
        time.sleep(0.3)


def start(old, new, host, text):
    toml, report = convert("keepalived.conf", text, host=host, read_files=lambda _: [])
    listed = {text.splitlines()[line.number - 1].partition("# ")[2] for line, _, _ in report.left}
    assert {name for name, case in CASES.items() if case.in_kubecarp} <= listed
    for lab in (old, new):
        lab[host].namespace.ip("link add spare type veth peer name far", "link set spare up", "link set far up")
    keepalived = Keepalived(old[host], old.directory)
    keepalived.configure(text)
    keepalived.start()
    groups = tomllib.loads(toml)["group"]
    for group in groups:
        del group["authentication"]  # The sidecar of the lab has a key of its own.
    Sidecar(new, new[host], groups).start()


def test_the_same_files_elect_the_same_masters(lab):
    with Lab.simple(2) as old:
        start(old, lab, "a", configuration("a", lab.directory / "broken"))
        wait_until(
            lambda: all([*masters(old).values(), *masters(lab).values()]), 30, "host a has all addresses", every_s=0.3
        )
        start(old, lab, "b", configuration("b", lab.directory / "broken"))
        expect(old, lab, 0)

        (lab.directory / "broken-a").touch()
        for network in (old, lab):
            network["a"].namespace.ip("link set spare down")
        expect(old, lab, 1)

        (lab.directory / "broken-a").unlink()
        for network in (old, lab):
            network["a"].namespace.ip("link set spare up")
        expect(old, lab, 2)
