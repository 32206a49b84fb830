"""Boots Debian for arm64 in QEMU, with the kernel that has pages of 16 KB, as on a Raspberry Pi 5.

As in ``debian_kernel``, the time of the machine is the number of instructions that it has carried out. It cannot
run the programs of this host, so its disk is an archive of Debian's packages, which the kernel unpacks into memory.
"""

import compileall
import lzma
import shutil
import subprocess
from pathlib import Path
from py_compile import PycInvalidationMode

from lab.machines.debian_kernel import QEMU_OPTIONS, START, read_console
from lab.machines.debian_packages import unpacked

PROGRAMS = (
    "python3",
    "python3-cryptography",
    "coreutils",
    "dash",
    "diffutils",
    "dpkg",
    "findutils",
    "hostname",
    "init-system-helpers",
    "iproute2",
    "kmod",
    "libc-bin",
    "mount",
    "nftables",
    "perl-base",
    "systemd",
    "util-linux",
)
MODULES = "crypto/**/", "lib/**/", "net/**/", "fs/overlayfs/", "drivers/net/"
"""The folders with the modules that the machine gets. The drivers for hardware would only fill its memory."""
_INIT = """#!/bin/sh
# The kernel refuses pivot_root in its first file system, so we continue in a bind mount of it.
if [ $# = 0 ]; then
    mount --no-mtab --bind / /mnt && cd /mnt && mount --no-mtab --move . / && exec /usr/sbin/chroot . /init again
fi
export PATH=/usr/sbin:/usr/bin
for place in proc:proc sysfs:sys devtmpfs:dev tmpfs:run tmpfs:tmp; do
    mount -t "${place%:*}" none "/${place#*:}"
done
depmod
echo "$START"
sh -e /command
echo o >/proc/sysrq-trigger
sleep 60
"""


def _copy_programs(root: Path) -> None:
    """Copies Debian 12, and moves /bin, /sbin and /lib to /usr as its installer does."""
    system = unpacked(12, *PROGRAMS, with_needs="", architecture="arm64")
    unused = shutil.ignore_patterns("doc", "man", "locale", "gconv")
    for name in ("etc", "usr", "var"):
        shutil.copytree(system / name, root / name, symlinks=True, ignore=unused)
    for name in ("bin", "sbin", "lib"):
        subprocess.run(["cp", "--archive", "--remove-destination", system / name, root / "usr"], timeout=60, check=True)
        (root / name).symlink_to(f"usr/{name}")
    for name in ("dev", "mnt", "proc", "root", "run", "sys", "tmp", "var/log"):
        (root / name).mkdir(exist_ok=True)
    (root / "etc/passwd").write_text("root:x:0:0::/root:/bin/sh\n")
    (root / "etc/group").write_text("root:x:0:\n")
    (root / "etc/machine-id").touch()
    # This only saves time. The machine ignores the result if its Python is another version than ours.
    for library in root.glob("usr/lib/python3*"):
        compileall.compile_dir(library, quiet=2, invalidation_mode=PycInvalidationMode.UNCHECKED_HASH)


def _copy_modules(system: Path, root: Path) -> None:
    (modules,) = (system / "usr/lib/modules").iterdir()
    for folder in MODULES:
        for module in modules.glob(f"kernel/{folder}*.ko.xz"):
            target = root / module.relative_to(system).with_suffix("")
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_bytes(lzma.decompress(module.read_bytes()))
    for index in modules.glob("modules.*"):
        shutil.copy(index, root / index.relative_to(system))


def run_shell(script: str, files: Path, folder: Path, limit_s: float) -> str:
    """Boots, runs ``script`` as root, and returns what it printed.

    The machine has the content of ``files`` in /opt. ``folder`` is for files of the boot.
    """
    system = unpacked(13, "linux-image-arm64-16k", with_needs="linux-(image|binary|modules)-", architecture="arm64")
    root = folder / "root"
    _copy_programs(root)
    _copy_modules(system, root)
    shutil.copytree(files, root / "opt")
    (root / "command").write_text(script)
    (root / "init").write_text(_INIT.replace("$START", START))
    (root / "init").chmod(0o755)
    archive = folder / "disk.cpio"
    pack = 'find . | cpio --quiet --create --format=newc --owner=0:0 >"$0"'
    subprocess.run(["sh", "-c", pack, archive], cwd=root, timeout=600, check=True)
    shutil.rmtree(root)

    (kernel,) = (system / "boot").glob("vmlinuz-*")
    machine = ["-machine", "virt", "-cpu", "cortex-a76", "-icount", "shift=0,sleep=on", "-m", "2048", *QEMU_OPTIONS]
    options = "console=ttyAMA0 quiet panic=-1 mitigations=off"
    boot = ["-kernel", str(kernel), "-initrd", str(archive), "-append", options]
    return read_console(["qemu-system-aarch64", *machine, *boot], folder, limit_s)
