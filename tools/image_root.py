"""Unpacks a container image as a runtime would, and runs programs in it with a read-only root.

The tests of the image and the bill of materials use this, so they need no container runtime.
"""

import json
import shutil
import subprocess
import tarfile
from pathlib import Path
from typing import Any

USER = 65532
"""The user as which the chart runs the operator and the agent."""
LIMIT_S = 60.0

_WHITEOUT = ".wh."
_ENTER = """
mount --make-rprivate /
mount --bind "$1" "$1"
mount -o remount,bind,ro "$1"
mount --rbind /proc "$1/proc"
mount --rbind /dev "$1/dev"
[ -z "$2" ] || mount --bind "$2" "$1/mnt"
shift 2
exec env -i "$@"
"""


class ImageRoot:
    """The file system of an image archive, unpacked below ``folder``. This needs root."""

    def __init__(self, archive: Path, folder: Path) -> None:
        self.folder = folder / "root"
        self.folder.mkdir()
        # Debian's Python 3.11.2 lacks the extraction filters that later versions of tarfile demand.
        command = ["tar", "--extract", "-C", str(folder), "-f", str(archive)]
        subprocess.run(command, timeout=LIMIT_S, check=True)
        manifest = json.loads((folder / "manifest.json").read_text())[0]
        document = json.loads((folder / manifest["Config"]).read_text())
        self.names: list[str] = manifest["RepoTags"]
        self.config: dict[str, Any] = document["config"]
        self.layers = [folder / layer for layer in manifest["Layers"]]
        for layer in self.layers:
            self._unpack(layer)

    def _unpack(self, layer: Path) -> None:
        """Unpack a layer over the earlier ones.

        A whiteout file, named .wh.NAME, deletes the file NAME of an earlier layer.
        """
        with tarfile.open(layer) as tar:
            members = [Path(name) for name in tar.getnames()]
        for whiteout in (path for path in members if path.name.startswith(_WHITEOUT)):
            target = self.folder / whiteout.with_name(whiteout.name.removeprefix(_WHITEOUT))
            if target.is_dir() and not target.is_symlink():
                shutil.rmtree(target)
            else:
                target.unlink(missing_ok=True)
        command = [
            "tar",
            "--extract",
            "--numeric-owner",
            f"--exclude={_WHITEOUT}*",
            "-C",
            str(self.folder),
            "-f",
            str(layer),
        ]
        subprocess.run(command, timeout=LIMIT_S, check=True)

    def command(self, *argv: str, user: int = USER, shared: Path | None = None) -> list[str]:
        """Return the command line that runs ``argv`` in the image, with the image's environment.

        The program sees the folder ``shared`` as /mnt.
        """
        start = ["chroot", f"--userspec={user}:{user}", "--groups=", str(self.folder), *argv]
        arguments = [str(self.folder), str(shared or ""), *self.config["Env"], *start]
        return ["unshare", "--mount", "--", "sh", "-ec", _ENTER, "sh", *arguments]

    def run(
        self, *argv: str, user: int = USER, shared: Path | None = None
    ) -> subprocess.CompletedProcess[str]:
        """Run ``argv`` in the image, and return its output and exit code."""
        return subprocess.run(
            self.command(*argv, user=user, shared=shared),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=LIMIT_S,
            check=False,
        )
