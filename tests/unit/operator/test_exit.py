"""The process of the operator ends when its work has, whatever its libraries leave behind."""

import os
import subprocess
import sys

import pytest

from lab.kube.operator_process import SOURCES

WITH_A_STUCK_THREAD = """
import logging, sys, threading
from carp_operator import program
from carp_operator.__main__ import main
from carp_operator.kube import api

async def run(_settings, _api):
    threading.Thread(target=threading.Event().wait).start()
    logging.getLogger("carp_operator").info("the last line")
    return int(sys.argv[1])

program.run = run
api.Api = lambda _kubeconfig, quick: None
main(["run"])
"""


@pytest.mark.slow
@pytest.mark.parametrize("code", [pytest.param(0, marks=pytest.mark.slow), 1])
def test_a_stuck_thread_holds_up_neither_the_exit_code_nor_the_last_line(code):
    command = [sys.executable, "-c", WITH_A_STUCK_THREAD, str(code)]
    done = subprocess.run(
        command, env=os.environ | {"PYTHONPATH": SOURCES}, capture_output=True, text=True, timeout=60, check=False
    )
    assert (done.returncode, done.stderr) == (code, "")
    assert "the last line" in done.stdout
