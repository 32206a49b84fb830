"""Sample configurations of keepalived, and what ``carp-sidecar import`` makes of them."""

import tomllib
from pathlib import Path

from carp_protocol.settings.config import SidecarConfig
from carp_protocol.settings.reader import read_document
from carp_sidecar.importer.keepalived.command import convert
from carp_sidecar.importer.keepalived.report import Report

CONFIGURATIONS = sorted((Path(__file__).parents[2] / "unit/sidecar/importer/keepalived").glob("*.conf"))
_MOVE = Path(__file__).parent / "keepalived_move"
KEEPALIVED_CONF = (_MOVE / "keepalived.conf").read_text()
"""The file of the first of two hosts that move from keepalived to kubecarp."""
SIDECAR_TOML = (_MOVE / "sidecar.toml").read_text()
"""What the import makes of that file."""


def convert_file(path: Path) -> tuple[str, Report]:
    """The new configuration as TOML, and what it leaves out."""
    return convert(path.name, path.read_text(), host="a", read_files=lambda _: [])


def read_toml(toml: str) -> SidecarConfig:
    """What the sidecar reads. Raises ConfigError.

    A group without addresses gets one, because some people leave them to a cloud provider, and the report says so.
    """
    document = tomllib.loads(toml)
    for number, group in enumerate(document["group"]):
        group["addresses"] = group["addresses"] or [f"192.0.2.{number}"]
    return read_document(document, load_key=lambda _: b"00" * 32)
