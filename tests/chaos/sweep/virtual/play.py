"""Plays one cell on the virtual clock, with the daemon and the simulated kernel that this process imports."""

import contextlib
import tempfile
from pathlib import Path

from chaos.sweep.cells import AFTER_S
from chaos.sweep.costs import PHASES
from chaos.sweep.virtual import neighbor
from chaos.sweep.virtual.clients import Clients
from chaos.sweep.virtual.faults import Faults
from chaos.sweep.virtual.site import Site
from virtual.world import World

_SHARE_S = 1.5
"""The time in which the backups learn of the connections."""
_WATCH_S = 22.0


def play(cell, number):
    """Return the costs of the play with this number, and the log of each member."""
    if cell.setup == "neighbor":
        return neighbor.play(cell, number)
    with running_site(cell, number) as site:
        return play_fault(site, cell, number)


@contextlib.contextmanager
def running_site(cell, number):
    """Yield a site that is ready for the fault. It suits all cells with the same traits and networks."""
    with tempfile.TemporaryDirectory() as folder, World(Path(folder), number, has_client_list=True) as world:
        site = Site(world, cell)
        site.elect()
        yield site


def play_fault(site, cell, number):
    """Like ``play``, on a site that is running already."""
    world = site.world
    clients = Clients(site, is_quiet="quiet" in cell.traits)
    world.run(_SHARE_S)
    master = world.hosts[0]
    if cell.step.fault == "service-down":  # Its costs depend on the phase of the check, and not of the adverts.
        site.wait_for_check(master)
    else:
        master.wait_for_advert()
    world.run(PHASES[number] * master.group()["interval_s"])
    ends_s = world.now + _WATCH_S
    clients.begin()
    Faults(site, cell.step).inject()
    world.run(max(AFTER_S, ends_s - world.now))
    return clients.costs().rounded(), {f"sidecar-{host.name}": host.log() for host in world.hosts}
