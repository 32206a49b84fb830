"""A cluster in memory with one Service, and what ``kubectl carp`` says about it."""

from carp_operator.controller.cache import Kind
from lab.fakes.prebuilt import prebuilt
from lab.fakes.service_world import ServiceWorld
from unit.operator.fake_cluster import FakeApi, run

ADDRESS = "10.77.0.200"
LOCAL = {"externalTrafficPolicy": "Local", "healthCheckNodePort": 30000}
UNSERVED = "kubecarp.io/Unserved"


@prebuilt
def serving(**spec):
    """The master is a."""
    world = ServiceWorld()
    world.pool("lan", ADDRESS)
    world.service("web", **spec)
    for name in "bc":
        world.add_node(name, cordoned=True)
    world.rest()
    for name in "bc":
        world.add_node(name)
    world.rest()
    assert world.status("lan-1")["master"]["node"] == "a"
    return world


def wait(world, seconds=5):
    world.rest()
    world.now += seconds
    world.rest()


def carp(world, *argv):
    kinds = (Kind.GROUP, Kind.NODE, Kind.CARP_NODE, Kind.POOL, Kind.SERVICE)
    return run(
        FakeApi(*(body | {"kind": str(kind)} for kind in kinds for body in world.objects[kind].values())), *argv
    )[:2]


def words(text):
    return " ".join(text.split())
