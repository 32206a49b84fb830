"""Writes the software bill of materials (SBOM) of the container image, in CycloneDX 1.6.

The packages are read from the records of dpkg and pip in the unpacked image, so the document lists
what was really installed. The hashes come from requirements.lock. The document has no timestamp and
no serial number, so the same image always gives the same bytes.
"""

import email.parser
import email.policy
import re
import tempfile
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import quote

from carp_common.documents.json_types import Json
from carp_sidecar import __version__
from tools.image import ROOT
from tools.image_root import ImageRoot

INSTALLED = "install ok installed"
MAX_LICENSE_NAME = 60
"""A longer License field contains the text of the license instead of its name."""


def bill_of_materials(root: Path, lock: str) -> Json:
    """Return the SBOM of the image that is unpacked at ``root``."""
    return {
        "$schema": "http://cyclonedx.org/schema/bom-1.6.schema.json",
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {
            "component": {
                "type": "container",
                "bom-ref": "image",
                "name": "kubecarp",
                "version": __version__,
            }
        },
        "components": sorted(
            [*_debian(root), _interpreter(root), *_python(root, _hashes(lock))],
            key=lambda entry: str(entry["purl"]),
        ),
    }


def _debian(root: Path) -> Iterator[Json]:
    os_release = (root / "etc/os-release").read_text()
    release = dict(re.findall(r'^([A-Z_]+)="?([^"\n]*)"?$', os_release, re.MULTILINE))
    distribution = f"{release['ID']}-{release['VERSION_ID']}"
    yield _component(
        "operating-system",
        release["ID"],
        release["VERSION_ID"],
        f"pkg:generic/{release['ID']}@{release['VERSION_ID']}",
    )
    for entry in (root / "var/lib/dpkg/status").read_text().split("\n\n"):
        fields = email.parser.Parser(policy=email.policy.compat32).parsestr(entry, headersonly=True)
        if fields["Status"] == INSTALLED:
            name = fields["Package"]
            version = fields["Version"]
            package = f"{release['ID']}/{quote(name, safe='')}@{quote(version, safe='')}"
            yield _component(
                "library",
                name,
                version,
                f"pkg:deb/{package}?arch={fields['Architecture']}&distro={distribution}",
            )


def _interpreter(root: Path) -> Json:
    """Return the component for Python itself, which neither dpkg nor pip has installed."""
    settings = (root / "opt/kubecarp/pyvenv.cfg").read_text()
    (version,) = re.findall(r"^version = (\S+)$", settings, re.MULTILINE)
    return _component("platform", "python", version, f"pkg:generic/python@{version}")


def _python(root: Path, hashes: dict[str, list[str]]) -> Iterator[Json]:
    for metadata in (root / "opt/kubecarp/lib").glob("python3*/site-packages/*.dist-info/METADATA"):
        fields = email.parser.Parser(policy=email.policy.compat32).parsestr(
            metadata.read_text(), headersonly=True
        )
        name = re.sub(r"[-_.]+", "-", fields["Name"]).lower()
        version = fields["Version"]
        component = _component(
            "library", name, version, f"pkg:pypi/{name}@{quote(version, safe='')}"
        )
        if expression := fields["License-Expression"]:
            component["licenses"] = [{"expression": expression}]
        elif (text := fields["License"]) and len(text) <= MAX_LICENSE_NAME:
            component["licenses"] = [{"license": {"name": text}}]
        if locked := hashes.get(f"{name}=={version}"):
            files = [{"alg": "SHA-256", "content": digest} for digest in locked]
            comment = "one of these files was installed: one for each platform"
            component["externalReferences"] = [
                {
                    "type": "distribution",
                    "url": component["purl"],
                    "comment": comment,
                    "hashes": files,
                }
            ]
        yield component


def _component(kind: str, name: str, version: str, purl: str) -> Json:
    return {"type": kind, "bom-ref": purl, "name": name, "version": version, "purl": purl}


def _hashes(lock: str) -> dict[str, list[str]]:
    """Return the hashes that the lock allows for each ``name==version``."""
    entries = re.split(r"^(?=[a-z0-9])", lock, flags=re.MULTILINE)
    return {
        re.split(r"[ \\]", entry)[0]: re.findall(r"--hash=sha256:([0-9a-f]{64})", entry)
        for entry in entries
        if "==" in entry
    }


def materials_of(archive: Path) -> Json:
    """Return the SBOM of the image in an archive."""
    with tempfile.TemporaryDirectory(prefix="kubecarp-sbom-") as folder:
        return bill_of_materials(
            ImageRoot(archive, Path(folder)).folder, (ROOT / "requirements.lock").read_text()
        )
