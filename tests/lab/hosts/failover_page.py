"""The page of ``carp-sidecar timeline`` for a host that dies, from the logs of real members.

``make pictures`` shows it in the documentation.
"""

import subprocess
import time
from pathlib import Path

from lab.chromium import take_screenshot
from lab.hosts.namespace import become_root
from lab.hosts.network import Lab
from lab.hosts.sidecar import ENVIRONMENT, PROGRAM, start_cluster

PICTURE = Path(__file__).resolve().parents[3] / "docs" / "timeline.png"


def failover_page(lab: Lab, quiet_s: float = 0.0) -> str:
    """Let the master of three hosts lose its power ``quiet_s`` after their start, and return the page."""
    first, second, third = start_cluster(lab, 3)
    time.sleep(quiet_s)
    lab.kill(first.host)
    second.wait_state("MASTER")
    third.wait_for(
        lambda one: one["master"] and one["master"]["source"] == second.host.address(), "follows the new master"
    )
    logs = []
    for member in (first, second, third):
        logs.append(lab.directory / f"{member.host.name}.log")
        logs[-1].write_text(member.log())
    command = [*PROGRAM, "timeline", "web", *map(str, logs), "-o", "html"]
    return subprocess.run(command, env=ENVIRONMENT, capture_output=True, text=True, timeout=20, check=True).stdout


if __name__ == "__main__":
    become_root()
    with Lab.simple(3) as made:
        take_screenshot(failover_page(made, quiet_s=3.0), PICTURE, width=1100, height=410)
