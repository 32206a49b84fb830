"""Describes the machine on which a measurement was made."""

import os
import platform
import subprocess
import sys
from pathlib import Path

from lab.hosts.peers import version_of


def machine(command: str) -> dict[str, str]:
    """The facts that a reader needs to repeat the measurement."""
    cpus = [
        line.partition(":")[2].strip()
        for line in Path("/proc/cpuinfo").read_text().splitlines()
        if line.startswith("model name")
    ]
    memory_kb = int(Path("/proc/meminfo").read_text().split()[1])
    return {
        "command": command,
        "processor": f"{os.cpu_count()} x {cpus[0] if cpus else platform.machine()}",
        "memory": f"{memory_kb / 2**20:.0f} GiB",
        "kernel": platform.release(),
        "system": platform.freedesktop_os_release()["PRETTY_NAME"],
        "python": sys.version.split()[0],
        "kubecarp": _our_version(),
        "keepalived": version_of("keepalived") or "not installed",
        "ucarp": version_of("ucarp") or "not installed",
        "load at start": f"{os.getloadavg()[0]:.2f}",
    }


def _our_version() -> str:
    code = "import carp_sidecar; print(carp_sidecar.__version__)"
    sources = Path(__file__).resolve().parents[2] / "sidecar"
    done = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, cwd=sources, timeout=20, check=True
    )
    return done.stdout.strip()
