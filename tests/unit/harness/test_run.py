"""The test runner counts every unusual end as a failure, adds up several runs, and hides folders."""

import subprocess
import sys
import threading

import pytest

import run
from lab.isolation import folders_to_hide, isolated
from lab.run_report import Row, save_rows

EVERY_OUTCOME = """
import pytest
def test_passes(): pass
def test_fails(): assert False
def test_skips(): pytest.skip("no such program")
@pytest.mark.xfail
def test_is_known_to_fail(): assert False
"""


@pytest.fixture
def run_source(tmp_path, monkeypatch):
    """Runs a real pytest on a layer that has one file."""

    def run_layer(source, part="all", only=""):
        (tmp_path / "tests/small").mkdir(parents=True)
        (tmp_path / "tests/small/test_it.py").write_text(source)
        return run.run_layer("small", part, only)

    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setattr(run, "ROOT", tmp_path)
    monkeypatch.setitem(run.LAYERS, "small", run.Layer())
    return run_layer


@pytest.mark.slow
def test_each_outcome_is_counted_as_what_it_is(run_source):
    row = run_source(EVERY_OUTCOME)
    assert (row.passed, row.expected_failures, row.skips) == (1, 1, ["no such program"])
    assert [failure.rpartition("::")[2] for failure in row.failures] == ["test_fails"]


@pytest.mark.slow
def test_an_expression_selects_tests_by_name(run_source):
    row = run_source(EVERY_OUTCOME, only="passes or skips")
    assert (row.passed, len(row.skips), row.failures) == (1, 1, [])


@pytest.mark.slow
@pytest.mark.parametrize(
    "source, fails",
    [
        pytest.param("import os\ndef test_it(): os._exit(1)", True, id="ends in the middle"),
        pytest.param(
            "import atexit, os\natexit.register(os._exit, 1)\ndef test_it(): pass", True, id="fails afterwards"
        ),
        pytest.param("import nothing_like_that", True, id="does not load"),
        pytest.param("", True, id="has no test"),
        pytest.param(
            "import pytest\n@pytest.mark.slow\ndef test_it(): assert False", False, id="has tests only in another part"
        ),
    ],
)
def test_an_unusual_end_of_a_layer(run_source, source, fails):
    assert bool(run_source(source, "quick").failures) == fails


def test_layers_with_namespaces_run_beside_the_others_and_keep_their_output_together(capsys):
    both_run = threading.Barrier(2, timeout=60)

    def run_layer(name, output=None):
        print(name, "begins", file=output)
        both_run.wait()
        print(name, "ends", file=output)
        return Row(name)

    assert [row.name for row in run.run_side_by_side(["unit"], ["netns"], run_layer)] == ["unit", "netns"]
    assert capsys.readouterr().out.splitlines() == ["unit begins", "unit ends", "netns begins", "netns ends"]


@pytest.mark.parametrize("broken, last_line", [("", "5 passed, 1 failed"), ("make test-slow", "5 passed, 2 failed")])
def test_the_summary_adds_up_all_runs(tmp_path, monkeypatch, capsys, broken, last_line):
    save_rows([Row("unit", passed=2, failures=["test_a"], durations={"test_a": 1.0})], tmp_path / "results")
    save_rows([Row("api", passed=3, expected_failures=1, durations={"test_b": 7.0})], tmp_path / "results")
    monkeypatch.setenv(run.RESULTS, str(tmp_path / "results"))
    monkeypatch.setattr(sys, "argv", ["run.py", "--summary", "--failed", broken])
    assert run.main() == 1
    lines = [line.strip() for line in capsys.readouterr().out.splitlines()]
    assert "unit: test_a" in lines
    assert lines[-4:] == ["7.0 s  test_b", "1.0 s  test_a", "", last_line]


def test_there_is_no_summary_if_no_layer_has_run(tmp_path, monkeypatch, capsys):
    (tmp_path / "results").touch()
    monkeypatch.setenv(run.RESULTS, str(tmp_path / "results"))
    monkeypatch.setattr(sys, "argv", ["run.py", "--summary", "--failed", ""])
    assert (run.main(), capsys.readouterr().out) == (0, "")


def test_only_folders_that_exist_and_that_the_tests_do_not_need_are_hidden(tmp_path, monkeypatch):
    (tmp_path / "srv").mkdir()
    (tmp_path / "mnt").mkdir()
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "mnt/cache"))
    assert folders_to_hide([tmp_path / "srv", tmp_path / "mnt", tmp_path / "missing", run.ROOT, sys.prefix]) == [
        tmp_path / "srv"
    ]


@pytest.mark.needs("netns")
def test_a_hidden_folder_is_empty_inside_and_unchanged_outside(tmp_path):
    (tmp_path / "leftover").touch()
    command = [*isolated([tmp_path], makes_networks=False), "sh", "-c", 'touch "$0/new" && ls "$0"', tmp_path]
    assert subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stdout == "new\n"
    assert [path.name for path in tmp_path.iterdir()] == ["leftover"]
