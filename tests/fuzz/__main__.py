"""Searches with atheris for inputs that break a parser.

Each target may raise one kind of exception. Any other exception is a bug, and so is a broken promise (see --list).
An input that shows a bug goes to tests/fuzz/regressions, where make test runs it. All other inputs stay in build/fuzz,
and the next search continues from them.
"""

import argparse
import hashlib
import importlib.util
import logging
import re
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from fuzz.shrink import needed
from fuzz.targets import TARGETS, seeds

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
CORPUS, REGRESSIONS = HERE / "corpus", HERE / "regressions"
FOUND = ROOT / "build" / "fuzz"
MAX_LENGTH = 4096
"""The most bytes of an input. Every parser has its own size limit, and shorter inputs reach the code behind it."""
SLOWEST_S = 25
"""An input that takes longer is a finding."""
HYPOTHESIS = ["tests/fuzz", "tests/simulation/test_machine.py", "--hypothesis-profile=fuzz", "--timeout=14400"]
_STATS = re.compile(r"#(\d+)\s+\S+\s+cov: (\d+) ft: (\d+)(?: corp: (\d+)/)?")


def main() -> int:
    """Run the search, and return 0 if nothing was found."""
    parser = argparse.ArgumentParser(prog="make fuzz", description=__doc__)
    parser.add_argument(
        "--target",
        action="append",
        choices=list(TARGETS),
        metavar="NAME",
        help="one of those of --list; may be repeated",
    )
    parser.add_argument("--minutes", type=float, default=5.0, metavar="M", help="for each target (default: 5)")
    parser.add_argument(
        "--hypothesis", action="store_true", help="afterwards, also run the tests with hypothesis, which takes hours"
    )
    parser.add_argument(
        "--keep",
        action="store_true",
        help="do not search, but fill tests/fuzz/corpus with the inputs that reach lines of their own",
    )
    parser.add_argument("--list", action="store_true", help="name the targets and what each promises")
    parser.add_argument(
        "--replay", type=Path, metavar="FILE", help="run one input, of the target that --target or its folder names"
    )
    options = parser.parse_args()
    if options.list:
        print("\n".join(f"{name:12}{one.promise}" for name, one in TARGETS.items()))
        return 0
    if options.keep:
        update_corpus(options.target or list(TARGETS))
        return 0
    if options.replay:
        return replay(options.replay, (options.target or [options.replay.resolve().parent.name])[0])
    if importlib.util.find_spec("atheris") is None:
        sys.exit("atheris needs amd64 and Python 3.13 or earlier. Run: .ci/with-python 3.13 fuzz")
    found = [fuzz(name, options.minutes * 60) for name in options.target or TARGETS]
    if options.hypothesis:
        found.append(subprocess.run([sys.executable, "-m", "pytest", *HYPOTHESIS], cwd=ROOT, check=False).returncode)
    return 1 if any(found) else 0


def replay(path: Path, name: str) -> int:
    """Run one input without catching anything, so that a bug shows its traceback."""
    if name not in TARGETS:
        sys.exit(f"{name} is no target; name one with --target: {', '.join(TARGETS)}")
    TARGETS[name].run(path.read_bytes())
    print(f"{path}: nothing broke")
    return 0


def fuzz(name: str, seconds: float) -> int:
    """Fuzz one target, and return the number of findings."""
    with tempfile.TemporaryDirectory(prefix="kubecarp-fuzz-") as folder:
        work, crashes = FOUND / name, Path(folder)
        work.mkdir(parents=True, exist_ok=True)
        for number, seed in enumerate(seeds(name)):
            (work / f"seed-{number}").write_bytes(seed)
        command = [
            sys.executable,
            str(HERE / "driver.py"),
            name,
            str(work),
            *([str(CORPUS / name)] if (CORPUS / name).is_dir() else []),
            f"-max_total_time={max(seconds, 1):.0f}",
            f"-max_len={MAX_LENGTH}",
            f"-timeout={SLOWEST_S}",
            f"-artifact_prefix={crashes}/",
            "-rss_limit_mb=4096",
        ]
        began, last = time.monotonic(), (0, 0, 0, 0)
        with subprocess.Popen(
            command, cwd=ROOT, stderr=subprocess.PIPE, stdout=subprocess.DEVNULL, text=True, errors="replace"
        ) as running:
            assert running.stderr is not None
            said: list[str] = []
            for line in running.stderr:
                said = [*said[-60:], line]
                if match := _STATS.match(line):
                    pairs = zip(match.groups(), last, strict=True)
                    last = tuple(int(new or old) for new, old in pairs)  # type: ignore[assignment]
                    show(name, time.monotonic() - began, last, 0)
        kept = [keep(name, path) for path in sorted(crashes.iterdir())]
        show(name, time.monotonic() - began, last, len(kept), end="\n")
        if kept or running.returncode:
            print("".join(said[-25:]))
        for path in kept:
            print(f'found: {path.relative_to(ROOT)}; replay it: make fuzz ARGS="--replay {path.relative_to(ROOT)}"')
        return len(kept) or (1 if running.returncode else 0)


def show(name: str, seconds: float, stats: tuple[int, ...], findings: int, end: str = "") -> None:
    """Print one row of the table, which is redrawn as its numbers grow."""
    runs, coverage, features, corpus = stats
    row = f"{name:12}{seconds:6.0f} s {runs:>11,} runs"
    row += f"  coverage {coverage:>5}  features {features:>6}  corpus {corpus:>5}  findings {findings}"
    if sys.stdout.isatty():
        print(f"\r{row}", end=end, flush=True)
    elif end:
        print(row, flush=True)


def keep(name: str, crash: Path) -> Path:
    """Store a finding as a regression, which a test runs from now on."""
    folder = REGRESSIONS / name
    folder.mkdir(parents=True, exist_ok=True)
    return Path(shutil.copy(crash, folder / crash.name[:24]))


def update_corpus(names):
    """Keep those old and new inputs that reach a line which no seed, regression or other input reaches."""
    logging.disable(logging.CRITICAL)

    def files(folder):
        return {path: (name, path.read_bytes()) for name in names for path in (folder / name).glob("*")}

    given = [(name, seed) for name in names for seed in seeds(name)] + list(files(REGRESSIONS).values())
    old = files(CORPUS)
    kept = needed(given, [*old.values(), *files(FOUND).values()])
    for path in old:
        path.unlink()
    for name, data in kept:
        (CORPUS / name).mkdir(parents=True, exist_ok=True)
        (CORPUS / name / hashlib.sha1(data, usedforsecurity=False).hexdigest()[:16]).write_bytes(data)
    print(f"the corpus has {len(kept)} inputs instead of {len(old)}")


if __name__ == "__main__":
    sys.exit(main())
