"""kubecarp and keepalived do not disturb each other when the VHID equals the VRID on one network.

VRRP and CARP share the IP protocol, the multicast group and the MAC prefix, and nothing else.

Also the move from one to the other, in the order of docs/how-to/migrate-from-keepalived.md.
"""

import re
import sys
import time
import tomllib
from pathlib import Path

import pytest

from carp_sidecar.importer.keepalived.command import convert
from lab.fakes.keepalived_configurations import KEEPALIVED_CONF, SIDECAR_TOML
from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.peers import Keepalived
from lab.hosts.sidecar import STEADY, VIP4, Sidecar, start_cluster
from lab.traffic.prober import Prober
from lab.traffic.witness import Witness

pytestmark = [pytest.mark.needs("netns"), pytest.mark.needs("keepalived")]

VRRP_ADDRESS = "10.77.0.120"
SAME_NUMBER = 5


@pytest.mark.parametrize("priority", [255, pytest.param(1, marks=pytest.mark.acceptance)])
def test_vrrp_with_the_same_vhid_does_not_disturb_the_election(lab: Lab, priority: int) -> None:
    first, second = start_cluster(lab, vhid=SAME_NUMBER, **STEADY)
    before = [one.group()["transitions"] for one in (first, second)]
    neighbour = Keepalived(lab["c"], lab.directory, VRRP_ADDRESS, vrid=SAME_NUMBER, priority=priority, interval_s=0.1)
    neighbour.start()
    neighbour.wait_state("MASTER")
    for member in (first, second):
        member.wait_for(lambda one: one["adverts"]["rejected"].get("vrrp", 0) >= 10, "tells VRRP apart and counts it")
    assert [one.group()["transitions"] for one in (first, second)] == before
    lab.kill(first.host)
    second.wait_state("MASTER")
    assert second.host.held_addresses() == [VIP4]
    assert neighbour.state == "MASTER", "nor does CARP change VRRP"
    assert lab["c"].held_addresses() == [VRRP_ADDRESS]


@pytest.mark.parametrize("use_vmac", [False, True])
@pytest.mark.acceptance
def test_a_move_from_keepalived_and_back_never_has_two_owners(lab: Lab, use_vmac: bool, goal) -> None:
    hosts = lab["a"], lab["b"]
    old, new = [], []
    for host, priority in zip(hosts, (150, 100), strict=True):
        host.namespace.start(
            [sys.executable, "-m", "http.server", "80", "--directory", str(lab.directory)], lab.directory / "web-server"
        )
        peer = Keepalived(host, lab.directory, VIP4)
        text = KEEPALIVED_CONF.replace("priority 150", f"priority {priority}")
        peer.configure(text.replace("interface eth0", "interface eth0\n  use_vmac") if use_vmac else text)
        old.append(peer)
        [group] = tomllib.loads(SIDECAR_TOML)["group"]
        del group["authentication"]  # the sidecar of the lab has a key of its own
        new.append(Sidecar(lab, host, [group | {"priority": priority}]))
    for peer in old:
        peer.start()
    old[0].wait_state("MASTER")
    old[1].wait_state("BACKUP")

    with Prober(lab.client, VIP4) as prober, Witness(lab, lab.client, VIP4, hosts) as witness:
        prober.wait_answering()
        began = time.monotonic()
        old[1].stop()
        new[0].start().wait_state("MASTER")
        old[0].stop()
        new[1].start().wait_for(
            lambda one: one["master"] and one["health_checks"][0]["passing"], "follows the master and is healthy"
        )
        prober.wait_answering()
        moved = time.monotonic()
        new[1].stop()
        old[0].start()
        old[0].wait_state("MASTER")
        new[0].stop()
        if not use_vmac:  # both programs had the address on eth0, so keepalived loses it too
            wait_until(lambda: old[0].count("MASTER") == 2, 10, "keepalived takes the address again")
        prober.wait_answering()
        old[1].start()
        old[1].wait_state("BACKUP")
        returned = time.monotonic()
        sighting, result = witness.sighting(began), prober.stop()
    assert sighting.two_hosts_ms == 0
    assert sighting.answering["b"] == []
    goal(
        "outage on the way to kubecarp",
        max((lost for _, lost in result.between(began, moved)), default=0),
        limit_ms=250,
    )
    goal("outage on the way back", max((lost for _, lost in result.between(moved, returned)), default=0), limit_ms=2000)


ALL_GRAMMAR = """
$INSTANCE= \\
  vrrp_instance VI_${NUMBER} { \\
    interface eth0 \\
    virtual_router_id ${NUMBER} \\
    @east priority 77 \\
    @^east priority 66 \\
    virtual_ipaddress { \\
      ~SEQ(HOST, 1, 3) 10.78.${NUMBER}.${HOST}/24 \\
    } \\
  }
~LST({NUMBER, UNUSED}, {1, a}, {2, b}) $INSTANCE
vrrp_instance "VI_3" ! a comment
{
  interface eth0 # another one
  virtual_router_id 3
  virtual_ipaddress { 10.78.3.1 dev eth0 label eth0:1
  }
}
"""


@pytest.mark.slow
def test_the_import_reads_a_file_as_keepalived_does(lab: Lab) -> None:
    peer, log = Keepalived(lab["a"], lab.directory, VRRP_ADDRESS), lab.directory / "dump"
    peer.configure(ALL_GRAMMAR)
    lab["a"].namespace.start([*peer.argv(), "--dump-conf", "--config-id=east"], log)
    wait_until(lambda: "10.78.3.1 dev" in log.read_text(), 15, "keepalived shows what it has read")
    shown = re.compile(r"Virtual Router ID = (\d+)|Priority = (\d+)| (10\.78\S+) dev")
    theirs = [[vhid or priority or address for vhid, priority, address in shown.findall(text)] for text in _dumped(log)]
    toml, report = convert("keepalived.conf", ALL_GRAMMAR, host="east", read_files=lambda _: [])
    assert [keyword for _, keyword, _ in report.left] == ["label"]
    ours = [[str(group["vhid"]), str(group["priority"]), *group["addresses"]] for group in tomllib.loads(toml)["group"]]
    assert theirs == ours
    assert [vhid for vhid, *_ in ours] == ["1", "2", "3"]


def _dumped(log: Path) -> list[str]:
    """What keepalived says about each of its instances."""
    return [text.partition("------<")[0] for text in log.read_text().split("VRRP Instance = ")[1:]]
