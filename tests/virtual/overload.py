"""A group whose health check times out on every master."""

from itertools import pairwise

from lab.hosts.sidecar import VIP4
from virtual.host import CHECK

SLOW_CHECK = CHECK | {"period": "1s", "timeout": "1s", "failure_threshold": 3}


class Overloaded:
    """The check of a server that is too slow while its host has the address."""

    def __init__(self, host):
        self.exit_code = 0
        self._host = host

    @property
    def takes_s(self):
        return 5 if self._host.has(VIP4) and not self.exit_code else 0.005


def start_overloaded(world, count=2, step=50, check=SLOW_CHECK, **fields):
    hosts = world.start_group(count, step, health_checks=[check], advertisement_interval="1s", **fields)
    for host in hosts:
        host.programs["/service"] = Overloaded(host)
    return hosts


def moves_within(world, seconds):
    """Let time pass, and return when the client got another server."""
    began = world.now
    world.run(seconds)
    served = [(at, server) for at, server in world.client().history if len(server) == 1]
    return [at - began for (_, before), (at, server) in pairwise(served) if server != before and at >= began]
