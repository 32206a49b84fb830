"""The guardian process: what it reads after the sidecar's death, when it restarts the sidecar, and its exit code."""

import os
import signal
import subprocess
import sys
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from carp_protocol.election.ownership import YIELDING_S
from carp_protocol.election.timing import HANDOVER_LIMIT_S
from carp_sidecar.guardian import supervisor
from carp_sidecar.guardian.supervisor import LINGER_S, SUCCESSOR_LIMIT_S, Cleanup, CleanupStore

SOURCES = Path(__file__).resolve().parents[4] / "sidecar"
TIMEOUT_S = 20


def supervised(sidecar: str, **constants: float) -> "subprocess.Popen[str]":
    """A guardian with other values for these constants, and Python code in the place of the sidecar."""
    imports = "import os, signal, sys, time\nfrom carp_sidecar.guardian import supervisor"
    code = f"{imports}\nvars(supervisor).update({constants})\nguardian = supervisor.supervise()\n{sidecar}"
    return subprocess.Popen(
        [sys.executable, "-c", code], env={"PYTHONPATH": str(SOURCES)}, stderr=subprocess.PIPE, text=True
    )


def test_the_guardian_waits_for_a_successor_as_long_as_the_sidecar() -> None:
    assert (SUCCESSOR_LIMIT_S, LINGER_S) == (HANDOVER_LIMIT_S, YIELDING_S)


# A worker of pytest-xdist has threads, but the child only writes to shared memory, and needs none of their locks.
@pytest.mark.filterwarnings("ignore:This process .* is multi-threaded:DeprecationWarning")
@pytest.mark.slow
def test_a_sidecar_that_is_killed_in_the_middle_of_a_write_leaves_a_whole_version() -> None:
    store = CleanupStore()
    store.write([], bytes(500))
    for trial in range(30):
        pid = os.fork()
        if not pid:
            for number in range(1 << 20):
                filling = bytes([number & 255]) * 500
                store.write(
                    [Cleanup(number, number, [("", filling)], (number, filling), [], filling, filling)] * (number % 50),
                    filling,
                )
            os._exit(0)
        time.sleep(0.002 + trial / 5000)
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)
        cleanups, tables, _ = store.read()
        assert len(tables) == 500
        assert len({tables, *(one.drop for one in cleanups), *(one.rest for one in cleanups)}) == 1
        assert len(cleanups) == (cleanups[0].interface if cleanups else 0) % 50


@pytest.mark.parametrize("code", [0, 1, 2])
def test_the_exit_code_of_a_sidecar_that_ended_by_itself_is_passed_on(code: int) -> None:
    with supervised(f"sys.exit({code})") as guardian:
        assert guardian.wait(TIMEOUT_S) == code


@pytest.mark.parametrize("pauses_s", [[0.1, 0.2, 0.4], [600]])
def test_a_sidecar_that_always_crashes_is_started_less_and_less_often(pauses_s: list[float]) -> None:
    """The guardian obeys a request to stop during a pause, too."""
    with supervised("os.kill(os.getpid(), signal.SIGSEGV)", FIRST_RESTART_DELAY_S=pauses_s[0]) as guardian:
        for pause_s in pauses_s:
            assert guardian.stderr.readline().endswith(f" in {pause_s} s\n")
        guardian.terminate()
        assert guardian.wait(TIMEOUT_S) == 0


@pytest.mark.parametrize("successor_s", [0, 2])
def test_a_sidecar_that_does_not_end_is_killed_but_later_if_it_waits_for_its_successor(successor_s: int) -> None:
    assert supervisor.STOP_LIMIT_S < 10, "Docker kills the guardian too after 10 s"
    hangs = f"""
guardian.orders.allow_stop(time.monotonic() + {successor_s})
signal.signal(signal.SIGTERM, signal.SIG_IGN)
print("up", file=sys.stderr, flush=True)
time.sleep(60)
"""
    began = time.monotonic()
    with supervised(hangs, STOP_LIMIT_S=1) as guardian:
        guardian.stderr.readline()
        guardian.terminate()
        assert guardian.wait(TIMEOUT_S) == 0
    assert time.monotonic() - began >= max(1, successor_s)


QUICK_HANG = {"HANG_LIMIT_S": 0.2, "HANG_POLL_S": 0.05}


@pytest.mark.parametrize("hang", ["time.sleep(60)", "os.kill(os.getpid(), signal.SIGSTOP)", "while True: pass"])
@pytest.mark.sampled(1)
def test_a_sidecar_that_hangs_is_killed_and_started_again(hang):
    with supervised(f"guardian.orders.beat()\n{hang}", STOP_LIMIT_S=1, **QUICK_HANG) as guardian:
        lines = [guardian.stderr.readline() for _ in range(2)]
        guardian.terminate()
        assert guardian.wait(TIMEOUT_S) == 0
    assert all("the sidecar hung for 0.2 s and was killed; it starts again" in line for line in lines)


@pytest.mark.parametrize(
    "state, used_s, beats_every, polls",
    [("S", 0, 0, 12), ("R", 5, 0, 12), ("R", 0.5, 0, 120), ("D", 0, 0, None), ("S", 0, 11, None)],
    ids=["asleep", "in a loop", "starved", "waits for a disk", "slow"],
)
def test_only_the_time_in_which_the_sidecar_could_have_run_counts_as_a_hang(
    monkeypatch, state, used_s, beats_every, polls
):
    """A pause of the whole machine is one poll, however long it lasts."""
    store, signals = CleanupStore(), []
    sidecar = supervisor._Sidecar(0, store)
    monkeypatch.setattr(sidecar, "_send", signals.append)
    for poll in range(1, 500):
        monkeypatch.setattr(supervisor, "_process_state", lambda _, total_s=poll * used_s: (state, total_s))
        if beats_every and poll % beats_every == 0:
            store.beat()
        sidecar._kill_if_hung()
        if signals:
            break
    assert (poll if signals else None) == polls


def test_a_log_that_blocks_delays_no_restart(tmp_path):
    crashes_once = f"""
if os.path.exists({str(tmp_path / "crashed")!r}):
    os._exit(7)
os.mkdir({str(tmp_path / "crashed")!r})
import fcntl
os.write(2, bytes(fcntl.fcntl(2, fcntl.F_GETPIPE_SZ)))
os.kill(os.getpid(), signal.SIGKILL)
"""
    with supervised(crashes_once) as guardian:
        assert guardian.wait(TIMEOUT_S) == 7


def test_a_reload_that_comes_while_the_sidecar_starts_waits_until_it_can_be_done() -> None:
    sidecar = """
print("up", file=sys.stderr, flush=True)
time.sleep(0.5)
signal.signal(signal.SIGHUP, lambda *_: sys.exit(7))
signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGHUP})
time.sleep(60)
"""
    with supervised(sidecar) as guardian:
        assert guardian.stderr is not None
        guardian.stderr.readline()
        guardian.send_signal(signal.SIGHUP)
        assert guardian.wait(TIMEOUT_S) == 7


def test_a_signal_that_interrupts_no_system_call_reaches_the_sidecar():
    """It happens if the signal comes just before the guardian waits.

    Here another thread receives it, which has the same effect.
    """
    code = """
import signal, sys, threading, time
from carp_sidecar.guardian.supervisor import supervise

def reload():
    while not callable(signal.getsignal(signal.SIGHUP)):
        time.sleep(0.01)
    time.sleep(0.3)
    signal.pthread_kill(threading.get_ident(), signal.SIGHUP)

threading.Thread(target=reload).start()
supervise()
sys.exit(7 if signal.sigtimedwait([signal.SIGHUP], 10) else 0)
"""
    done = subprocess.run(
        [sys.executable, "-c", code], env={"PYTHONPATH": str(SOURCES)}, timeout=TIMEOUT_S, check=False
    )
    assert done.returncode == 7


def test_the_guardian_works_with_more_than_1024_inherited_files():
    code = """
import os, resource, sys
from carp_sidecar.guardian.supervisor import supervise

resource.setrlimit(resource.RLIMIT_NOFILE, (2048, 2048))
for _ in range(1024):
    os.dup(2)
supervise()
sys.exit(7)
"""
    done = subprocess.run(
        [sys.executable, "-c", code], env={"PYTHONPATH": str(SOURCES)}, timeout=TIMEOUT_S, check=False
    )
    assert done.returncode == 7


def test_the_addresses_linger_from_the_announcement_of_a_slow_successor(monkeypatch):
    clock = SimpleNamespace(now=0.0, wait_s=0.0)
    announcements = [(2, b"address")]
    dropped_at = {}

    def next_announcement(_packets):
        clock.now += 0.25 if announcements else clock.wait_s + 1e-9
        return announcements.pop() if announcements else None

    monkeypatch.setattr(supervisor, "time", SimpleNamespace(monotonic=lambda: clock.now))
    monkeypatch.setattr(supervisor, "_next_announcement", next_announcement)
    monkeypatch.setattr(supervisor, "_request", lambda _, requests: dropped_at.setdefault(requests, clock.now))
    packets = SimpleNamespace(settimeout=lambda wait_s: setattr(clock, "wait_s", wait_s))
    supervisor._release(packets, None, [Cleanup(2, 2, [("", b"bow-out")], (1, b""), [b"address"], b"drop", b"rest")])
    assert dropped_at[b"drop"] == pytest.approx(0.25 + LINGER_S)
