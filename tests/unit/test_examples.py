"""The examples are ready to run: their configurations load, and their units, containers and defaults agree."""

import errno
import json
import re
import socket
from pathlib import Path
from typing import Any

import pytest
import yaml

from carp_protocol.settings.config import DEFAULT_CONTROL_SOCKET, DEFAULT_STATE_DIR, GroupConfig, SidecarConfig
from carp_sidecar import __version__
from carp_sidecar.cli import main
from carp_sidecar.daemon.config_file import DEFAULT_PATH, load
from lab.documentation import code_blocks
from lab.hosts.routers import tutorial_files
from lab.hosts.sidecar import MALLOC
from tools.publishing import REPOSITORY

ROOT = Path(__file__).resolve().parents[2]
EXAMPLES = ROOT / "examples"
CONFIGURATIONS = sorted(EXAMPLES.rglob("*.toml"))
CAPABILITIES = {"NET_ADMIN", "NET_RAW"}


def with_key(example: Path, folder: Path) -> Path:
    """The example, unchanged but for the place of its key, beside a key that only its owner can read."""
    key = folder / "key"
    key.touch(mode=0o600)
    key.write_text("42" * 32 + "\n")
    text = example.read_text()
    assert "/etc/kubecarp/key" in text
    copy = folder / example.name
    copy.write_text(text.replace("/etc/kubecarp/key", str(key)))
    return copy


def unit() -> dict[str, list[str]]:
    """The settings of the systemd unit: every value that each key has."""
    settings: dict[str, list[str]] = {}
    for line in (EXAMPLES / "systemd" / "carp-sidecar.service").read_text().splitlines():
        if line and not line.startswith(("#", "[")):
            key, separator, value = line.partition("=")
            assert separator, line
            settings.setdefault(key, []).append(value)
    return settings


def service() -> dict[str, Any]:
    """The one service of the compose file."""
    services = yaml.safe_load((EXAMPLES / "docker" / "compose.yaml").read_text())["services"]
    assert list(services) == ["kubecarp"]
    found: dict[str, Any] = services["kubecarp"]
    return found


def test_the_commands_that_each_docker_host_runs_create_no_key():
    first_host, each_host, *_ = code_blocks("examples/docker/README.md", "Run kubecarp with Docker or Podman")
    assert ("kubecarp key" in first_host, "kubecarp key" in each_host) == (True, False)


def routers(folder: Path) -> tuple[SidecarConfig, SidecarConfig]:
    """Both routers of the sample."""
    first, second = (load(str(with_key(EXAMPLES / "routers" / f"router-00{number}.toml", folder))) for number in (2, 3))
    return first, second


@pytest.mark.parametrize("example", CONFIGURATIONS, ids=lambda path: str(path.relative_to(EXAMPLES)))
def test_check_accepts_each_example(example: Path, tmp_path: Path) -> None:
    assert main(["check", str(with_key(example, tmp_path))]) == 0


@pytest.mark.parametrize("number", [1, 2])
def test_the_gateways_have_the_files_of_the_tutorial(number: int) -> None:
    files = tutorial_files(number)
    examples = {
        f"gateway-{number}.toml": "/etc/kubecarp/sidecar.toml",
        f"conntrackd-{number}.conf": "/etc/conntrackd/conntrackd.conf",
        "connections.sh": "/etc/kubecarp/connections.sh",
        "gateway.conf": "/etc/sysctl.d/90-gateway.conf",
    }
    for name, path in examples.items():
        assert (EXAMPLES / "gateway" / name).read_text().endswith(files[path]), name
    _comment, table = (EXAMPLES / "gateway/nat.nft").read_text().split("\n", 1)
    assert files["/etc/nftables.conf"].endswith(table)


def test_the_dns_servers_have_the_files_of_the_guide() -> None:
    shown = {
        "sidecar.toml": code_blocks("docs/how-to/dns.md", "4. Start kubecarp")[0],
        "unbound.conf": code_blocks("docs/how-to/dns.md", "Unbound")[0],
    }
    for name, block in shown.items():
        _comment, settings = (EXAMPLES / "dns" / name).read_text().split("\n", 1)
        assert settings == block, name


def test_the_unit_gives_the_heap_the_settings_of_the_image() -> None:
    """And of the lab, where every figure is measured."""
    (environment,) = (line for line in unit()["Environment"] if not line.startswith("KUBECARP_"))
    assert set(environment.split()) == {f"{name}={value}" for name, value in MALLOC.items()}


def test_each_router_is_best_for_one_network(tmp_path: Path) -> None:
    first, second = routers(tmp_path)
    assert [group.advskew for group in first.groups] == [0, 100]
    assert [group.advskew for group in second.groups] == [100, 0]


def test_the_example_routers_differ_only_in_their_priorities(tmp_path: Path) -> None:
    def shared(group: GroupConfig) -> tuple[object, ...]:
        return (
            group.name,
            group.vhid,
            group.interface,
            group.addresses,
            group.advertisement_interval_s,
            group.authentication,
        )

    first, second = routers(tmp_path)
    assert [shared(group) for group in first.groups] == [shared(group) for group in second.groups]
    assert [(group.vhid, group.interface, str(group.addresses[0])) for group in first.groups] == [
        (1, "vmx0", "172.27.27.13"),
        (2, "vmx1", "203.0.113.230"),
    ]


def test_routers_take_their_network_back(tmp_path: Path) -> None:
    assert all(group.preemption.enabled for config in routers(tmp_path) for group in config.groups)


def test_unit_makes_the_default_folders() -> None:
    settings = unit()
    assert f"/run/{settings['RuntimeDirectory'][0]}" == str(Path(DEFAULT_CONTROL_SOCKET).parent)
    assert f"/var/lib/{settings['StateDirectory'][0]}" == DEFAULT_STATE_DIR
    assert f"/etc/{settings['ConfigurationDirectory'][0]}" == str(Path(DEFAULT_PATH).parent)


def test_unit_keeps_two_capabilities_and_no_limit_of_the_processor() -> None:
    settings = unit()
    assert set(settings["CapabilityBoundingSet"][0].split()) == {f"CAP_{name}" for name in CAPABILITIES}
    assert not {key for key in settings if key.startswith(("CPUQuota", "CPUAffinity", "AllowedCPUs"))}


def test_unit_filters_the_system_calls_of_the_profile() -> None:
    profile = json.loads((ROOT / "charts/kubecarp/files/seccomp-sidecar.json").read_text())
    names = [name for rule in profile["syscalls"] for name in rule["names"]]
    *shared, for_scripts = unit()["SystemCallFilter"]
    assert {name for line in shared for name in line.split()} == set(names)
    assert for_scripts == (
        "creat mknod mknodat setgid setpriority setregid setresgid setresuid setreuid setuid signalfd4"
    )
    assert unit()["SystemCallErrorNumber"] == [errno.errorcode[profile["defaultErrnoRet"]]]
    families = {f"AF_{name}" for name in unit()["RestrictAddressFamilies"][0].replace("AF_", "").split()}
    assert {rule["comment"] for rule in profile["syscalls"] if rule["names"] == ["socket"]} == families
    for rule in profile["syscalls"]:
        if rule["names"] == ["socket"]:
            assert rule["args"][0]["value"] == getattr(socket, rule["comment"])


def test_unit_stops_with_time_for_a_handover() -> None:
    settings = unit()
    assert settings["KillMode"] == ["mixed"]
    assert settings["Restart"] == ["always"]
    assert settings["ExecStart"] == ["carp-sidecar run"]
    assert "TimeoutStopSec" in settings


def test_container_keeps_two_capabilities_and_no_limit_of_the_processor() -> None:
    settings = service()
    assert settings["cap_drop"] == ["ALL"]
    assert set(settings["cap_add"]) == CAPABILITIES
    assert settings["network_mode"] == "host"
    assert settings["read_only"] is True
    assert not {key for key in settings if key.startswith("cpu") or key == "deploy"}


def test_container_has_the_default_folders() -> None:
    settings = service()
    mounted = {volume.split(":")[1] for volume in settings["volumes"]} | set(settings["tmpfs"])
    assert {str(Path(DEFAULT_PATH).parent), DEFAULT_STATE_DIR, str(Path(DEFAULT_CONTROL_SOCKET).parent)} <= mounted


def test_image_has_the_version_of_the_program() -> None:
    assert service()["image"] == f"{REPOSITORY}:{__version__}"


def test_image_starts_the_sidecar_without_a_shell() -> None:
    dockerfile = (ROOT / "Dockerfile").read_text()
    assert re.findall(r"^(?:ENTRYPOINT|CMD) .*$", dockerfile, re.MULTILINE) == [
        'ENTRYPOINT ["carp-sidecar"]',
        'CMD ["run"]',
    ]
