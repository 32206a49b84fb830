"""How the table of old imports behaves. That it is complete is shown by test_released.py."""

import ast
import compileall
import importlib
import inspect
import logging
import shutil
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from carp_compat.old_imports import MOVED_MODULES, MOVED_NAMES

ROOT = Path(__file__).resolve().parents[2]


def run(script):
    """The output of a new program that takes warnings for errors."""
    done = subprocess.run(
        [sys.executable, "-W", "error", "-c", script], capture_output=True, text=True, timeout=60, check=False
    )
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout.strip()


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "statement",
    [
        "from carp_sidecar.state_file import StateDir as found",
        "from carp_sidecar import state_file; found = state_file.StateDir",
        "import carp_sidecar.state_file; found = carp_sidecar.state_file.StateDir",
        "from carp_sidecar.state_file import *; found = StateDir",
    ],
)
def test_each_form_of_an_import_finds_a_moved_module(statement):
    assert run(f"{statement}; print(found.__module__)") == "carp_sidecar.host.state_file"


@pytest.mark.slow
def test_a_module_that_has_become_a_folder_exports_what_it_did():
    assert run("from carp_sidecar.daemon import *; print(Daemon.__name__)") == "Daemon"


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "module, kept, moved",
    [
        ("carp_sidecar.clients.stream", "greeting", "Cipher"),
        ("carp_operator.plan.rollout", "stalled", "pool_rollout_condition"),
    ],
)
def test_a_star_import_includes_the_names_that_a_module_has_lost(module, kept, moved):
    assert run(f"from {module} import *; print({kept}.__name__, {moved}.__name__)") == f"{kept} {moved}"


def test_an_installation_without_sources_has_the_old_names_too(tmp_path):
    for package in ("carp_compat", "carp_protocol"):
        shutil.copytree(ROOT / "sidecar" / package, tmp_path / package, ignore=shutil.ignore_patterns("__pycache__"))
    compileall.compile_dir(tmp_path, legacy=True, quiet=1)
    for source in list(tmp_path.rglob("*.py")):
        source.unlink()
    script = (
        f"import sys; sys.path.insert(0, '{tmp_path}'); "
        "from carp_protocol import election as m; print(m.Standing, m.__file__)"
    )
    assert run(script) == f"<class 'carp_protocol.rank.Rank'> {tmp_path}/carp_protocol/election/__init__.pyc"


def test_the_old_and_the_new_path_give_the_same_module():
    for old in MOVED_MODULES.keys() - MOVED_NAMES.keys():
        assert importlib.import_module(old) is importlib.import_module(MOVED_MODULES[old])


def test_a_patch_of_an_old_module_of_the_library_takes_effect(monkeypatch):
    preemption = importlib.import_module("carp_protocol.preemption")
    monkeypatch.setattr(preemption, "PROVISIONAL_S", 7.0)
    timed_out = importlib.import_module("carp_protocol.api").Reason.MASTER_TIMED_OUT
    assert preemption.Restraint().doubtful_until(timed_out, 0.0) == 7.0


def test_a_module_in_a_moved_folder_is_loaded_once():
    script = (
        "from carp_compat.old_imports import MOVED_MODULES as rows; "
        "rows['carp_sidecar.old'] = 'carp_sidecar.runtime'; "
        "rows['carp_sidecar.old.timers'] = 'carp_sidecar.runtime.timers'; "
        "from carp_sidecar.old.timers import TimerOwner; print(TimerOwner.__module__)"
    )
    assert run(script) == "carp_sidecar.runtime.timers"


def test_a_module_imports_from_a_removed_folder():
    assert run("from carp_operator.plan import ranks; print(ranks.__name__)") == "carp_operator.groups.ranks"


def test_an_old_name_is_logged_with_its_place(caplog):
    with caplog.at_level(logging.INFO, "carp_compat"):
        assert importlib.import_module("carp_protocol.election").Standing.__name__ == "Rank"
    assert caplog.messages == ["carp_protocol.election:Standing is an old name: import carp_protocol.rank:Rank instead"]


@pytest.mark.parametrize("module", ["carp_protocol.election", "carp_protocol.heard", "carp_sidecar.daemon"])
def test_a_name_that_never_existed_is_an_ordinary_error(module):
    with pytest.raises(AttributeError, match=f"module '{module}' has no attribute 'Nothing'"):
        _ = importlib.import_module(module).Nothing


def test_the_old_demotion_of_a_weight():
    demotion = importlib.import_module("carp_sidecar.keepalived.values").demotion
    assert [demotion(words.split()) for words in ("weight -20", "weight 5 noreverse", "weight 0", "")] == [
        20,
        5,
        "Exclude",
        "Exclude",
    ]


def test_the_old_entry_of_the_completion(capsys):
    assert importlib.import_module("carp_operator.cli.completion").main(["hando"]) == 0
    assert capsys.readouterr().out.startswith("handover\t")


def test_the_old_log_writes_at_once_and_leaves_no_thread(tmp_path):
    others = set(threading.enumerate())
    with (tmp_path / "log").open("a") as file:
        log = importlib.import_module("carp_agent.logs").Log(fd=file.fileno())
        for count in (1, 2):
            log.info("written")
            log.debug("left out")
            assert len((tmp_path / "log").read_text().splitlines()) == count
    assert set(threading.enumerate()) <= others


@pytest.mark.slow
def test_the_programs_use_no_old_name():
    old = {*MOVED_MODULES, *(f"{module}.{name}" for module, names in MOVED_NAMES.items() for name in names)}
    used = set()
    for path in (*ROOT.glob("operator/**/*.py"), *ROOT.glob("sidecar/**/*.py")):
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.ImportFrom):
                used |= {node.module, *(f"{node.module}.{alias.name}" for alias in node.names)}
    assert not used & old


def test_the_adapters_import_from_their_old_modules():
    script = (
        "from carp_compat.adapters import complete_kubectl, demotion_of_weight; "
        "from carp_compat.agent_log import Log; "
        "print(demotion_of_weight(['weight', '-20']), complete_kubectl.__name__, Log.__name__)"
    )
    assert run(script) == "20 complete_kubectl Log"


def test_a_simulated_host_takes_its_input_by_the_old_keyword():
    host = importlib.import_module("carp_sidecar.demo.simulated.host").Host
    assert list(inspect.signature(host.feed).parameters) == ["self", "give", "now"]


@pytest.mark.parametrize(
    "module, name, old, new",
    [
        ("carp_sidecar.group", "GroupRunner", "wire", "sender"),
    ],
)
def test_a_renamed_attribute_can_be_set_by_its_old_name(module, name, old, new):
    instance = object.__new__(getattr(importlib.import_module(module), name))
    replacement = object()
    setattr(instance, old, replacement)
    assert getattr(instance, new) is getattr(instance, old) is replacement


@pytest.mark.parametrize("obstacle, decision", [(None, "PENDING"), ("", "VIRTUAL"), ("a router", "INTERFACE")])
def test_the_choice_of_the_mac_can_be_set_as_an_obstacle(obstacle, decision):
    choice = importlib.import_module("carp_sidecar.group.mac_choice").MacChoice(None, None)
    choice.obstacle = obstacle
    assert (choice.obstacle, choice.current.decision.name) == (obstacle, decision)


@pytest.mark.parametrize("module, name", [("carp_detour.plan.hosts", "Hosts"), ("carp_detour.prober", "Prober")])
def test_the_old_findings_can_be_set(module, name):
    hosts = importlib.import_module("carp_detour.plan.hosts")
    instance = object.__new__(getattr(importlib.import_module(module), name))
    findings = hosts.Findings({"node-b": hosts.HostState.DEAD}, isolated=True)
    instance.findings = findings
    assert instance.findings == findings
    assert instance.snapshot.status_of("node-b").is_unresponsive
