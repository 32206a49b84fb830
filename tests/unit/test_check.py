"""``check`` says what would keep the service from starting, and which addresses were probably not meant."""

import json
import os
from ipaddress import ip_address
from pathlib import Path

import pytest

from carp_protocol.config import Exec, GroupConfig, HealthCheck, SidecarConfig
from carp_sidecar.check.addresses import doubtful_addresses
from carp_sidecar.check.service import program_obstacles, start_obstacles
from carp_sidecar.cli import main
from carp_sidecar.keepalived.command import convert
from carp_sidecar.kernel.links import Address, Link, Links
from carp_sidecar.runtime.sandbox import HOMES, SHIPPED, Sandbox, read_sandbox

CONFIG = '[[group]]\nname = "web"\nvhid = 200\naddresses = ["198.51.100.10"]\nauthentication = { key_file = "key" }\n'
UNIT = Path(__file__).resolve().parents[2] / "examples/systemd/carp-sidecar.service"


def group(address="10.77.0.100", **settings):
    return GroupConfig(name="web", vhid=200, addresses=(ip_address(address),), **settings)


@pytest.fixture
def config(tmp_path):
    (tmp_path / "key").touch(0o600)
    (tmp_path / "key").write_text("9f" * 32)
    (tmp_path / "sidecar.toml").write_text(CONFIG)
    return tmp_path / "sidecar.toml"


def test_the_shipped_sandbox_is_that_of_the_unit():
    settings = dict(line.split("=", 1) for line in UNIT.read_text().splitlines() if "=" in line and not line.startswith("#"))
    assert read_sandbox(settings | {"CapabilityBoundingSet": settings["CapabilityBoundingSet"].lower()}) == SHIPPED


def test_what_a_drop_in_allows_is_no_obstacle():
    shown = {"ProtectHome": "yes", "BindReadOnlyPaths": "/root/keys", "ProtectSystem": "no", "CapabilityBoundingSet": "cap_dac_override"}
    assert read_sandbox(shown) == Sandbox((), (), obeys_permissions=False)


@pytest.mark.parametrize(
    "settings, files, said",
    [
        ({}, ["/root/key"], "/root/key: the service cannot read it, because the systemd unit hides /root; move the file to /etc/kubecarp"),
        ({"state_dir": "/home/carp"}, [], "state_dir: the service cannot use /home/carp, because the systemd unit hides /home"),
        ({"state_dir": "/usr/share/no-carp"}, [], "because the systemd unit makes /usr read-only"),
        ({"control_socket": "/etc/carp.sock"}, [], "control_socket: the service cannot make /etc/carp.sock, because"),
        ({"control_socket": "/run/kubecarp/" + "x" * 100}, [], "control_socket: is longer than the 107 bytes"),
    ],
)
def test_what_the_unit_keeps_from_the_sidecar_is_an_obstacle(settings, files, said):
    (problem,) = start_obstacles(SidecarConfig(**settings), files, SHIPPED)
    assert said in str(problem)


ONLY_PERMISSIONS = Sandbox((), (), obeys_permissions=True)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file away")
@pytest.mark.parametrize("foreign", [".", "lock"])
def test_a_state_folder_in_which_the_service_cannot_open_its_lock_is_an_obstacle(tmp_path, foreign):
    config = SidecarConfig(state_dir=str(tmp_path))
    assert list(start_obstacles(config, [], ONLY_PERMISSIONS)) == []
    (tmp_path / foreign).touch()
    (tmp_path / foreign).chmod(0o755)
    os.chown(tmp_path / foreign, 1000, 1000)
    (problem,) = start_obstacles(config, [], ONLY_PERMISSIONS)
    assert f"{tmp_path / foreign} belongs to user 1000" in problem.message


@pytest.mark.parametrize(
    "settings, said",
    [
        ({"state_dir": "/etc/passwd"}, "/etc/passwd is not a folder"),
        ({"control_socket": "/etc/passwd/carp.sock"}, "/etc/passwd is not a folder"),
        ({"control_socket": "/run"}, "/run exists and is not a socket"),
        ({"control_socket": ""}, "/ exists and is not a socket"),
    ],
)
def test_a_file_of_the_wrong_kind_is_an_obstacle(settings, said):
    (problem,) = start_obstacles(SidecarConfig(**settings), [], Sandbox((), (), obeys_permissions=False))
    assert said in problem.message


def test_a_relative_path_begins_in_the_folder_of_the_service(monkeypatch):
    monkeypatch.chdir("/usr")
    config = SidecarConfig(state_dir="srv/no-carp", control_socket="srv/no-carp/control.sock")
    assert list(start_obstacles(config, [], read_sandbox({"ProtectSystem": "full", "User": "carp"}))) == []
    in_usr = read_sandbox({"ProtectSystem": "full", "WorkingDirectory": "/usr"})
    assert [problem.place for problem in start_obstacles(config, [], in_usr)] == ["state_dir", "control_socket"]


@pytest.mark.parametrize("setting", ["Group", "SupplementaryGroups"])
def test_a_group_from_a_drop_in_may_open_the_files_of_others(setting):
    assert not read_sandbox({setting: "admins"}).obeys_permissions


def test_a_link_into_a_hidden_folder_is_an_obstacle(tmp_path):
    (tmp_path / "key").symlink_to("/home/admin/key")
    (problem,) = start_obstacles(SidecarConfig(), [str(tmp_path / "key")], Sandbox(HOMES, (), obeys_permissions=False))
    assert "hides /home" in problem.message


def test_the_defaults_and_the_programs_of_the_system_are_no_obstacle():
    config = SidecarConfig(groups=(group(hook=("sh", "-c", "true")),))
    assert [*start_obstacles(config, ["/etc/passwd"], SHIPPED), *program_obstacles(config, SHIPPED)] == []


def test_programs_in_hidden_folders_are_named():
    alive = HealthCheck(name="alive", action=Exec(command=("/bin/sh", "/home/admin/alive.sh")))
    config = SidecarConfig(groups=(group(hook=("/root/hook.sh",), health_checks=(alive,)),))
    assert list(map(str, program_obstacles(config, SHIPPED))) == [
        "group[0].hook: the service cannot run /root/hook.sh, because the systemd unit hides /root; move the file to /usr/local/bin",
        "group[0].health_checks[0]: names a file in /home, which the systemd unit hides; move the file",
    ]


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file away")
def test_a_key_of_another_user_in_a_file_that_no_unit_reads_is_a_note(config, capsys):
    os.chown(config.with_name("key"), 1000, 1000)
    assert main(["check", str(config), "-o", "json"]) == 0
    assert f"run: chown root {config.with_name('key')}" in json.loads(capsys.readouterr().out)["notices"][0]["message"]


def test_the_advice_for_a_missing_key_is_to_copy_it(config, capsys):
    config.with_name("key").unlink()
    assert main(["check", str(config)]) == 2
    assert 'copy the key of the other members; only if none has one, make one with "(umask 077; ' in capsys.readouterr().out


def test_check_reads_the_addresses_of_this_host(config, capsys):
    assert main(["check", "--config", str(config)]) == 0
    assert "no interface of this host is in the subnet of 198.51.100.10; the group would wait" in capsys.readouterr().err


@pytest.mark.parametrize(
    "one, said",
    [
        (group("10.77.0.100"), None),
        (group("fe80::1"), None),
        (group("10.77.0.1"), "this host has 10.77.0.1 already, on eth0"),
        (group("192.0.2.10"), "the group would wait for one"),
        (group("192.0.2.10", interface="eth0"), "clients reach it only if a router leads there"),
    ],
)
def test_doubtful_addresses(one, said):
    links = Links()
    links.put_link(Link(index=2, name="eth0", mac="02:00:00:00:00:01", up=True, running=True, mtu=1500))
    links.put_address(Address(index=2, address="10.77.0.1", prefix=24, family=4))
    notes = [note.message for note in doubtful_addresses([one], links)]
    assert len(notes) == bool(said)
    assert all(said in note for note in notes)


def test_a_mistyped_command_gets_a_suggestion(capsys):
    with pytest.raises(SystemExit, match="2"):
        main(["stauts"])
    assert "did you mean status?" in capsys.readouterr().err


def test_version_is_a_command_too(capsys):
    assert main(["version"]) == 0
    assert capsys.readouterr().out.startswith("carp-sidecar 0.")


def test_import_lists_the_scripts_that_the_unit_hides(tmp_path, capsys):
    (tmp_path / "keepalived.conf").write_text("""
        vrrp_script alive {
          script "/root/alive.sh"
        }
        vrrp_script page {
          script "/usr/bin/curl -f http://localhost/home"
        }
        vrrp_instance web {
          interface eth0
          virtual_router_id 7
          virtual_ipaddress {
            10.77.0.100
          }
          track_script {
            alive
            page
          }
          notify_master "/bin/sh /home/admin/master.sh"
        }
    """)
    assert main(["import", str(tmp_path / "keepalived.conf")]) == 1
    said = capsys.readouterr().err
    assert "script: Under systemd, the sidecar does not see /root" in said
    assert "notify_master: Under systemd, the sidecar does not see /home" in said
    assert said.count("does not see") == 2


@pytest.mark.parametrize(
    "script, hidden", [("/tmp/up", "/tmp"), ("/var/tmp/up", "/var/tmp"), ("//root/up", "/root"), ("/etc/../root/up", "/root")]
)
def test_import_lists_a_hidden_script_wherever_the_configuration_is(script, hidden):
    text = f"vrrp_instance web {{\ninterface eth0\nvirtual_router_id 7\nvirtual_ipaddress {{\n10.77.0.100\n}}\nnotify {script}\n}}"
    _, report = convert("/tmp/keepalived.conf", text, host="a", read_files=lambda _: iter(()))
    ((_, _, said),) = report.left
    assert f"does not see {hidden}." in said


def test_the_timeline_of_a_mistyped_group_names_the_groups(tmp_path, capsys):
    (tmp_path / "a.log").write_text(json.dumps({"time": "2026-01-01T00:00:00Z", "event": "transition", "group": "web"}))
    assert main(["timeline", "wbe", str(tmp_path / "a.log")]) == 1
    assert capsys.readouterr().err.endswith("a.log; the groups there are web\n")
