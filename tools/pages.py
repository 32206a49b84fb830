"""Writes the pages of docs/ that are generated from code.

`make pages` runs this module. A unit test fails when one of the pages is out of date.
"""

import json
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from carp_operator.api.crds import CRDS
from carp_operator.api.group_schema import group_crd
from tools.commands_page import command_tables
from tools.example_config import example_config
from tools.publishing import (
    CHART_FILES,
    ROOT,
    UNVERSIONED,
    VERSIONED,
    chart_file,
    page,
    with_passages,
)
from tools.reasons_page import reason_tables
from tools.settings_page import with_settings

Schema = dict[str, Any]


def markdown_pages() -> list[str]:
    """The path of every page, from the root of the repository."""
    patterns = ("*.md", "docs/**/*.md", "examples/**/*.md", "charts/**/*.md", "sidecar/**/*.md")
    return sorted(
        str(page.relative_to(ROOT)) for pattern in patterns for page in ROOT.glob(pattern)
    )


def reference() -> str:
    """The fields of the kinds that users write."""
    lines = [
        "# Kubernetes API",
        "",
        (
            "Group `kubecarp.io`, version `v1alpha1`. `kubectl explain carp.spec` also shows the "
            "[old names](../how-to/upgrade.md#old-names)."
        ),
        (
            "Selectors have the usual fields of Kubernetes. `kubectl explain carp.status` and "
            "`kubectl explain carppool.status` describe the status, and [Reasons](reasons.md) "
            "explains its conditions. CarpNode is internal."
        ),
    ]
    for crd in CRDS:
        names = crd["spec"]["names"]
        version = crd["spec"]["versions"][0]
        if names["kind"] == "CarpNode":
            continue
        schema = version["schema"]["openAPIV3Schema"]
        short_name = names.get("shortNames", [names["singular"]])[0]
        lines += [
            "",
            f"## {names['kind']}",
            "",
            f"`kubectl get {short_name}`. {schema['description']}",
        ]
        lines += ["", f"### {names['kind']}.spec", ""]
        lines += ["| field | type | meaning |", "|---|---|---|"]
        lines += [
            f"| `{path}` | {kind} | {text} |"
            for path, kind, text in _fields(schema["properties"]["spec"], "")
        ]
        rules = schema.get("x-kubernetes-validations", [])
        if rules:
            lines += [
                "",
                f"The API server also refuses a {names['kind']} with these messages:",
                "",
                *(f"- {rule['message']}" for rule in rules),
            ]
    return "\n".join(lines) + "\n"


def _fields(schema: Schema, path: str) -> Iterator[tuple[str, str, str]]:
    for name, field in schema.get("properties", {}).items():
        if field["description"].startswith("Old spelling"):
            continue
        here = f"{path}.{name}" if path else name
        text = _text(field, required=name in schema.get("required", ()))
        if here == "group":
            shared = ", ".join(f"`{child}`" for child in field["properties"])
            text += f" As in [CarpGroup.spec](#carpgroupspec): {shared}."
            text += "".join(
                f" The default of `{child}` is `{json.dumps(default)}`."
                for child, default in _other_defaults(field)
            )
        yield here, _kind(field), text
        if here != "group" and not name.endswith(("Selector", "preferredNodes")):
            yield from _fields(field, here)
            yield from _fields(field.get("items", {}), f"{here}[]")


def _other_defaults(template: Schema) -> list[tuple[str, Any]]:
    """The defaults in which a pool's ``group`` differs from a CarpGroup. All else is the same."""
    spec = group_crd()["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]
    return [
        (name, field["default"])
        for name, field in template["properties"].items()
        if field.get("default") != spec["properties"][name].get("default")
    ]


def _kind(field: Schema) -> str:
    if field.get("x-kubernetes-int-or-string"):
        return "integer or string"
    if "maxItems" in field:
        return f"up to {field['maxItems']} {field['items']['type']}s"
    if field["type"] == "array":
        return f"list of {field['items']['type']}"
    return str(field["type"])


def _text(field: Schema, *, required: bool) -> str:
    parts = [field["description"].replace("|", "\\|")]
    if any(value not in field["description"] for value in field.get("enum", ())):
        parts.append("One of " + ", ".join(f"`{value}`" for value in field["enum"]) + ".")
    if field.get("minimum") is not None and field["maximum"] < 2**31:
        parts.append(f"{field['minimum']} to {field['maximum']}.")
    if "default" in field and field["default"] != {}:
        parts.append(f"Default `{json.dumps(field['default'])}`.")
    if required:
        parts.append("**Required.**")
    return " ".join(parts)


PAGES: dict[str, Callable[[], str]] = {
    **{
        path: partial(page, path)
        for path in (*markdown_pages(), *VERSIONED, *UNVERSIONED)
        if path != "CHANGELOG.md"
    },
    "docs/reference/api.md": reference,
    "examples/sidecar.toml": example_config,
    "docs/reference/commands.md": lambda: with_passages(
        page("docs/reference/commands.md"), command_tables()
    ),
    "docs/reference/reasons.md": lambda: with_passages(
        page("docs/reference/reasons.md"), reason_tables()
    ),
    "docs/reference/configuration.md": lambda: with_settings(
        page("docs/reference/configuration.md")
    ),
    **{path: partial(chart_file, path) for path in CHART_FILES},
}

if __name__ == "__main__":
    for path, text in PAGES.items():
        if (ROOT / path).read_text() != text():
            (ROOT / path).write_text(text())
            print(path)
