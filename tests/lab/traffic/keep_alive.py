"""Clients that keep their connections, as browsers and proxies do, and how long each is without an answer.

They run in a process of their own, so that they end at once even if they wait for a dead pod.
"""

import sys
import threading
import time
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from lab.hosts.namespace import COMMAND_TIMEOUT_S, LabError, wait_until
from lab.traffic.web_server import web_server

CLIENTS, PAUSE_S, TIMEOUT_S = 24, 0.1, 30
_PROGRAM = Path(__file__).parents[1] / "programs/keep_alive_program.py"
_HTTP_1_1 = """
from http.server import BaseHTTPRequestHandler
BaseHTTPRequestHandler.protocol_version = "HTTP/1.1"
BaseHTTPRequestHandler.disable_nagle_algorithm = True  # The body would wait 40 ms for the acknowledgement of the head.
BaseHTTPRequestHandler.log_message = lambda *_: None
"""


def keep_alive_server():
    """The DaemonSet of ``lab.traffic.web_server``, which keeps a connection open after an answer."""
    daemon_set = web_server()
    (container,) = daemon_set["spec"]["template"]["spec"]["containers"]
    python, flag, program, port = container["command"]
    container["command"] = [python, flag, _HTTP_1_1 + program, port]
    return daemon_set


class Answer(NamedTuple):
    at: float
    node: str


class Silence(NamedTuple):
    """The time between two answers of a client. It includes the client's own pause."""

    began: float
    ended: float

    @property
    def length_s(self):
        return self.ended - self.began


class KeepAliveClients:
    """All have had an answer when the ``with`` block begins. ``errors`` counts failures in spite of retries."""

    def __init__(self, cluster, address):
        self._namespace, self._address = cluster.client.namespace, address
        self._log = cluster.lab.directory / "keep-alive.log"
        self._answers = [[] for _ in range(CLIENTS)]
        self.errors = 0

    def __enter__(self):
        options = [f"--clients={CLIENTS}", f"--pause={PAUSE_S}", f"--timeout={TIMEOUT_S}"]
        self._process = self._namespace.start(
            [sys.executable, str(_PROGRAM), self._address, *options], self._log, pipe=True
        )
        self._reader = threading.Thread(target=self._read)
        self._reader.start()
        try:
            wait_until(self._are_answered, COMMAND_TIMEOUT_S, "every client has had an answer")
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        self._process.kill()
        self._process.wait(COMMAND_TIMEOUT_S)
        self._reader.join()
        self._process.stdout.close()

    def _read(self):
        for line in self._process.stdout:
            number, at, node = line.rstrip("\n").split(" ")
            if node:
                self._answers[int(number)].append(Answer(float(at), node))
            else:
                self.errors += 1

    def _are_answered(self):
        if stderr := self._log.read_text():
            raise LabError(f"the clients of urllib3 failed: {stderr}")
        return all(self._answers)

    def served_by(self, node):
        """How many clients have had their latest answer from the pod of this node."""
        return sum(answers[-1].node == node for answers in self._answers)

    def silences(self, since):
        """For each client, those that ended after ``since``. Its last one still lasts, and counts until now."""
        now = time.monotonic()
        moments = [[*(answer.at for answer in answers), now] for answers in self._answers]
        return [[Silence(began, ended) for began, ended in pairwise(own) if ended > since] for own in moments]
