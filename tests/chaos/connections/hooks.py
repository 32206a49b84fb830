"""The hook of a round, which starts and stops the server of its group."""

import time

from chaos.connections.network import GROUPS, PORT
from chaos.connections.rules import Call
from lab.traffic.connections import Repeating

_SCRIPT = 'echo "$(date +%s.%N) $(hostname) $1 $4 $5 $6" >> "$0-calls"\n'


class Hooks(Repeating):
    """Acts as the service manager of all hosts, and appends each call to ``calls``, until the ``with`` block ends.

    The hook itself only writes a line to a file, because the servers run in this process.
    """

    _every_s = 0.02

    def __init__(self, lab, traffic, calls):
        self._lab = lab
        self._traffic = traffic
        self._calls = calls
        self._file = (lab.directory / "hook-calls").open("a+")
        script = lab.directory / "hook"
        script.write_text(_SCRIPT)
        self.command = ["/bin/sh", str(script)]

    def are_serving(self, members):
        """Return whether the master of each group runs its server."""
        return all(
            self._traffic.has_service(members.master(one), address, PORT)
            for one in GROUPS
            for address in one.addresses.values()
        )

    def _step(self):
        for line in self._file.readlines():
            written, host, group, *change = line.split()
            call = Call(host, float(written) - time.time() + time.monotonic(), group, *change)
            self._calls.append(call)
            for address in next(one for one in GROUPS if one.name == group).addresses.values():
                if call.stops:
                    self._traffic.stop_service(host, address, PORT)
                if call.state == "MASTER":
                    self._traffic.start_service(host, self._lab[host].namespace, address, PORT)

    def _close(self):
        self._file.close()
