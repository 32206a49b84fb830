"""Benchmarks and fuzzing work in a fresh clone, which has no folder build and no earlier results."""

import argparse

import pytest

from bench import outages, results, simulation
from fuzz.shrink import lines_reached, needed


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.setattr(results, "FOLDER", tmp_path / "build" / "bench")
    return results.FOLDER


def test_the_first_result_creates_its_folder(folder):
    results.save("costs", {"groups": 3}, lambda document: f"{document['groups']} groups")
    assert results.load("costs") == {"groups": 3}
    assert (folder / "costs.md").read_text() == "3 groups"


def test_nothing_needs_earlier_outages(folder):
    assert outages.started(argparse.Namespace(resume=True, output=folder))["cells"] == []
    assert simulation.against_the_bench() == []


def test_the_simulation_compares_itself_with_the_two_runs_of_a_quick_benchmark(folder, monkeypatch):
    runs = [{"4": {"longest_ms": 80}}, {"4": {"longest_ms": 120}}]
    results.save(
        "outages",
        {"cells": [{"contender": "kubecarp", "fault": "host dies", "groups": 1, "interval_s": 0.1, "runs": runs}]},
    )
    monkeypatch.setattr(simulation, "host_dies", lambda *_: [70, 90, 130])
    (row,) = simulation.against_the_bench()
    assert (row["measured_median"], row["model_median"]) == (100, 90)


def test_the_corpus_keeps_the_shortest_input_that_reaches_new_lines():
    seed, similar, long, short = (
        ("health", data) for data in (b"HTTP/1.1 200 OK\r\n", b"HTTP/1.1 404 No\r\n", b"nonsense", b"x")
    )
    assert needed([seed], [similar, long, short]) == [short]
    assert lines_reached([seed, short]) == lines_reached([seed, similar, long, short])
