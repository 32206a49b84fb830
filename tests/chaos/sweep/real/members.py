"""Runs the real sidecars of a cell."""

import shutil
import time

from chaos.connections.members import SETTLE_S, Members
from chaos.connections.plan import Plan
from chaos.sweep.cells import OLD_MEMBERS
from chaos.sweep.groups import groups_of
from lab.hosts.namespace import wait_until
from lab.released import LAST_RELEASE, unpack

_CHECK = 'read host < /proc/sys/kernel/hostname; test ! -e "$0-fails-on-$host"\n'


class CellMembers(Members):
    """Members that have the groups of a cell, and a health check that a fault can fail."""

    def __init__(self, lab, cell, site, sources, hook):
        self._cell = cell
        self._check = lab.directory / "check"
        self._check.write_text(_CHECK)
        of_members = dict.fromkeys(cell.members, sources)
        for trait in cell.traits & OLD_MEMBERS.keys():
            of_members[OLD_MEMBERS[trait]] = unpack(LAST_RELEASE, lab.directory) / "sidecar"
        super().__init__(lab, Plan(0, cell.setup, (cell.step,)), site, of_members, hook)

    def _groups(self, name):
        checks = {
            "check": ["/bin/sh", str(self._check)],
            "network-check": [shutil.which("ping"), "-nc1", self._network.router.address(4)],
        }
        return groups_of(self._cell, name, self._sources[name], self._hook, checks)

    def break_service(self, name):
        self._marker(name).touch()

    def repair_service(self, name):
        self._marker(name).unlink()

    def _marker(self, name):
        return self._check.with_name(f"check-fails-on-{name}")

    def wait_phase(self, phase):
        """Wait for the master's next advert, and then for this share of its interval."""
        master = self.sidecars[self.master()]
        status = master.group()
        sent = status["adverts"]["sent"]
        wait_until(lambda: master.group()["adverts"]["sent"] > sent, SETTLE_S, "the master advertises", 0.04)
        time.sleep(phase * status["interval_s"])
