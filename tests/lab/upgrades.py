"""The commands of the changelog's upgrade steps, and waits for the end of an upgrade."""

import contextlib
import re

from lab.documentation import ROOT
from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import wait_single_master


def upgrade_commands():
    """Return the command lines of the newest release's upgrade steps, by the heading of their step."""
    steps = (ROOT / "CHANGELOG.md").read_text().partition("\n### Upgrade steps\n")[2].partition("\n### ")[0]
    _, *parts = re.split(r"^##### (.+)\n", steps, flags=re.MULTILINE)
    return {
        heading: "".join(text.split("```\n")[1::2]).splitlines()
        for heading, text in zip(parts[::2], parts[1::2], strict=True)
    }


def wait_settled(members):
    """Until each group has had one master for a while, and all members are healthy."""

    def is_ready(group):
        is_healthy = all(check["passing"] for check in group["health_checks"]) and not group["demotion"]["reasons"]
        return is_healthy and group["master"] and group["since_s"] > 2

    wait_until(
        lambda: all(is_ready(group) for member in members for group in member.status()["groups"]),
        60,
        "all groups have settled",
    )
    for group in members[0].status()["groups"]:
        wait_single_master(members, group["name"])


@contextlib.contextmanager
def replacing_pods(cluster):
    """After the body, wait until every node has a new pod that is ready."""
    pods = {name: cluster.node_pod(name)["metadata"]["uid"] for name in cluster.nodes}
    yield
    for name, uid in pods.items():
        cluster.wait_node_pod(name, other_than=uid)
