"""`carp-sidecar demo` with real sidecars, and how it chooses between them and a simulation."""

import os
import pty
import re
import select
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

pytestmark = pytest.mark.needs("netns", "ip", "unshare")

ROOT = Path(__file__).resolve().parents[2]
DEMO = [sys.executable, "-m", "carp_sidecar", "demo"]
IN_A_USER_NAMESPACE = ["unshare", "--user", "--map-root-user", "--"]
WITHOUT_RIGHTS = ["unshare", "--user", "--map-user=1000", "--map-group=1000", "--"]
AS_NOBODY = ["setpriv", "--reuid", "65534", "--regid", "65534", "--clear-groups", "--", "env"]
"""With env, because setpriv itself keeps the rights of root until it executes something."""
NO_NAMESPACES = [*IN_A_USER_NAMESPACE, "sh", "-c", 'echo 0 >/proc/sys/user/max_net_namespaces && exec "$@"', "sh"]
TIMEOUT_S = 100


@pytest.fixture
def left() -> Iterator[Path]:
    """The folder for the demo's temporary files. At the end it is empty, and no process names it."""
    with tempfile.TemporaryDirectory(prefix="kubecarp-demo-") as name:
        folder = Path(name)
        yield folder
        assert list(folder.iterdir()) == []
        assert [pid for pid in os.listdir("/proc") if pid.isdigit() and mentions(pid, name)] == []


def mentions(pid: str, text: str) -> bool:
    """Whether a process was started with ``text`` in its arguments or environment."""
    try:
        return any(text.encode() in Path(f"/proc/{pid}/{name}").read_bytes() for name in ("cmdline", "environ"))
    except OSError:
        return False


def environment(folder: Path) -> dict[str, str]:
    return os.environ | {"PYTHONPATH": f"{ROOT}/sidecar", "TMPDIR": str(folder), "PYTHONDONTWRITEBYTECODE": "1"}


@pytest.mark.timeout(600)
@pytest.mark.acceptance
def test_every_step_of_the_demo_passes(left: Path) -> None:
    """With plain lines when there is no terminal."""
    done = subprocess.run(DEMO, env=environment(left), capture_output=True, text=True, timeout=500, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert done.stderr == ""
    assert "\x1b" not in done.stdout
    assert "SIMULATED" not in done.stdout
    table = done.stdout[done.stdout.index("STEP ") :].splitlines()
    assert [line.split()[0] for line in table[1:9]] == list("12345678")
    assert all(line.endswith((" ok", " slow")) and len(line) <= 80 for line in table[1:9])
    assert re.search(r"^ +\d+\.\d{3} s  b       BACKUP -> MASTER: the master bowed out$", done.stdout, re.MULTILINE)


@pytest.mark.slow
def test_an_interrupted_demo_leaves_nothing_behind(left: Path) -> None:
    """Played as for an ordinary user."""
    interfaces = socket.if_nameindex()
    command = [*WITHOUT_RIGHTS, *DEMO]
    with subprocess.Popen(
        command, env=environment(left), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as demo:
        assert demo.stdout is not None
        while "gets replies from a" not in (line := demo.stdout.readline()):
            assert line
            assert "SIMULATED" not in line
        assert socket.if_nameindex() == interfaces
        demo.terminate()
        _, stderr = demo.communicate(timeout=TIMEOUT_S)
    assert demo.returncode == 128 + signal.SIGTERM, stderr
    assert stderr == "kubecarp: The demo was interrupted and has removed everything it had started.\n"


@pytest.mark.slow
def test_the_demo_draws_on_a_terminal_and_restores_the_screen(left: Path) -> None:
    ours, theirs = pty.openpty()
    with subprocess.Popen(
        DEMO, env=environment(left) | {"TERM": "xterm"}, stdin=theirs, stdout=theirs, stderr=theirs
    ) as demo:
        os.close(theirs)
        shown = read_until(ours, "replies for 10.0.0.100", "● MASTER")
        demo.send_signal(signal.SIGINT)
        shown += read_until(ours, "interrupted")
        assert demo.wait(TIMEOUT_S) == 130
    os.close(ours)
    assert (
        shown.index("\x1b[?1049h") < shown.index("● MASTER") < shown.index("\x1b[?1049l") < shown.index("interrupted")
    )


def read_until(terminal: int, *texts: str) -> str:
    """What appears on a terminal until all ``texts`` have, in any order."""
    shown, deadline = b"", time.monotonic() + TIMEOUT_S
    while not all(text.encode() in shown for text in texts):
        assert time.monotonic() < deadline, shown.decode()
        if select.select([terminal], [], [], 1)[0]:
            shown += os.read(terminal, 65_536)
    return shown.decode(errors="replace")


def test_without_namespaces_the_demo_is_simulated_and_installs_nothing(left: Path) -> None:
    command = [*NO_NAMESPACES, "tests/setup.sh", "demo", str(left / "venv")]
    with subprocess.Popen(
        command, cwd=ROOT, env=environment(left), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as demo:
        assert demo.stdout is not None
        assert demo.stdout.readline() == "kubecarp: The hosts, the network and all times in this demo are SIMULATED.\n"
        assert "`--privileged`" in demo.stdout.readline()
        while "gets replies from a" not in demo.stdout.readline():
            assert demo.poll() is None
        demo.send_signal(signal.SIGINT)
        _, stderr = demo.communicate(timeout=TIMEOUT_S)
    assert demo.returncode == 130
    assert stderr.count("\n") == 1


@pytest.mark.usefixtures("real_root")
@pytest.mark.slow
def test_make_demo_gives_an_ordinary_user_the_packages_for_real_sidecars() -> None:
    """A script stands in for the Python of the virtual environment and shows how it was started."""
    if (
        subprocess.run(
            [*AS_NOBODY, "unshare", "--user", "true"], capture_output=True, timeout=TIMEOUT_S, check=False
        ).returncode
        != 0
    ):
        pytest.skip("this kernel does not let ordinary users make user namespaces")
    with tempfile.TemporaryDirectory(prefix="kubecarp-copy-") as name:
        folder = Path(name)
        (folder / "tests").mkdir()
        shutil.copy(ROOT / "tests/setup.sh", folder / "tests")
        (folder / "requirements.lock").touch()
        python = folder / "venv/bin/python"
        python.parent.mkdir(parents=True)
        python.write_text('#!/bin/sh\n[ "$1" = -c ] || echo "$(id -u) $*"\n')
        python.chmod(0o755)
        (folder / "venv/.base").touch()
        folder.chmod(0o755)
        command = [*AS_NOBODY, "tests/setup.sh", "demo", "venv"]
        shown = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    assert (shown.stdout, shown.stderr) == ("65534 -m carp_sidecar demo\n", "")


@pytest.mark.slow
def test_without_ip_the_demo_is_simulated_and_names_the_package(left):
    hide_ip = 'mount --bind /dev/null "$(command -v ip)" && exec "$@"'
    command = ["unshare", "--user", "--map-root-user", "--mount", "sh", "-c", hide_ip, "sh", *DEMO]
    assert "install the package iproute2" in why_simulated(command, environment(left))


def why_simulated(command, env):
    with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True) as demo:
        what, why = demo.stdout.readline(), demo.stdout.readline()
        demo.terminate()
    assert "SIMULATED" in what
    return why


@pytest.mark.slow
def test_with_the_ip_of_busybox_the_demo_names_the_package(left, tmp_path):
    (tmp_path / "ip").write_text("#!/bin/sh\necho 'BusyBox multi-call binary.' >&2\nexit 1\n")
    (tmp_path / "ip").chmod(0o755)
    assert "install the package iproute2" in why_simulated(
        DEMO, environment(left) | {"PATH": f"{tmp_path}:{os.environ['PATH']}"}
    )


@pytest.mark.slow
def test_without_a_writable_folder_the_demo_names_tmpdir():
    read_only = (
        "for d in /tmp /var/tmp; do mount --rbind $d $d && mount -o remount,bind,ro $d || exit; done; "
        'cd /tmp && exec "$@"'
    )
    command = ["unshare", "--user", "--map-root-user", "--mount", "sh", "-c", read_only, "sh", *DEMO]
    assert "set TMPDIR" in why_simulated(command, environment(Path("/tmp")))


@pytest.mark.slow
def test_the_advice_to_use_sudo_has_the_path_of_the_program(left, tmp_path):
    program = tmp_path / "my venv" / "carp-sidecar"
    program.parent.mkdir()
    program.write_text("from carp_sidecar.cli import main\nmain()\n")
    command = [*NO_NAMESPACES, *WITHOUT_RIGHTS, sys.executable, str(program), "demo"]
    assert f"`sudo '{program}' demo`" in why_simulated(command, environment(left))
