"""`carp-sidecar timeline` with the logs of real members."""

import re
import subprocess

import pytest

from lab.network import Lab
from lab.sidecar import CALM, ENVIRONMENT, PROGRAM, start_cluster

pytestmark = pytest.mark.needs("netns")


def test_the_logs_of_the_members_tell_a_failover_in_its_order(lab: Lab) -> None:
    first, second, third = start_cluster(lab, 3, step=100, **CALM)  # a master that a busy machine holds up would step down
    third.request("resign")  # Otherwise it would take over if the second were 50 ms late.
    first.wait_logged("BACKUP -> MASTER")
    lab.kill(first.host)
    second.wait_logged("the kernel has the addresses")
    third.wait_logged("follows the master 10.77.0.2")

    logs = []
    for member in (first, second, third):
        logs.append(lab.directory / f"{member.host.name}.log")
        logs[-1].write_text(member.log())
    command = [*PROGRAM, "timeline", "web", *map(str, logs)]
    text = subprocess.run(command, env=ENVIRONMENT, capture_output=True, text=True, timeout=20, check=True).stdout
    assert text.startswith("b took over web at ")
    order = [
        r"-\d+ ms   b        the last advert of 10\.77\.0\.1 before the takeover",
        r"-\d+ ms   b        an advert is late: asks 10\.77\.0\.1 whether it is alive",
        r"\+0 ms   b        BACKUP -> MASTER: the host of the master does not answer",
        r"\+\d+ ms   b        the kernel has the addresses after [0-9.]+ ms, and this member announces them",
    ]
    assert re.search(".*".join(order), text, re.DOTALL), text
    assert re.search(r"\+0 ms   b .*\+\d+ ms   c        follows the master 10\.77\.0\.2", text, re.DOTALL), text

    page = subprocess.run([*command, "-o", "html"], env=ENVIRONMENT, capture_output=True, text=True, timeout=20, check=True).stdout
    assert "<h1>b took over web</h1>" in page
    assert page.count('class="MASTER"') > 2, "of a, until b has taken over"
    assert '<td class="MASTER"></td><td class="BACKUP">an advert is late' in page
    assert '<td class=""></td><td class="MASTER">BACKUP -&gt; MASTER' in page
    assert '<td class="MASTER">BACKUP -&gt; MASTER: the host of the master does not answer</td>' in page
