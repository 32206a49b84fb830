"""Prints the result of a sweep, and writes it to a file together with the intended differences."""

from collections import Counter

from chaos.sweep.cells import LAYERS
from chaos.sweep.comparison import needless_prices
from chaos.sweep.intended import INTENDED

_FAILURES = ("worse", "undecided")


def write(path, ours, comparisons, length_s):
    """Report the ``comparisons`` with each release, and return whether all cells have passed."""
    lines = [f"# Sweep of {ours.name}", "", f"The costs and the logs of each play are in `{ours.store.folder}`."]
    has_passed = True
    for release, compared in comparisons.items():
        summary = ["", f"## Against {release.name} ({release.store.folder.name})", "", *_counts(compared)]
        for result in _FAILURES:
            summary += _section(result, [one.describe() for one in compared if one.result == result])
        needless = needless_prices(compared, release.release)
        summary += _section("allowances that no cell needs: remove them from intended.py", needless)
        has_passed &= not (needless or any(one.result in _FAILURES for one in compared))
        print(*summary, sep="\n")
        lines += summary
        lines += _section("intended differences", [one.reason for one in INTENDED if release.release in one.releases])
        lines += _section("cells that they explain", [one.describe() for one in compared if one.result == "intended"])
    path.write_text("\n".join(lines) + "\n")
    print(f"\n{length_s / 60:.1f} minutes; {path}")
    return has_passed


def _counts(compared):
    for layer in LAYERS:
        if counts := Counter(one.result for one in compared if one.cell.layer == layer):
            results = ", ".join(f"{count} {result}" for result, count in counts.most_common())
            yield f"- {counts.total()} {layer} cells: {results}"


def _section(title, items):
    return ["", f"### {title.capitalize()}", "", *(f"- {item}" for item in items)] if items else []
