"""Key files on a read-only mount, with the modes and owners that Docker, Compose and Kubernetes give them."""

import os
import sys
from pathlib import Path

import pytest

from lab.hosts.network import Lab
from lab.hosts.sidecar import ENVIRONMENT, KEY, PROGRAM_TIMEOUT_S

pytestmark = [pytest.mark.needs("netns"), pytest.mark.usefixtures("real_root"), pytest.mark.slow]

CONFIG = """
[[group]]
name = "web"
vhid = 1
interface = "lo"
addresses = ["10.77.0.100"]
authentication = { mode = "Strict", %s }
"""
CHECK = 'mount --bind "$1" "$1" && mount -o "remount,bind,$2" "$1"; shift 2; exec "$@"'


def check(lab: Lab, key: str, mode: int, mount: str = "ro", owner: int = 0) -> str:
    """What ``carp-sidecar check`` prints with two capabilities, with the secrets mounted like that."""
    secrets = lab.directory / "secrets"
    secrets.mkdir(exist_ok=True)
    for name, text in (("carp", KEY), ("sidecar.toml", CONFIG % key)):
        file = secrets / name
        file.write_text(text)
        file.chmod(mode)
        os.chown(file, owner if name == "carp" else 0, 0)
    argv = [
        "setpriv",
        "--bounding-set",
        "-all,+net_admin,+net_raw",
        "--inh-caps",
        "-all",
        sys.executable,
        "-m",
        "carp_sidecar",
        "check",
    ]
    environment = ["env", *(f"{name}={value}" for name, value in ENVIRONMENT.items())]
    command = [
        "unshare",
        "--mount",
        "sh",
        "-ec",
        CHECK,
        "sh",
        str(secrets),
        mount,
        *environment,
        *argv,
        str(secrets / "sidecar.toml"),
    ]
    return lab["a"].namespace.run(*command, check=False, timeout_s=PROGRAM_TIMEOUT_S)


@pytest.mark.parametrize(
    "key, mode",
    [('key_file = "carp"', 0o444), ('key_file = "carp"', 0o440), (f'key = "{KEY}"', 0o444)],
    ids=["file", "group", "text"],
)
def test_a_key_file_on_a_read_only_mount_is_accepted_despite_its_mode(lab: Lab, mode: int, key: str) -> None:
    said = check(lab, key, mode)
    assert "web" in said
    assert "problem" not in said


def test_a_key_file_on_a_writable_mount_needs_a_private_mode(lab: Lab) -> None:
    said = check(lab, 'key_file = "carp"', 0o444, "rw")
    assert f"can be read by others (mode 0444); run: chmod 600 {Path(lab.directory, 'secrets/carp')}" in said


def test_a_key_of_another_user_is_refused_with_advice_that_helps(lab: Lab) -> None:
    said = check(lab, 'key_file = "carp"', 0o400, owner=1000)
    assert "it belongs to user 1000, and this process runs as user 0: let it belong to user 0" in said
