"""Writes the generated files of the Helm chart. `make pages` runs this module.

The CRDs and the dashboard come from the code. The table in the chart's README and the file of
defaults come from values.yaml. There, a comment that begins with ``# --`` describes the value below
it, as in helm-docs, and may continue on further comment lines.
"""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

from carp_operator.api.crds import crds_yaml
from carp_operator.yaml_output import yaml_text
from tools.dashboard import dashboard

CHART = Path(__file__).resolve().parents[1] / "charts" / "kubecarp"
CRDS = CHART / "files" / "crds"
BEGIN = "<!-- made from values.yaml: make pages -->\n"
END = "<!-- end -->\n"
_KEY = re.compile(r"^( *)([A-Za-z]+):")


def crd_files() -> dict[Path, str]:
    """Return the content of each file in ``files/crds``."""
    return {CRDS / name: text for name, text in crds_yaml().items()}


def uncommented(text: str) -> str:
    """Return values.yaml with each commented-out default (``#name: value``) enabled."""
    return re.sub(r"^( *)#(?=[A-Za-z]+:)", r"\1", text, flags=re.MULTILINE)


def defaults_file(text: str) -> str:
    """Return the defaults that are commented out in values.yaml, which the templates apply."""
    defaults = _without(yaml.safe_load(uncommented(text)), yaml.safe_load(text))
    return "# Made from values.yaml: make pages\n" + yaml_text(defaults)


def _without(values: dict[str, Any], others: dict[str, Any]) -> dict[str, Any]:
    """Return the nested values that are missing from ``others``."""
    rest = {}
    for name, value in values.items():
        if name not in others:
            rest[name] = value
        elif value != others[name]:
            rest[name] = _without(value, others[name])
    return rest


def value_rows(text: str) -> Iterator[tuple[str, Any, str]]:
    """Yield the path, default and description of each value that has a description."""
    text = uncommented(text)
    values = yaml.safe_load(text)
    path: list[str] = []
    described: list[str] | None = None
    for line in text.splitlines():
        comment = re.match(r" *# (-- )?(.*)", line)
        key = _KEY.match(line)
        if comment and comment[1]:
            described = [comment[2]]
        elif comment and described is not None:
            described.append(comment[2])
        elif key:
            path = [*path[: len(key[1]) // 2], key[2]]
            if described is not None:
                yield ".".join(path), _look_up(values, path), " ".join(described)
            described = None
        else:
            described = None


def _look_up(values: Any, path: list[str]) -> Any:
    for name in path:
        values = values[name]
    return values


def readme(old: str, values: str) -> str:
    """Return the README ``old`` with a new table of values."""
    rows = [
        f"| `{path}` | `{json.dumps(default)}` | {description} |\n"
        for path, default, description in value_rows(values)
    ]
    head, _, rest = old.partition(BEGIN)
    _, _, tail = rest.partition(END)
    return "".join([head, BEGIN, "| value | default | |\n|---|---|---|\n", *rows, END, tail])


def main() -> None:
    """Write the files that are out of date."""
    contents = crd_files() | {CHART / "files" / "dashboard.json": dashboard()}
    contents[CHART / "files" / "defaults.yaml"] = defaults_file((CHART / "values.yaml").read_text())
    page = CHART / "README.md"
    contents[page] = readme(page.read_text(), (CHART / "values.yaml").read_text())
    for path, text in contents.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        if not path.exists() or path.read_text() != text:
            path.write_text(text)
            print(f"wrote {path.relative_to(CHART)}")


if __name__ == "__main__":
    main()
