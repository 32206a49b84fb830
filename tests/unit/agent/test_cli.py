"""The command line of the agent."""

import gc
import os
import signal
import subprocess
import sys
from pathlib import Path
from unittest.mock import patch

import pytest

from carp_agent import __version__, cli
from carp_agent.agent import Agent
from carp_agent.cli import build_parser, main
from carp_agent.document import render_untrusted
from carp_protocol.settings import config
from carp_protocol.settings.reader import read_document

SOURCES = Path(__file__).resolve().parents[3] / "sidecar"
FILES = ["--token-file", "t", "--ca-file", "c"]


@pytest.fixture(autouse=True)
def no_pod(monkeypatch: pytest.MonkeyPatch) -> None:
    """An environment without the agent's variables."""
    for name in ("NODE_NAME", "KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT"):
        monkeypatch.delenv(name, raising=False)


def options(*argv):
    """The options with which ``carp-agent run`` creates its agent."""
    with patch.object(cli, "Agent", side_effect=SystemExit) as agent, pytest.raises(SystemExit):
        main(["run", *argv])
    return agent.call_args.args[0]


def test_defaults_are_those_of_the_sidecar() -> None:
    arguments = build_parser().parse_args(["run"])
    assert arguments.control_socket == config.DEFAULT_CONTROL_SOCKET
    assert arguments.config.startswith(config.DEFAULT_STATE_DIR + "/")
    assert arguments.sidecar_metrics_address == config.SidecarConfig.metrics_address
    assert arguments.sidecar_probe_port == config.SidecarConfig.probe_port


def test_help_names_every_option(capsys: pytest.CaptureFixture[str]) -> None:
    for argv in (["--help"], ["run", "--help"]):
        with pytest.raises(SystemExit) as done:
            main(argv)
        assert done.value.code == 0
    text = capsys.readouterr().out
    for word in ("--node", "--server", "--gone-after", "/healthz", "exit codes", "NODE_NAME", "examples"):
        assert word in text
    assert max(map(len, text.splitlines())) <= 110


def test_version_prints_the_program_and_its_version(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        main(["--version"])
    assert capsys.readouterr().out == f"carp-agent {__version__}\n"


def test_in_a_pod_the_environment_supplies_all_settings(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("NODE_NAME", "router-002")
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "fd00:10:96::1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", "6443")
    found = options()
    assert (found.server.host, found.server.port, found.server.host_header) == (
        "fd00:10:96::1",
        6443,
        "[fd00:10:96::1]:6443",
    )
    assert (found.settings.node, found.settings.control_socket) == ("router-002", "")
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "10.96.0.1")
    assert options().server.host == "10.96.0.1"


@pytest.mark.parametrize("level, of_sidecar", [("debug", "debug"), ("info", "info"), ("error", "info")])
def test_the_log_level_debug_reaches_the_sidecar_and_no_level_hides_its_timeline(level, of_sidecar):
    found = options("--node", "a", "--server", "https://x", "--log-level", level)
    document, _ = render_untrusted(None, {}, found.settings)
    assert read_document(document, load_key=lambda _path: b"").log_level == of_sidecar


def test_a_custom_socket_is_passed_to_the_sidecar() -> None:
    found = options("--node", "a", "--server", "https://x", "--control-socket", "x/control.sock")
    assert found.settings.control_socket == str(Path.cwd() / "x/control.sock")


@pytest.mark.parametrize(
    "argv, words",
    [
        ([], "is not the name of a node"),
        (["--node", "../x"], "is not the name of a node"),
        (["--node", "a"], "not running in a pod"),
        (["--node", "a", "--server", "http://x"], "is not an address of an API server"),
    ],
)
def test_a_missing_setting_is_reported(argv: list[str], words: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["run", *argv]) == 2
    assert words in capsys.readouterr().err


def test_an_invalid_address_is_reported(capsys: pytest.CaptureFixture[str]) -> None:
    argv = ["run", "--node", "a", "--server", "https://x", *FILES, "--metrics-address", "10113"]
    assert main(argv) == 2
    assert "is not HOST:PORT" in capsys.readouterr().err


@pytest.mark.parametrize(
    "argv",
    [["--gone-after", "-1"], ["--gone-after", "soon"], ["--sidecar-probe-port", "70000"], ["--log-level", "loud"]],
)
def test_invalid_values_are_rejected(argv: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as done:
        main(["run", *argv])
    assert done.value.code == 2
    assert argv[0] in capsys.readouterr().err


def test_sigterm_ends_the_agent_with_exit_code_0(tmp_path: Path) -> None:
    (tmp_path / "token").write_text("t")
    argv = ["run", "--node", "a", "--server", "https://127.0.0.1:1", "--token-file", str(tmp_path / "token")]
    argv += [
        "--ca-file",
        str(tmp_path / "ca"),
        "--config",
        str(tmp_path / "c.json"),
        "--control-socket",
        str(tmp_path / "none"),
    ]
    with subprocess.Popen(
        [sys.executable, "-m", "carp_agent", *argv, "--metrics-address", ""],
        env={"PYTHONPATH": str(SOURCES), "PATH": os.environ["PATH"]},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    ) as process:
        assert process.stdout is not None
        for line in process.stdout:  # its threads have their say too
            if "follows CarpNode a" in line:
                break
        process.send_signal(signal.SIGTERM)
        out, err = process.communicate(timeout=60)
    assert (process.returncode, err) == (0, "")
    assert "stopped; the sidecar is not affected" in out


def test_an_internal_error_in_the_loop_is_logged(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    def broken(_agent: Agent) -> int:
        raise RuntimeError("boom")

    monkeypatch.setattr(Agent, "run", broken)
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    monkeypatch.setattr(gc, "freeze", lambda: None)
    assert main(["run", "--node", "a", "--server", "https://x", *FILES, "--metrics-address", ""]) == 1
    out = capfd.readouterr().out
    assert "the loop failed because of an internal error; please report it" in out
    assert "RuntimeError: boom" in out


def test_the_old_option_namespace_is_accepted_and_reported(monkeypatch, capfd):
    monkeypatch.setattr(Agent, "run", lambda _agent: 0)
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    monkeypatch.setattr(gc, "freeze", lambda: None)
    assert (
        main(
            [
                "run",
                "--node",
                "a",
                "--server",
                "https://x",
                *FILES,
                "--metrics-address",
                "",
                "--namespace",
                "kubecarp-system",
            ]
        )
        == 0
    )
    assert "--namespace is old and has no effect" in capfd.readouterr().out
