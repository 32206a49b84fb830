"""`carp-sidecar doctor` on real hosts: networks that are broken as real ones are, and one that is not."""

import json
import subprocess
from collections.abc import Sequence

import pytest

from lab.hosts.network import Lab
from lab.hosts.sidecar import ENVIRONMENT, PROGRAM, PROGRAM_TIMEOUT_S, STEADY, VIP4, start_cluster
from lab.traffic.prober import Prober

pytestmark = [pytest.mark.needs("netns"), pytest.mark.needs("nft")]


def examine(lab: Lab, *options: str, names: Sequence[str] = "ab") -> list[str]:
    """The problems that the first host reports. All of them run the test at the same time."""
    program = [*PROGRAM, "doctor", VIP4, "--output=json", "--wait=10", *options]
    logs = [lab.directory / f"doctor-{name}" for name in names]
    running = [lab[name].namespace.start(program, log, ENVIRONMENT) for name, log in zip(names, logs, strict=True)]
    for process in running:
        process.wait(PROGRAM_TIMEOUT_S)
    found: list[str] = json.loads(logs[0].read_text())["problems"]
    return found


def police(lab: Lab, *rules: str) -> None:
    """Rules of the switch, in the words of nft."""
    chain = "\n".join(["chain ports {", "type filter hook forward priority -10", *rules, "}"])
    lab.switch.run("nft", "-f", "-", stdin=f"table bridge police {{\n{chain}\n}}\n")


@pytest.mark.slow
def test_doctor_finds_no_problem_in_a_healthy_network(lab: Lab) -> None:
    """A group that runs there and its clients notice nothing, and its own adverts are no problem."""
    members = start_cluster(lab, 2, **STEADY)
    with Prober(lab.client, VIP4, every_ms=10) as prober:
        prober.wait_answering()
        assert examine(lab, "--vhid=1", names="abc") == []
        assert prober.stop().unanswered == 0
    assert [member.group()["transitions"] for member in members] == [2, 1]
    assert [member.group()["address_conflicts"] for member in members] == [0, 0]


@pytest.mark.parametrize(
    "rule, problem",
    [
        ("ether saddr 00:00:5e:00:01:00 drop", "sends from a virtual MAC do not reach"),
        ("ether daddr 00:00:5e:00:01:00 drop", "Frames to a virtual MAC do not reach a and b."),
        ("ip daddr 224.0.0.18 drop", "Multicast to 224.0.0.18 from a and b does not reach a and b."),
        ("ip protocol 112 drop", "IP protocol 112 from a and b does not reach a and b."),
        (f"arp saddr ip {VIP4} drop", f"ARP announcements of {VIP4} from a and b do not reach a and b"),
        ("meta length > 1400 drop", "Large frames from a and b do not reach a and b."),
        ("ether type ip drop", "No other host answered on eth0"),
    ],
)
@pytest.mark.acceptance
def test_doctor_reports_a_filter_in_the_network_as_one_problem(lab: Lab, rule: str, problem: str) -> None:
    police(lab, rule)
    (found,) = examine(lab)
    assert problem in found


@pytest.mark.slow
def test_an_address_in_use_is_a_problem_and_is_not_announced(lab: Lab) -> None:
    lab.client.namespace.ip(f"addr add {VIP4}/32 dev eth0")
    (found,) = examine(lab)
    assert found == f"The host with the MAC {lab.client.port().mac} has {VIP4}. Choose another address."


@pytest.mark.acceptance
def test_a_vhid_that_another_host_uses_is_a_problem(lab: Lab) -> None:
    start_cluster(lab, 1, vhid=7, addresses=["10.77.0.99"])
    found = examine(lab, "--vhid=7", names="bc")
    assert found == ["10.77.0.1 already uses VHID 7 on this network. Choose another one."]
    in_use = json.loads((lab.directory / "doctor-b").read_text())["vhids_in_use"]
    assert in_use == [{"vhid": 7, "protocol": "CARP", "source": "10.77.0.1"}]


@pytest.mark.slow
def test_doctor_says_that_it_needs_root(lab: Lab) -> None:
    command = ["setpriv", "--bounding-set=-all", "--inh-caps=-all", *PROGRAM, "doctor", VIP4]
    done = subprocess.run(lab["a"].namespace.command(["env", *(f"{k}={v}" for k, v in ENVIRONMENT.items()), *command]),
                          capture_output=True, text=True, timeout=PROGRAM_TIMEOUT_S, check=False)  # fmt: skip
    assert (done.returncode, done.stderr) == (1, "carp-sidecar: this test sends Ethernet frames, so run it as root\n")
