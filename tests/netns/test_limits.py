"""Many groups, little memory, and missing capabilities."""

import sys
import time
from collections.abc import Callable

import pytest

from lab.hosts.namespace import wait_until
from lab.hosts.network import Host, Lab
from lab.hosts.sidecar import STEADY, Sidecar, group
from lab.traffic.sweep import Sweep

pytestmark = [pytest.mark.needs("netns"), pytest.mark.slow]

MEMORY_LIMIT_KB = (62 if sys.version_info >= (3, 15) else 58) * 1024
"""Both are within the goal of 65 MB. The same modules take more room in Python 3.15."""
MANY = 255


def many_address(number: int) -> str:
    return f"10.88.1.{number}" if number < 255 else "10.88.2.1"


def wide_lab(lab: Lab) -> tuple[Host, Host, Host]:
    """Two members and the client on a segment wide enough for 255 addresses."""
    wide = lab.segment("wide")
    hosts = (lab["a"], lab["b"], lab.client)
    for number, host in enumerate(hosts, 1):
        lab.plug_in(host, wide, "wide0", f"10.88.0.{number}/16")
    return hosts


@pytest.mark.timing
@pytest.mark.timeout(240)
@pytest.mark.acceptance
def test_255_groups_move_when_their_host_dies(lab: Lab, goal) -> None:
    a, b, client = wide_lab(lab)
    groups = [
        group(f"g{number}", number, interface="wide0", addresses=[many_address(number)], advertisement_interval="1s")
        for number in range(1, MANY + 1)
    ]
    first = Sidecar(lab, a, groups).start()
    wait_until(
        lambda: all(one["state"] == "MASTER" for one in first.status()["groups"]),
        60,
        "255 masters on the first",
        every_s=0.2,
    )
    second = Sidecar(lab, b, [one | {"advskew": 50} for one in groups]).start()
    wait_until(
        lambda: all(one["master"] for one in second.status()["groups"]),
        60,
        "255 masters heard by the second",
        every_s=0.2,
    )
    addresses = [many_address(number) for number in range(1, MANY + 1)]
    with Sweep(client, addresses, "wide0") as sweep:
        sweep.wait_answered_by(a.ttl, timeout_s=30)
        lab.kill(a)
        died = time.monotonic()
        sweep.wait_answered_by(b.ttl, timeout_s=60)
        moved = sweep.first_answer(b.ttl)
    shown = second.status()["groups"]
    assert all(one["state"] == "MASTER" for one in shown)
    takeovers = [one["takeover_s"] for one in shown]
    goal("from detection to address, slowest group", max(takeovers) * 1000, limit_ms=500)
    goal("from the death to the last answer", (max(moved.values()) - died) * 1000, limit_ms=8000)


def test_a_sidecar_with_ten_groups_stays_within_its_memory_limit(
    lab: Lab, record_property: Callable[[str, object], None]
) -> None:
    groups = [group(f"g{number}", number, addresses=[f"10.77.0.{100 + number}"], **STEADY) for number in range(1, 11)]
    member = Sidecar(lab, lab["a"], groups).start()
    for number in range(1, 11):
        member.wait_state("MASTER", name=f"g{number}")
    record_property("rss_kb", member.memory_kb())
    assert member.memory_kb() <= MEMORY_LIMIT_KB


@pytest.mark.parametrize("missing", ["net_raw", "net_admin"])
def test_without_a_capability_the_status_names_it_and_nothing_shows_a_traceback(lab: Lab, missing: str) -> None:
    """The lab fails a test whose programs print one."""
    left = "net_admin" if missing == "net_raw" else "net_raw"
    member = Sidecar(lab, lab["a"], [group(**STEADY)]).start(
        under=["setpriv", "--bounding-set", f"-all,+{left}", "--inh-caps", "-all"]
    )
    said = member.wait_for(lambda one: one["warnings"], "says why it does nothing")
    assert said["state"] == "INIT"
    assert "Operation not permitted" in said["warnings"][0]
    if missing == "net_raw":
        assert "NET_RAW and NET_ADMIN are needed" in said["warnings"][0]
