"""systemd as process 1 of a lab's host. Nothing outside its namespaces changes."""

import subprocess
import sys
from pathlib import Path
from types import TracebackType
from typing import Self

from lab.hosts.namespace import COMMAND_TIMEOUT_S, LabError, wait_until
from lab.hosts.network import Host
from lab.hosts.sidecar import PROGRAM_TIMEOUT_S, SOURCES

UNIT = Path(__file__).resolve().parents[3] / "examples" / "systemd" / "carp-sidecar.service"
NAME = "carp-sidecar"
BOOT_S = 20
_CGROUP = "/sys/fs/cgroup/kubecarp-systemd"
_MOUNT_CGROUPS = "mount -t cgroup2 none /sys/fs/cgroup"
_HOLD = f'{_MOUNT_CGROUPS}; mkdir -p {_CGROUP}/$$; echo $$ >{_CGROUP}/$$/cgroup.procs; exec "$@"'
_SWEEP = f"""
{_MOUNT_CGROUPS}
find {_CGROUP}/$1 -depth -type d -exec rmdir {{}} \\;
[ ! -d {_CGROUP}/$1 ] && {{ rmdir {_CGROUP} || true; }}  # another system may still run
"""
_START = (
    "container=lab exec /usr/lib/systemd/systemd --system --unit=basic.target --log-target=console --show-status=no"
)
_THIS_SYSTEM = f"""
mount -t proc none /proc
for folder in fs kernel vm; do
    mount --bind /proc/sys/$folder /proc/sys/$folder
    mount -o remount,bind,ro /proc/sys/$folder
done
umount -R /sys/fs/cgroup
mount -t cgroup2 none /sys/fs/cgroup
units=/usr/lib/systemd/system
for folder in /run /etc/systemd $units /usr/lib/systemd/system-generators /usr/local/sbin /var/lib /var/log; do
    mount -t tmpfs none $folder
done
for target in basic multi-user network shutdown sysinit umount; do
    printf '[Unit]\\nDefaultDependencies=no\\n' >$units/$target.target
done
mkdir -p /etc/kubecarp
mount --bind "$1" /etc/kubecarp
cp "$2" $units/
mkdir $units/carp-sidecar.service.d  # the sources and Python may be in these folders
printf '[Service]\\nPrivateTmp=no\\nProtectHome=no\\n' >$units/carp-sidecar.service.d/sources.conf
printf '#!/bin/sh\\nPYTHONPATH=%s exec %s -m carp_sidecar "$@"\\n' "$3" "$4" >/usr/local/sbin/carp-sidecar
chmod 755 /usr/local/sbin/carp-sidecar
{_START}
"""
_CLEAN_SYSTEM = f"""
mkdir -p "$2/written" "$2/work" "$2/root"
mount -t overlay -o "lowerdir=$1,upperdir=$2/written,workdir=$2/work" none "$2/root"
cd "$2/root"
mount -t proc none proc
for folder in fs kernel vm; do
    mount --bind proc/sys/$folder proc/sys/$folder
    mount -o remount,bind,ro proc/sys/$folder
done
mount -t sysfs -o ro none sys
mount -t cgroup2 none sys/fs/cgroup
mount -t tmpfs -o mode=755 none dev  # Its own /dev, because journald creates /dev/log there.
for node in null zero full random urandom tty; do touch dev/$node; mount --bind /dev/$node dev/$node; done
mkdir dev/pts
mount -t devpts -o newinstance,ptmxmode=666 none dev/pts
ln -s pts/ptmx dev/ptmx
mount -t tmpfs none run
pivot_root . mnt
umount -l mnt
{_START}
"""


class Systemd:
    """Needs real root."""

    def __init__(self, host: Host, log: Path, boot: str, *arguments: str) -> None:
        """``boot`` is a shell script that mounts what it needs and becomes systemd."""
        new = ["unshare", "--pid", "--mount", "--cgroup", "--fork", "--kill-child"]
        self._log = log
        self._holder = host.namespace.start(
            ["unshare", "--mount", "sh", "-ec", _HOLD, "sh", *new, "sh", "-ec", boot, "sh", *arguments], self._log
        )
        self._init = ""

    @classmethod
    def with_sources(cls, host: Host, folder: Path) -> Self:
        """The programs of this machine and the sidecar of this checkout. ``folder`` becomes /etc/kubecarp."""
        return cls(host, folder / "systemd.log", _THIS_SYSTEM, str(folder), str(UNIT), str(SOURCES), sys.executable)

    @classmethod
    def clean(cls, host: Host, root: Path, folder: Path) -> Self:
        """The system in ``root``, which stays as it is. What is written goes to ``folder / "written"``."""
        return cls(host, folder / "systemd.log", _CLEAN_SYSTEM, str(root), str(folder))

    def __enter__(self) -> Self:
        wait_until(self._booted, BOOT_S, "systemd answers", 0.1)
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._holder.kill()
        self._holder.wait(COMMAND_TIMEOUT_S)
        sweep = ["unshare", "--mount", "sh", "-c", _SWEEP, "sh", str(self._holder.pid)]
        wait_until(
            lambda: subprocess.run(sweep, capture_output=True, timeout=COMMAND_TIMEOUT_S, check=False).returncode == 0,
            10,
            "no cgroup is left",
        )

    def _booted(self) -> bool:
        if self._holder.poll() is not None:
            raise LabError(f"systemd ended:\n{self._log.read_text()}")
        self._init = Path(f"/proc/{self._holder.pid}/task/{self._holder.pid}/children").read_text().strip()
        return bool(self._init) and self._enter("systemctl", "list-units").returncode == 0

    def _enter(self, *argv: str, timeout_s: float = PROGRAM_TIMEOUT_S) -> "subprocess.CompletedProcess[str]":
        inside = ["nsenter", f"--target={self._init}", "--pid", "--mount", "--cgroup", "--net", "--", *argv]
        return subprocess.run(inside, capture_output=True, text=True, timeout=timeout_s, check=False)

    def run(self, *argv: str, timeout_s: float = PROGRAM_TIMEOUT_S) -> str:
        """Run a program to its end and return what it printed; LabError when it fails."""
        done = self._enter(*argv, timeout_s=timeout_s)
        if done.returncode:
            raise LabError(f"{' '.join(argv)}: {done.stdout}{done.stderr}\n{self._log.read_text()}")
        return done.stdout.strip()

    def show(self, name: str) -> str:
        """A property of the unit."""
        return self.run("systemctl", "show", "--value", f"--property={name}", NAME)
