"""Boots Debian's own kernel in QEMU on the files of this machine, for features that the local kernel may lack.

QEMU needs no KVM for this.

The machine has one processor whose time is the number of instructions that it has carried out. So nothing in it is late
when this host is busy. Its disk is the root folder of this host, which it can only read.
"""

import shutil
import subprocess
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path

from lab.machines.debian_packages import unpacked
from tools.programs import cache_folder, locked

PACKAGES = "linux-image-amd64", "busybox-static"
DRIVERS = "virtio_pci", "9pnet_virtio", "9p"
"""What the kernel needs to reach its disk. It loads everything else from there."""
QEMU_OPTIONS = "-accel", "tcg,thread=single", "-smp", "1", "-nodefaults", "-no-reboot"
START = "---- started ----"
_INIT = """#!/bin/busybox sh
/bin/busybox mount -t devtmpfs none /dev
/bin/busybox mount -t proc none /proc
for driver in $(/bin/busybox cat /drivers); do /bin/busybox insmod /$driver; done
/bin/busybox mount -t 9p -o trans=virtio,version=9p2000.L,ro,msize=512000,cache=loose host /host
/bin/busybox ln -s "/host$(/bin/busybox cat /modules)" /lib/modules
for place in proc:proc sysfs:sys devtmpfs:dev tmpfs:run; do
    /bin/busybox mount -t "${place%:*}" none "/host/${place#*:}"
done
echo "$START"
/bin/busybox chroot /host /bin/sh -c "$(/bin/busybox cat /command)"
/bin/busybox poweroff -f
"""


def _unpacked(release: int) -> Path:
    """The folder with the kernel of a Debian release and busybox, of which nothing is installed."""
    system = unpacked(release, *PACKAGES, with_needs="linux-image-")
    (modules,) = (system / "lib/modules").iterdir()
    with locked(cache_folder("kernel.lock")):
        if not (modules / "modules.dep").exists():
            subprocess.run([system / "bin/busybox", "depmod", "-b", system, modules.name], timeout=600, check=True)
    return system


def _with_needs(modules: Path, names: Iterable[str]) -> Iterator[Path]:
    """The files of these modules, each after those that it needs."""
    needs = {
        line.partition(":")[0]: line.partition(":")[2].split()
        for line in (modules / "modules.dep").read_text().splitlines()
    }
    for name in names:
        path = name if name in needs else next(one for one in needs if Path(one).name.split(".")[0] == name)
        yield from _with_needs(modules, needs[path])
        yield modules / path


def _first_disk(system: Path, folder: Path, command: str) -> Path:
    """The archive from which the kernel starts: busybox, the drivers of the real disk, and what to run there."""
    root = folder / "first"
    for name in ("bin", "sbin", "lib", "host", "proc", "dev"):
        (root / name).mkdir(parents=True)
    shutil.copy(system / "bin/busybox", root / "bin")
    # the kernel calls it when a program asks for a kind of interface
    (root / "sbin/modprobe").symlink_to("/bin/busybox")
    (modules,) = (system / "lib/modules").iterdir()
    drivers = list(dict.fromkeys(_with_needs(modules, DRIVERS)))
    for driver in drivers:
        shutil.copy(driver, root)
    texts = {"init": _INIT.replace("$START", START), "drivers": " ".join(one.name for one in drivers)}
    for name, text in (texts | {"modules": str(modules.parent), "command": command}).items():
        (root / name).write_text(text)
    (root / "init").chmod(0o755)
    archive = folder / "first.cpio"
    names = "\n".join(str(path.relative_to(root)) for path in sorted(root.rglob("*")))
    with archive.open("wb") as file:
        subprocess.run(
            [root / "bin/busybox", "cpio", "-o", "-H", "newc"],
            cwd=root,
            input=names.encode(),
            stdout=file,
            timeout=60,
            check=True,
        )
    return archive


def run_python(
    program: Path, folder: Path, python_path: str, limit_s: float, kernel_options: str = "", release: int = 12
) -> str:
    """Boot, run ``program`` with this Python as root, and return what it printed. ``folder`` is for files of the boot.

    Debian 12 has Linux 6.1, and Debian 11 has 5.10.
    """
    system = _unpacked(release)
    paths = f"PATH=/usr/sbin:/usr/bin:/sbin:/bin TMPDIR=/run PYTHONDONTWRITEBYTECODE=1 PYTHONPATH={python_path}"
    archive = _first_disk(system, folder, f"exec env {paths} {sys.executable} {program}")
    (kernel,) = (system / "boot").glob("vmlinuz-*")
    machine = ["-icount", "shift=1,sleep=on", "-m", "1024", *QEMU_OPTIONS]
    disk = ["-virtfs", "local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap"]
    boot = [
        "-kernel",
        str(kernel),
        "-initrd",
        str(archive),
        "-append",
        f"console=ttyS0 quiet panic=-1 mitigations=off {kernel_options}",
    ]
    return read_console(["qemu-system-x86_64", *machine, *disk, *boot], folder, limit_s)


def read_console(qemu: list[str], folder: Path, limit_s: float) -> str:
    """Run QEMU to its end, and return what the machine printed after ``START``. ``folder`` gets the whole output."""
    command = [*qemu, "-display", "none", "-serial", "stdio"]
    with (folder / "console").open("wb") as console:
        subprocess.run(
            command, stdin=subprocess.DEVNULL, stdout=console, stderr=subprocess.STDOUT, timeout=limit_s, check=False
        )
    return (folder / "console").read_text(errors="replace").partition(START)[2].replace("\r\n", "\n")
