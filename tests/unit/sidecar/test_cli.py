"""The command line: each command against a fake daemon, the help, the exit codes, and what a start imports."""

import asyncio
import contextlib
import json
import os
import pty
import re
import select
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest

from carp_sidecar.cli import _DEFAULT_CONFIG, build_parser, main
from carp_sidecar.console import client as client_module
from carp_sidecar.console.side_effects import side_effects
from carp_sidecar.daemon import config_file
from unit.fake_daemon import FakeDaemon, group_status, transition
from unit.sidecar.served_daemon import DEADLINE_S, MASTER, Served

ROOT = Path(__file__).resolve().parents[3]
ENVIRONMENT = os.environ | {"PYTHONPATH": str(ROOT / "sidecar"), "COLUMNS": "120"}
COMMANDS = [
    "run",
    "check",
    "version",
    "key",
    "import",
    "demo",
    "doctor",
    "timeline",
    "completion",
    "status",
    "watch",
    "handover",
    "demote",
    "undemote",
    "resign",
    "reload",
]


@pytest.fixture
def served(tmp_path: Path) -> Iterator[Served]:
    server = Served(tmp_path / "control.sock")
    yield server
    server.close()


@pytest.fixture
def run(served: Served, capsys: pytest.CaptureFixture[str]) -> Callable[..., tuple[int, str, str]]:
    """Run a command in this process against the fake daemon: exit code, output, errors."""

    def run_command(*argv: str) -> tuple[int, str, str]:
        code = main([argv[0], "--socket", str(served.path), *argv[1:]])
        captured = capsys.readouterr()
        return code, captured.out, captured.err

    return run_command


Run = Callable[..., tuple[int, str, str]]


def program(*argv: str, **options: Any) -> "subprocess.CompletedProcess[str]":
    return subprocess.run(
        [sys.executable, "-m", "carp_sidecar", *argv],
        env=ENVIRONMENT,
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
        **options,
    )


def test_status_prints_the_table_of_groups(served: Served, run: Run) -> None:
    code, out, err = run("status")
    assert (code, err) == (0, "")
    assert out.splitlines()[0].split() == [
        "GROUP",
        "VHID",
        "INTERFACE",
        "ADDRESSES",
        "STATE",
        "SINCE",
        "MASTER",
        "HEALTH",
        "NOTE",
        "SUCCESSOR",
        "FAILOVER",
    ]
    assert out.splitlines()[1].startswith("intranet")
    assert "\x1b" not in out


def test_status_in_other_forms(served: Served, run: Run) -> None:
    assert json.loads(run("status", "-o", "json")[1]) == served.daemon.document
    assert run("status", "-o", "name")[1] == "intranet\n"
    assert "TRANSITIONS" in run("status", "-o", "wide")[1]
    assert run("status", "intranet")[1].startswith("Group:        intranet (VHID 1)\n")
    assert json.loads(run("status", "intranet", "-o", "json")[1])["groups"] == [group_status()]


def test_status_tells_of_a_refused_configuration(served: Served, run: Run) -> None:
    served.daemon.document["config"]["problems"] = ["group[0].vhid: is 300"]
    assert "Not everything in the configuration file runs" in run("status")[1]
    assert "group[0].vhid: is 300" in run("status")[1]


def test_an_unknown_group_fails(served: Served, run: Run) -> None:
    assert run("status", "nope") == (1, "", 'carp-sidecar: there is no group "nope"; the groups are intranet\n')


NOTHING_MOVES = "nothing moves, because this host is not the master\n"


@pytest.mark.parametrize(
    "argv, call, out",
    [
        (["demote", "intranet"], ("demote", "intranet", 128), f"intranet: demoted\n{NOTHING_MOVES}"),
        (["demote", "intranet", "7"], ("demote", "intranet", 7), f"intranet: demoted\n{NOTHING_MOVES}"),
        (["demote", "*", "--exclude"], ("demote", None, None), f"all groups: demoted\n{NOTHING_MOVES}"),
        (["undemote", "intranet"], ("undemote", "intranet"), "intranet: not demoted by hand any more\n"),
        (["resign", "intranet"], ("resign", "intranet"), "intranet: resigned\n"),
        (
            ["handover", "intranet", "--no-wait", "--to", "10.0.0.2"],
            ("handover", "intranet", "10.0.0.2"),
            "intranet: handover begun\n",
        ),
        (["reload"], ("reload",), "the configuration was read again: 1 group on this host\n"),
    ],
)
def test_each_command_reaches_the_daemon(
    served: Served, run: Run, argv: list[str], call: tuple[Any, ...], out: str
) -> None:
    assert run(*argv) == (0, out, "")
    assert served.daemon.calls == [call]


def test_a_refusal_is_exit_code_1(served: Served, run: Run) -> None:
    served.daemon.refusal = "this host is not the master"
    for command in ("handover", "demote", "undemote", "resign"):
        assert run(command, "intranet") == (1, "", "carp-sidecar: this host is not the master\n")
        code, out, _ = run(command, "intranet", "-o", "json")
        assert (code, json.loads(out)["ok"]) == (1, False)


def test_reload_with_problems_prints_them_and_is_exit_code_2(served: Served, run: Run) -> None:
    served.daemon.problems = ["group[0].vhid: is 300", "group[1].name: is missing"]
    code, out, _ = run("reload")
    assert code == 2
    assert out.splitlines() == [*served.daemon.problems, "the new configuration has 2 problems; the old one runs on"]
    code, out, _ = run("reload", "-o", "json")
    assert (code, json.loads(out)["problems"]) == (2, served.daemon.problems)


def master(served: Served) -> dict[str, Any]:
    group: dict[str, Any] = served.daemon.document["groups"][0]
    group |= {"state": "MASTER", "master": MASTER, "transitions": 5}
    return group


def test_handover_waits_for_the_successor(served: Served, run: Run) -> None:
    group = master(served)

    def begin() -> None:
        group.update(state="HANDOVER", transitions=6)
        asyncio.get_running_loop().call_later(0.15, lambda: group.update(state="BACKUP", transitions=7, master=None))
        new = MASTER | {"source": "172.27.27.3", "local": False}
        asyncio.get_running_loop().call_later(0.3, lambda: group.update(master=new))

    served.daemon.on_handover = begin
    assert run("handover", "intranet") == (0, "intranet: 172.27.27.3 is the master now\n", "")


def test_handover_says_that_the_successor_is_demoted(served, run):
    group = master(served)
    served.daemon.on_handover = lambda: group.update(
        state="BACKUP", transitions=7, master=MASTER | {"demotion": 192, "local": False}
    )
    code, out, _ = run("handover", "intranet")
    assert code == 0
    assert "is the master now, but it is demoted by 192" in out


def test_handover_that_nobody_takes_is_exit_code_1(served: Served, run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    group = master(served)
    served.daemon.on_handover = lambda: group.update(transitions=7)
    assert run("handover", "*") == (1, "intranet: still master: no other host took over\n", "")
    monkeypatch.setattr(client_module, "_HANDOVER_TIMEOUT_S", 0.1)
    served.daemon.on_handover = lambda: group.update(state="HANDOVER", transitions=8)
    group["state"] = "MASTER"
    assert run("handover", "intranet")[0] == 1


@pytest.mark.parametrize("command", ["status", "watch", "handover x", "demote x", "undemote x", "resign x", "reload"])
def test_a_missing_daemon_gives_an_error_message(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], command: str
) -> None:
    path = tmp_path / "none.sock"
    assert main([*command.split(), "--socket", str(path)]) == 1
    message = capsys.readouterr().err
    assert (
        message == f"carp-sidecar: {path} does not exist: no sidecar runs here, or it has just been started; "
        "`systemctl status carp-sidecar` shows which, and if its socket is elsewhere, use --socket\n"
    )


def test_an_unusable_socket_gives_an_error_message(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    import socket

    with socket.socket(socket.AF_UNIX) as dead:
        dead.bind(str(tmp_path / "dead.sock"))
    assert main(["status", "-s", str(tmp_path / "dead.sock")]) == 1
    assert "is not running; wait 3 s" in capsys.readouterr().err
    assert main(["status", "-s", str(tmp_path / ("x" * 200))]) == 1
    assert "cannot be used" in capsys.readouterr().err


@pytest.mark.parametrize(
    "answer, words", [(b"hello\n", "is not a sidecar"), (b"[1]\n", "is not a sidecar"), (b"", "has gone away")]
)
def test_another_program_on_the_socket_gives_an_error_message(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], answer: bytes, words: str
) -> None:
    import socket

    path = str(tmp_path / "other.sock")
    with socket.socket(socket.AF_UNIX) as listening:
        listening.bind(path)
        listening.listen()

        def serve() -> None:
            connection, _ = listening.accept()
            connection.recv(100)
            connection.sendall(answer)
            connection.close()

        server = threading.Thread(target=serve)
        server.start()
        assert main(["status", "--socket", path]) == 1
        server.join(DEADLINE_S)
    assert words in capsys.readouterr().err


def test_a_daemon_that_hangs_does_not_hang_the_command(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    import socket

    monkeypatch.setattr(client_module.Client.ask, "__defaults__", (0.05,))
    with socket.socket(socket.AF_UNIX) as listening:
        listening.bind(str(tmp_path / "hung.sock"))
        listening.listen()
        assert main(["status", "--socket", str(tmp_path / "hung.sock")]) == 1
    assert "did not answer within 0.05 s" in capsys.readouterr().err


@contextlib.contextmanager
def started(argv: Sequence[str], stdout: int) -> "Iterator[subprocess.Popen[bytes]]":
    process = subprocess.Popen(
        [sys.executable, "-m", "carp_sidecar", *argv], env=ENVIRONMENT, stdout=stdout, stderr=subprocess.PIPE
    )
    try:
        yield process
    finally:
        process.kill()
        process.communicate()


def wait_for(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + DEADLINE_S
    while not condition():
        assert time.monotonic() < deadline, "did not happen in time"
        time.sleep(0.005)


def test_watch_prints_lines_and_ends_quietly_at_an_interrupt(served: Served) -> None:
    with started(["watch", "-s", str(served.path)], subprocess.PIPE) as process:
        wait_for(served.watched)
        served.in_loop(served.daemon.publish, transition())
        assert process.stdout
        assert process.stdout.readline() == b"intranet: BACKUP\n"
        expected = (
            b"2026-03-01T12:00:00.123Z intranet: BACKUP -> MASTER: no advert of the master within the dead time\n"
        )
        assert process.stdout.readline() == expected
        process.send_signal(signal.SIGINT)
        _, errors = process.communicate(timeout=DEADLINE_S)
        assert (process.returncode, errors) == (130, b"")


def test_watch_as_json(served: Served) -> None:
    with started(["watch", "-o", "json", "-s", str(served.path)], subprocess.PIPE) as process:
        wait_for(served.watched)
        served.in_loop(served.daemon.publish, transition())
        assert process.stdout
        assert json.loads(process.stdout.readline()) == served.daemon.document
        assert json.loads(process.stdout.readline()) == transition()


def test_watch_on_a_terminal_redraws(served: Served) -> None:
    ours, theirs = pty.openpty()
    with started(["watch", "-s", str(served.path)], theirs):
        os.close(theirs)
        wait_for(served.watched)
        served.in_loop(served.daemon.document["groups"][0].update, {"state": "MASTER"})
        served.in_loop(served.daemon.publish, transition())
        text = ""
        while not all(part in text for part in ("\x1b[32mMASTER", "BACKUP -> MASTER", "A\r\x1b[J")):
            assert select.select([ours], [], [], DEADLINE_S)[0], f"nothing new after {text!r}"
            text += os.read(ours, 65_536).decode()
    os.close(ours)
    assert text.startswith("\x1b[J")


def test_a_daemon_that_ends_ends_the_watch(served: Served) -> None:
    with started(["watch", "-s", str(served.path)], subprocess.PIPE) as process:
        wait_for(served.watched)
        for watcher in list(served._server._watchers):
            served.in_loop(watcher.transport.abort)
        _, errors = process.communicate(timeout=DEADLINE_S)
        assert (process.returncode, errors) == (1, b"carp-sidecar: the sidecar has gone away\n")


def test_a_closed_pipe_is_quiet(served: Served) -> None:
    served.daemon.document["groups"] = [group_status(f"group-{number}") for number in range(200)]
    reader, writer = os.pipe()
    os.close(reader)
    with started(["status", "-s", str(served.path)], writer) as process:
        os.close(writer)
        _, errors = process.communicate(timeout=DEADLINE_S)
        assert (process.returncode, errors) == (141, b"")


CONFIG = """
[[group]]
name = "intranet"
vhid = 1
interface = "{interface}"
addresses = ["172.27.27.13"]
authentication = {{ mode = "Strict", key_file = "{key}" }}
"""


@pytest.fixture
def config(tmp_path: Path) -> Path:
    key = tmp_path / "key"
    key.touch(mode=0o600)
    key.write_text("9f" * 32 + "\n")
    path = tmp_path / "sidecar.toml"
    path.write_text(CONFIG.format(interface="lo", key=key))
    return path


def test_check_shows_what_would_run(config, capsys):
    assert main(["check", str(config)]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert lines[0].startswith("GROUP")
    columns = lines[1].split()
    assert columns[:7] == ["intranet", "1", "lo", "172.27.27.13", "255", "Strict", "1s"]
    assert columns[7:] == ["auto", "Multicast", "-", "-"]
    assert main(["check", str(config), "-o", "json"]) == 0
    assert [line.partition(":")[0] for line in lines[2:]] == ["Side effect"]
    assert json.loads(capsys.readouterr().out) == {
        "problems": [],
        "groups": ["intranet"],
        "notices": [],
        "side_effects": list(side_effects(config_file.load(str(config)).groups[0], "lo")),
    }


@pytest.mark.parametrize("mac, is_named", [("Auto", True), ("Virtual", True), ("Interface", False)])
def test_check_names_the_side_effects_of_a_virtual_mac(config, capsys, mac, is_named):
    config.write_text(config.read_text().replace("vhid = 1", f'vhid = 1\nmac_address = "{mac}"'))
    assert main(["check", str(config)]) == 0
    assert ("lo can have no ipvlan" in capsys.readouterr().out) is is_named


def test_check_names_a_hook_that_cannot_run(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    text = config.read_text()
    for hook, said in (("/bin/true", False), ("/usr/local/bin/gone", True)):
        config.write_text(text.replace("vhid = 1", f'vhid = 1\nhook = ["{hook}"]'))
        assert main(["check", str(config)]) == 0
        assert (f"the hook {hook} does not exist here" in capsys.readouterr().out) is said


def test_check_tells_of_an_interface_that_does_not_exist_yet(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    config.write_text(config.read_text().replace('"lo"', '"vmx9"'))
    assert main(["check", str(config)]) == 0
    assert "no such interface here yet" in capsys.readouterr().out
    config.write_text(
        config.read_text().replace("vhid = 1", 'vhid = 1\nadvert_interface = "eth99"').replace('"vmx9"', '"lo"')
    )
    assert main(["check", str(config)]) == 0
    assert "no such interface here yet" in capsys.readouterr().out


def test_check_prints_every_problem(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    config.write_text(config.read_text().replace("vhid = 1", "vhid = 300\ncolour = 3"))
    assert main(["check", str(config)]) == 2
    lines = capsys.readouterr().out.splitlines()
    assert lines[-1] == f"2 problems in {config}"
    assert any("vhid" in line for line in lines[:-1])
    assert any("colour" in line for line in lines[:-1])
    assert main(["check", str(config), "-o", "json"]) == 2
    assert len(json.loads(capsys.readouterr().out)["problems"]) == 2


def test_a_missing_configuration_gives_an_error_message(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["check", str(tmp_path / "none.toml")]) == 2
    assert "No such file" in capsys.readouterr().out


def test_key_prints_a_new_key_each_time() -> None:
    first, second = program("key").stdout, program("key").stdout
    assert re.fullmatch(r"[0-9a-f]{64}\n", first)
    assert first != second


def test_a_completion_script_has_no_colors(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(ENVIRONMENT, "FORCE_COLOR", "1")
    script = program("completion", "zsh").stdout
    assert "handover" in script
    assert "\x1b" not in script


@pytest.mark.parametrize("shell", ["bash", "zsh"])
def test_completion_is_a_script_the_shell_understands(shell: str) -> None:
    script = program("completion", shell).stdout
    for command in COMMANDS:
        assert re.search(rf"\b{command}\b", script)
    if shutil.which(shell):
        done = subprocess.run(
            [shell, "-n"], input=script, text=True, capture_output=True, timeout=DEADLINE_S, check=False
        )
        assert (done.returncode, done.stderr) == (0, "")


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    "words, expected",
    [
        (["carp-sidecar", "sta"], {"status"}),
        (["carp-sidecar", "demote", "--ex"], {"--exclude"}),
        (["carp-sidecar", "completion", ""], {"bash", "zsh"}),
        (["carp-sidecar", "handover", "w"], {"web", "wiki"}),
        (["carp-sidecar", "timeline", "web", "-o", ""], {"table", "html"}),
        (["carp-sidecar", "status", "--output", ""], {"table", "wide", "json", "name"}),
        (["carp-sidecar", "import", "-o", "/dev/nul"], {"/dev/null"}),
        (["carp-sidecar", "doctor", "--vhid", ""], set()),
    ],
)
def test_completion_completes(words: list[str], expected: set[str]) -> None:
    quoted = " ".join(f"'{word}'" for word in words)
    ask = f'COMP_WORDS=({quoted}); COMP_CWORD={len(words) - 1}; _shtab_carp_sidecar; printf "%s\\n" "${{COMPREPLY[@]}}"'
    script = program("completion", "bash").stdout + "\ncarp-sidecar() { printf 'db\\nweb\\nwiki\\n'; }"
    done = subprocess.run(
        ["bash", "-c", f"{script}\n{ask}"], capture_output=True, text=True, timeout=DEADLINE_S, check=True
    )
    assert set(done.stdout.split()) == expected


def test_help_is_a_manual(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as ended:
        main(["--help"])
    assert ended.value.code == 0
    text = capsys.readouterr().out
    for part in (
        "exit codes:",
        "files:",
        "examples:",
        "/etc/kubecarp/sidecar.toml",
        "/run/kubecarp/control.sock",
        *COMMANDS,
    ):
        assert part in text
    assert max(map(len, text.splitlines())) <= 120


@pytest.mark.parametrize("command", COMMANDS)
def test_every_command_has_help(command: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as ended:
        main([command, "--help"])
    assert ended.value.code == 0
    assert len(capsys.readouterr().out.splitlines()) > 5


def test_the_list_of_commands_is_complete() -> None:
    assert set(build_parser()[1]) == set(COMMANDS)


@pytest.mark.parametrize(
    "argv",
    [
        [],
        ["fly"],
        ["run", "--agent-group", "agents"],
        ["run", "--agent-group", "4294967295"],
        ["demote"],
        ["demote", "x", "0"],
        ["demote", "x", "5", "--exclude"],
        ["status", "-o", "xml"],
        ["completion", "fish"],
    ],
)
def test_bad_usage_is_exit_code_2(argv: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as ended:
        main(argv)
    assert ended.value.code == 2
    assert "usage: carp-sidecar" in capsys.readouterr().err


def test_the_version_is_printed(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        main(["--version"])
    assert re.fullmatch(r"carp-sidecar \d+\.\d+\.\d+\n", capsys.readouterr().out)


def test_the_default_configuration_path_is_the_same_everywhere() -> None:
    assert _DEFAULT_CONFIG == config_file.DEFAULT_PATH


def test_a_wrong_argument_shows_the_usage_of_its_command(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as ended:
        main(["run", "--file=sidecar.toml"])
    assert ended.value.code == 2
    said = capsys.readouterr().err
    assert ("[-c FILE | FILE]" if sys.version_info >= (3, 14) else "[-c FILE]") in said
    assert said.endswith("carp-sidecar run: error: unrecognized arguments: --file=sidecar.toml\n")


def imported_by(script: str) -> set[str]:
    """The script has to call ``report`` at the moment of interest."""
    report = "import os, sys\ndef report(*_):\n    print(*sys.modules, flush=True)\n    os._exit(0)\n"
    command = [sys.executable, "-c", report + script]
    done = subprocess.run(command, env=ENVIRONMENT, capture_output=True, text=True, timeout=DEADLINE_S, check=True)
    return set(done.stdout.split())


@pytest.mark.slow
def test_the_path_to_run_imports_nothing_heavy(tmp_path: Path) -> None:
    """The guardian keeps what is imported when it forks.

    The sidecar has imported the rest when it reads its configuration.
    """
    words = ["run", "--config", str(tmp_path / "missing.toml")]
    guardian = imported_by(f"os.fork = report; sys.argv[1:] = {words}; from carp_sidecar.__main__ import main; main()")
    assert "carp_sidecar.guardian.supervisor" in guardian
    assert not guardian & {
        "argparse",
        "asyncio",
        "dataclasses",
        "json",
        "logging",
        "pyroute2",
        "ssl",
        "subprocess",
        "carp_protocol",
    }

    sidecar = imported_by(f"from carp_sidecar.cli import main; assert main({words}) == 2; report()")
    assert "carp_sidecar.daemon.process" in sidecar
    other_commands = {f"carp_sidecar.{name}" for name in ("bsd", "console.client", "demo", "importer", "keepalived")}
    assert not sidecar & {"aiohttp", "click", "cryptography", "kubernetes", "rich", "yaml", *other_commands}
    assert "pyroute2.iproute" in sidecar
    assert not sidecar & {"pyroute2.ndb", "sqlite3"}


def test_the_socket_documentation_lists_every_command_and_field() -> None:
    text = (ROOT / "docs/reference/control-socket.md").read_text()
    for command in ("status", "watch", "reload", "handover", "demote", "undemote", "resign"):
        assert f"| `{command}` |" in text
    for field in (*FakeDaemon().document, *group_status()):
        assert f'"{field}"' in text


def test_an_empty_journal_is_not_blamed_on_the_log_format(tmp_path, monkeypatch, capsys):
    (tmp_path / "journalctl").symlink_to(shutil.which("true"))
    monkeypatch.setenv("PATH", str(tmp_path))
    assert main(["timeline", "web"]) == 1
    assert "the journal has no lines of carp-sidecar" in capsys.readouterr().err


@pytest.mark.parametrize(
    "argv, code, text", [([], 2, "examples:"), (["help"], 0, "examples:"), (["help", "check"], 0, "really run")]
)
def test_help_needs_no_dashes(capsys, argv, code, text):
    with pytest.raises(SystemExit) as ended:
        main(argv)
    assert ended.value.code == code
    assert text in "".join(capsys.readouterr())


def test_a_fault_changes_the_exit_code_of_status_only_with_check(served, run):
    assert run("status", "--check")[0] == 0
    served.daemon.document["groups"][0]["hook_failure"] = "the hook for MASTER failed: exit code 1"
    assert run("status")[0] == 0
    assert run("status", "--check", "-o", "json")[0] == 1
    code, out, _ = run("status", "--check")
    assert code == 1
    assert out.splitlines()[-1] == (
        "intranet: the hook for MASTER failed: exit code 1; "
        "repair it, or end it with `exit 0` if its exit code is harmless; "
        "then restart the sidecar or wait for the next change of state"
    )


def test_timeline_asks_for_a_group_but_not_for_a_log(capsys):
    with pytest.raises(SystemExit):
        main(["timeline"])
    assert capsys.readouterr().err.endswith("required: GROUP\n")


@pytest.mark.parametrize("changes, line", [([], "nothing has changed"), (["db: added"], "db: added")])
def test_reload_prints_the_changes(served, run, changes, line):
    served.daemon.document["config"]["changes"] = changes
    assert run("reload")[1].splitlines()[1:] == [line]


@pytest.mark.parametrize(
    "name, known, sent", [("lb-2", [], "10.0.9.2"), ("lb-2", ["10.0.0.2"], "10.0.0.2"), ("typo", [], "typo")]
)
def test_handover_takes_a_host_name(served, run, monkeypatch, name, known, sent):
    def resolve(host, _port):
        if host != "lb-2":
            raise OSError
        return [(0, 0, 0, "", (address, 0)) for address in ("fd00::2", "10.0.9.2", "10.0.0.2")]

    monkeypatch.setattr("socket.getaddrinfo", resolve)
    master(served).update(source="10.0.0.1", peers=[{"source": source} for source in known])
    assert run("handover", "intranet", "--no-wait", "--to", name)[0] == 0
    assert served.daemon.calls == [("handover", "intranet", sent)]
