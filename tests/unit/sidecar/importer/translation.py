"""Translates a configuration of keepalived, and reads the result."""

import tomllib
from typing import Any

from carp_sidecar.importer.keepalived.command import convert
from lab.fakes.keepalived_configurations import read_toml

INSTANCE = "vrrp_instance web {\ninterface eth0\nvirtual_router_id 51\nvirtual_ipaddress { 10.77.0.100/24 }\n"


def translate(text: str) -> tuple[list[dict[str, Any]], list[tuple[int, str]]]:
    """Return the groups, and the line and keyword of each warning in the report."""
    toml, report = convert("keepalived.conf", text, host="main", read_files=lambda _: [])
    read_toml(toml)
    return tomllib.loads(toml)["group"], [(line.number, keyword) for line, keyword, _ in sorted(report.left)]
