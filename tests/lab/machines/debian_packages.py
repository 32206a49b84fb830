"""Unpacks packages of any Debian release into the cache, without installing them.

apt uses the Debian mirror of this machine.
"""

import re
import shutil
import subprocess
from pathlib import Path

from lab.hosts.namespace import LabError
from tools.programs import cache_folder, locked, say

RELEASES = {11: "bullseye", 12: "bookworm", 13: "trixie"}
DOWNLOAD_LIMIT_S = 600
_KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"


def _run(*command: str | Path, folder: Path | None = None) -> str:
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=DOWNLOAD_LIMIT_S, check=False)
    if done.returncode:
        raise LabError(f"{' '.join(map(str, command))} failed: {done.stderr}")
    return done.stdout


def _apt_options(release: int, folder: Path, architecture: str = "") -> list[str]:
    """Fetches the list of packages of a release into `folder`.

    Returns the options with which apt knows only that list.
    """
    mirrors = _run("apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian").split()
    if not mirrors:
        raise LabError("apt knows no Debian mirror; run apt-get update on a Debian machine")
    (folder / "lists/partial").mkdir(parents=True)
    (folder / "status").touch()
    (folder / "sources.list").write_text(f"deb [signed-by={_KEYRING}] {mirrors[0]} {RELEASES[release]} main\n")
    settings: dict[str, str | Path] = {
        "Dir::Etc::SourceList": folder / "sources.list",
        "Dir::Etc::SourceParts": folder / "none",
        "Dir::State::Lists": folder / "lists",
        "Dir::State::Status": folder / "status",
        "Dir::Cache": folder,
    }
    if architecture:
        settings |= {"APT::Architecture": architecture, "APT::Architectures": architecture}
    options = [f"--option={name}={value}" for name, value in settings.items()]
    _run("apt-get", *options, "update")
    return options


def unpacked(release: int, *packages: str, with_needs: str, architecture: str = "") -> Path:
    """Returns a folder with the packages, and with those of their dependencies whose names match the pattern
    `with_needs`. The default architecture is that of this machine.
    """
    kept = cache_folder(f"debian-{release}-{packages[0]}" + (f"-{architecture}" if architecture else ""))
    kept.parent.mkdir(parents=True, exist_ok=True)
    with locked(cache_folder("debian.lock")):
        if not kept.exists():
            say(f"unpacking {packages[0]} of Debian {release} (only once)")
            unfinished = kept.with_suffix(".new")
            shutil.rmtree(unfinished, ignore_errors=True)
            apt = unfinished / "apt"
            options = _apt_options(release, apt, architecture)
            plan = _run("apt-get", *options, "install", "--simulate", "--no-install-recommends", *packages)
            needs = [name for name in re.findall(r"^Inst (\S+)", plan, re.MULTILINE) if re.match(with_needs, name)]
            _run("apt-get", *options, "download", *packages, *needs, folder=apt)
            for archive in apt.glob("*.deb"):
                _run("dpkg", "--extract", archive, unfinished)
            shutil.rmtree(apt)
            unfinished.replace(kept)
    return kept


def nft_command(release: int) -> list[str]:
    """Returns the command that runs the nft of a release with the libraries of that release."""
    root = unpacked(release, "nftables", with_needs="lib")
    folders = sorted(root.glob("**/lib/*-linux-gnu"))
    loader = next(path for folder in folders for path in folder.glob("ld-linux*"))
    return [str(loader), "--library-path", ":".join(map(str, folders)), str(root / "usr/sbin/nft")]
