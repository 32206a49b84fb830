"""The README agrees with the manual, and shows what the programs print."""

from carp_operator import __version__
from carp_operator.cli.terminal import Screen
from carp_operator.controller.cache import Kind
from lab.documentation import code_blocks
from lab.fakes.service_world import ServiceWorld
from unit.operator.fake_cluster import NOW, FakeApi, lease, run

TUTORIAL = "docs/tutorials/first-service.md"
RANGE = "192.0.2.200-192.0.2.209"


def test_the_readme_installs_as_the_manual_does():
    chart, plugin = code_blocks("README.md", "Install it in Kubernetes")
    manual = "".join(code_blocks(TUTORIAL, "1. Build the image") + code_blocks(TUTORIAL, "2. Install the chart"))
    assert chart == f"{manual.rstrip()} \\\n    --set 'pools.lan.addresses={{{RANGE}}}'\n"
    assert [plugin] == code_blocks("docs/how-to/install.md", "Install the kubectl plugin")


def test_the_first_tutorial_has_the_pool_of_the_readme():
    (pool,) = code_blocks(TUTORIAL, "3. Create a pool")
    assert f"metadata: {{name: lan}}\nspec:\n  addresses: [{RANGE}]\n" in pool


def cluster_of_the_readme():
    """Return the objects of three healthy nodes, five minutes after the README's group and Service were created."""
    cluster = ServiceWorld(nodes=())
    cluster.now = NOW - 300
    for number in (1, 2, 3):
        cluster.add_node(f"node-{number}", f"192.0.2.{number}")
    cluster.settle()
    # The operator chooses the VHID and the master by chance. These are the ones that the README has shown before.
    first = [{"node": "node-1", "priority": 255}]
    cluster.apply_group("intranet", "192.0.2.10", vhid=224, priorities=first)
    cluster.pool("lan", "192.0.2.200-192.0.2.209")
    cluster.service("web")
    cluster.rest()
    for agent in cluster.agents.values():
        agent.detour = {"active": True, "probing": True}
        agent.seen = {group: {"clientList": {"state": "Working"}} for group in agent.running}
    cluster.rest()
    for node in cluster.objects[Kind.CARP_NODE].values():
        node["status"]["agent"]["version"] = __version__
    kinds = Kind.NODE, Kind.CARP_NODE, Kind.GROUP, Kind.POOL, Kind.SERVICE
    return [{"kind": kind.value} | body for kind in kinds for body in cluster.objects[kind].values()]


def test_the_readme_shows_what_the_plugin_prints_on_a_terminal_of_80_columns(monkeypatch):
    monkeypatch.setattr(Screen, "is_terminal", True)
    monkeypatch.setenv("COLUMNS", "80")
    command, shown = code_blocks("README.md", "See the status")
    assert run(FakeApi(lease(), *cluster_of_the_readme()), *command.split()[2:]) == (0, shown, "")
