"""Micro-benchmarks of the packet path and the election engine, with pytest-benchmark.

``make bench-micro`` runs them and writes build/bench.

No socket and no kernel: what the program itself costs. Run as a program it writes the results, as a test file it only
measures.
"""

import json
import platform
import statistics
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from pytest_benchmark.fixture import BenchmarkFixture

from bench import results
from bench.machine import machine
from bench.traffic import Stream, Watch, forged

BATCH = 1000
ROUNDS = 50
GROUPS = (1, 50, 255)
WANTED_PER_S = 100_000
"""Adverts decoded and verified on one core."""


def run(benchmark: BenchmarkFixture, work: Callable[[Any], object], make: Callable[[], Any], count: int) -> None:
    """``work`` on what ``make`` gives, which is not measured; ``count`` things are done in each round."""
    benchmark.extra_info["count"] = count
    pedantic: Callable[..., object] = benchmark.pedantic
    pedantic(work, setup=lambda: ((make(),), {}), rounds=ROUNDS, warmup_rounds=2)


@pytest.mark.benchmark(group="adverts")
def test_decode_and_verify(benchmark: BenchmarkFixture) -> None:
    stream = Stream()
    run(benchmark, stream.believe, lambda: stream.frames(BATCH), BATCH)
    assert stream.believe(stream.frames(3)) == 3


@pytest.mark.benchmark(group="adverts")
def test_refuse_a_forged_one(benchmark: BenchmarkFixture) -> None:
    stream = Stream()
    run(benchmark, stream.refuse, lambda: forged(stream.frames(BATCH)), BATCH)
    assert stream.refuse(forged(stream.frames(3))) == 3


@pytest.mark.benchmark(group="adverts")
def test_encode_and_sign(benchmark: BenchmarkFixture) -> None:
    stream = Stream()
    run(benchmark, stream.frames, lambda: BATCH, BATCH)
    assert stream.believe(stream.frames(3)) == 3


@pytest.mark.benchmark(group="engine: master")
@pytest.mark.parametrize("count", GROUPS)
def test_masters_advertise(benchmark: BenchmarkFixture, count: int) -> None:
    watch = Watch(count)
    run(benchmark, lambda _: watch.tick(), lambda: None, count)
    assert watch.steady()


@pytest.mark.benchmark(group="engine: backup")
@pytest.mark.parametrize("count", GROUPS)
def test_backups_hear(benchmark: BenchmarkFixture, count: int) -> None:
    watch = Watch(count)
    run(benchmark, watch.hear, watch.tick, count)
    assert watch.steady()


def _groups(count: int) -> str:
    return f"{count} group{'s' * (count > 1)}"


TITLES = {
    "test_decode_and_verify": "decode and verify an advert",
    "test_refuse_a_forged_one": "reject a forged advert",
    "test_encode_and_sign": "encode and sign an advert",
    **{f"test_masters_advertise[{count}]": f"master: send an advert, with {_groups(count)}" for count in GROUPS},
    **{f"test_backups_hear[{count}]": f"backup: process an advert, with {_groups(count)}" for count in GROUPS},
}


def table(document: dict[str, Any]) -> str:
    head = ["operation", "per second, median", "per second, slowest round", "µs per advert, median"]
    rows = [
        [one["what"], f"{one['per_s']:,}", f"{one['slowest_per_s']:,}", f"{one['each_us']:.2f}"]
        for one in document["results"]
    ]
    return results.markdown(head, rows)


def main() -> int:
    """0 when all were measured."""
    with tempfile.TemporaryDirectory(prefix="kubecarp-bench-") as folder:
        raw = Path(folder) / "raw.json"
        code = pytest.main(
            [__file__, "--quiet", "--benchmark-quiet", "--benchmark-timer=time.process_time", f"--benchmark-json={raw}"]
        )
        if code:
            return int(code)
        measured = json.loads(raw.read_text())["benchmarks"]
    facts = {name: value for name, value in machine("make bench-micro").items() if name not in ("keepalived", "ucarp")}
    document: dict[str, Any] = {"machine": facts | {"implementation": platform.python_implementation()}, "results": []}
    for one in measured:
        count, seconds = one["extra_info"]["count"], one["stats"]["data"]
        middle = statistics.median(seconds)
        document["results"].append({
            "what": TITLES[one["name"]],
            "per_s": round(count / middle),
            "slowest_per_s": round(count / max(seconds)),
            "each_us": middle / count * 1e6,
        })  # fmt: skip
    results.save("micro", document, table)
    print(table(document))
    print(f"Our goal is to decode and verify {WANTED_PER_S:,} adverts per second.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
