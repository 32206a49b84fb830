"""Runs ``lab.programs.answering_program`` on a host: always, or only while a script says that the host is master."""

import shlex
import sys
import time
from typing import NamedTuple

from lab.hosts.namespace import wait_until
from lab.programs import answering_program

_COMMAND = [sys.executable, "-IS", answering_program.__file__]
_SCRIPT = """\
#!/bin/sh
# A hook gets the new state as its fifth argument, and a notify script as its only one.
state=${{5:-$1}}
host=$(uname -n)
pid_file={folder}/server-$host.pid
echo "$(date +%s.%N) $host $state" >> {folder}/calls
case $state in
MASTER)
    [ -e $pid_file ] && exit
    setsid sh -c 'sleep {start_s}; exec "$@"' sh {command} < /dev/null >> {folder}/servers.log 2>&1 &
    echo $! > $pid_file ;;
BACKUP | INIT | FAULT)
    [ -e $pid_file ] && kill $(cat $pid_file)
    rm -f $pid_file ;;
esac
"""


def serve(lab, *hosts, sends_ticks=False):
    for host in hosts:
        host.namespace.start([*_COMMAND, *["--ticks"] * sends_ticks], lab.directory / "servers.log")
    for host in hosts:
        wait_listening(host)


def wait_listening(host):
    wait_until(lambda: ":80 " in host.namespace.run("ss", "-Hltn"), 30, f"the server on {host.name} listens", 0.1)


class Call(NamedTuple):
    after_s: float
    host: str
    state: str


class ServiceScript:
    """A hook or notify script that starts and stops the server, which needs ``start_s`` to start."""

    def __init__(self, lab, start_s=0):
        self._log = lab.directory / "calls"
        self._log.touch()
        self.path = lab.directory / "service"
        self.path.write_text(_SCRIPT.format(folder=lab.directory, start_s=start_s, command=shlex.join(_COMMAND)))
        self.path.chmod(0o755)

    def calls(self, since):
        """Return the calls on all hosts after a moment of the monotonic clock, the oldest first."""
        since += time.time() - time.monotonic()
        lines = map(str.split, self._log.read_text().splitlines())
        return sorted(Call(float(at) - since, host, state) for at, host, state in lines if float(at) >= since)
