"""A master whose pod is replaced serves on if no backup can. The file `departure` stands for the agent's report."""

import json
import signal
import threading

import pytest

from carp_agent.sidecar.client import StatusFollower
from lab.hosts.namespace import wait_until
from lab.hosts.pod import FedSidecar, document
from lab.hosts.sidecar import STEADY, VIP4, VIP6, group, stays, wait_master
from lab.programs.own_connections import local_routes
from lab.traffic.clients import who_answers
from lab.traffic.prober import Prober

pytestmark = [pytest.mark.needs("netns", "ip", "nft"), pytest.mark.usefixtures("real_root")]


def start(lab, names="ab", **fields):
    """a is master, and only its service runs."""
    members = []
    (lab.directory / "service-a").touch()
    for rank, name in enumerate(names):
        command = ["test", "-e", str(lab.directory / f"service-{name}")]
        check = {
            "name": "endpoint",
            "exec": {"command": command},
            "period": "200ms",
            "timeout": "5s",
            "failure_threshold": 1,
        }
        own = group(advskew=100 - 50 * rank, health_checks=[check | {"demotion": 254}], **STEADY) | fields
        member = FedSidecar(lab, lab[name], options=["--allow-exec"]).start()
        assert member.agent("reload", document(own))["ok"]
        member.wait_for(
            lambda status: status["master"] and status["health_checks"][0]["passing"] is not None, "knows the master"
        )
        members.append(member)
    wait_master(*members)
    return members


def report(member, word):
    draft = member.agent_folder / "departure.new"
    draft.write_text(f"{word}\n")
    draft.replace(member.agent_folder / "departure")


def traces(host):
    devices = [
        link["ifname"]
        for link in json.loads(host.namespace.run("ip", "-j", "link"))
        if link["ifname"].startswith("carp")
    ]
    return [*host.held_addresses(), *devices, *host.namespace.run("nft", "list", "tables").split()]


@pytest.mark.parametrize(
    "names, address, mac",
    [
        pytest.param("a", VIP4, "Virtual", marks=pytest.mark.slow),
        pytest.param("ab", VIP4, "Interface", marks=pytest.mark.acceptance),
        pytest.param("ab", VIP6, "Auto", marks=pytest.mark.acceptance),
    ],
)
def test_no_probe_is_lost_while_the_only_host_that_can_serve_gets_a_new_sidecar(lab, names, address, mac):
    first, *others = start(
        lab, names, addresses=[address], mac_address=mac, routes=["10.99.0.0/16 via 10.77.0.254"], host_ports="Closed"
    )
    report(first, "replaced")
    with Prober(lab.client, address, every_ms=5) as prober:
        prober.wait_answering()
        first.signal(signal.SIGTERM)
        assert first.reap() == 0
        stays(others, ["BACKUP"] * len(others), 7 if others else 0)  # longer than the dead time
        assert "10.99.0.0/16" in lab["a"].namespace.run("ip", "route")
        assert all("proto kernel" in route for route in local_routes(lab["a"]))
        wait_master(first.start(), *others)
        prober.wait_answering()
        result = prober.stop()
    assert result.lost == result.late_answers
    assert len(result.ttls) == 1
    assert first.group()["address_conflicts"] == 0
    report(first, "removed")
    first.stop()
    assert traces(lab["a"]) == []


@pytest.mark.acceptance
def test_the_agent_learns_that_the_addresses_are_parked(lab):
    (first,) = start(lab, "a")
    statuses = []
    following = threading.Thread(
        target=StatusFollower(str(first.socket_path), statuses.append, print).once, daemon=True
    )
    following.start()
    wait_until(lambda: statuses, 10, "the agent has a status")
    report(first, "replaced")
    first.stop()
    following.join(10)
    parked = [status["groups"][0]["parked"] for status in statuses if status]
    assert (parked[0], parked[-1]) == (False, True)


@pytest.mark.acceptance
@pytest.mark.parametrize("address, mac", [(VIP4, "Virtual"), (VIP4, "Interface"), (VIP6, "Virtual")])
def test_a_host_with_parked_addresses_lets_no_client_find_it_after_a_takeover(lab, address, mac):
    first, second = start(lab, addresses=[address], mac_address=mac)
    report(first, "replaced")
    first.stop()
    (lab.directory / "service-b").touch()
    second.wait_state("MASTER", 10)
    wait_until(lambda: who_answers(lab, address=address) == "b", 10, "b answers")
    lab["b"].namespace.ip("link set eth0 down")
    assert who_answers(lab, address=address) is None
    assert lab["a"].held_addresses()
    assert "lladdr" not in lab.client.namespace.run("ip", "neigh", "show", address)


@pytest.mark.slow
def test_a_master_that_cannot_serve_does_not_take_its_second_interface_for_a_parked_host(lab):
    """Linux answers ARP for an address on each interface, and so the master's own probes get an answer."""
    lab.plug_in(lab["a"], lab["a"].port().segment, "eth1", "10.88.0.1/24")
    check = {"name": "endpoint", "exec": {"command": ["false"]}, "failure_threshold": 1, "demotion": 254}
    member = FedSidecar(lab, lab["a"], options=["--allow-exec"]).start()
    assert member.agent("reload", document(group(health_checks=[check], mac_address="Interface", **STEADY)))["ok"]
    member.wait_state("MASTER")
    stays([member], ["MASTER"], 4)
    assert member.group()["address_conflicts"] == 0
