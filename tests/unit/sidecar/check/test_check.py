"""``carp-sidecar check`` reports what would keep the service from starting, and addresses that are probably
mistakes.
"""

import json
import os
import socket
import subprocess
from dataclasses import replace
from ipaddress import ip_address
from pathlib import Path

import pytest

from carp_protocol.settings.config import Exec, GroupConfig, HealthCheck, Peers, SidecarConfig
from carp_sidecar.check.addresses import address_notes, read_links
from carp_sidecar.check.programs import program_problems
from carp_sidecar.check.service import start_problems
from carp_sidecar.cli import main
from carp_sidecar.importer.keepalived.command import convert
from carp_sidecar.kernel.links import Address, Link, Links
from carp_sidecar.runtime.sandbox import HOMES, SHIPPED, TEMPORARY, Sandbox, paths_in, read_sandbox

pytestmark = pytest.mark.usefixtures("fake_root")

CONFIG = '[[group]]\nname = "web"\nvhid = 200\naddresses = ["198.51.100.10"]\nauthentication = { key_file = "key" }\n'
UNIT = Path(__file__).resolve().parents[4] / "examples/systemd/carp-sidecar.service"


def group(address="10.77.0.100", **settings):
    return GroupConfig(name="web", vhid=200, addresses=(ip_address(address),), **settings)


@pytest.fixture
def config(tmp_path):
    (tmp_path / "key").touch(0o600)
    (tmp_path / "key").write_text("9f" * 32)
    (tmp_path / "sidecar.toml").write_text(CONFIG)
    return tmp_path / "sidecar.toml"


@pytest.mark.parametrize(
    "settings, is_said",
    [
        ("", False),
        ('routes = ["192.0.2.48/29"]', False),
        ('routes = ["default via 192.0.2.1"]', True),
        ('sync_group = "both"', True),
        ('sync_group = "both"\nreset_after = "Never"', False),
    ],
)
def test_check_says_if_a_default_leaves_waiting_clients_alone(config, capsys, settings, is_said):
    config.write_text(CONFIG + settings)
    assert main(["check", str(config)]) == 0
    assert ("Waiting clients of web are not woken" in capsys.readouterr().out) == is_said


def test_the_shipped_sandbox_is_that_of_the_unit():
    settings = dict(
        line.split("=", 1) for line in UNIT.read_text().splitlines() if "=" in line and not line.startswith("#")
    )
    assert read_sandbox(settings | {"CapabilityBoundingSet": settings["CapabilityBoundingSet"].lower()}) == SHIPPED


def test_what_a_drop_in_allows_is_no_problem():
    shown = {
        "ProtectHome": "yes",
        "BindReadOnlyPaths": "/root/keys",
        "ProtectSystem": "no",
        "CapabilityBoundingSet": "cap_dac_override",
    }
    assert read_sandbox(shown) == Sandbox(("/home", "/run/user"), ("/root/keys",), obeys_permissions=False)


def state_problems(folder, sandbox):
    """Who owns the fake root does not count."""
    problems = start_problems(SidecarConfig(state_dir=folder), [], replace(sandbox, obeys_permissions=False))
    return [problem.message for problem in problems]


def test_an_exception_for_one_folder_leaves_the_others_as_they_are():
    shown = {"ProtectHome": "yes", "PrivateTmp": "yes", "ProtectSystem": "full"}
    sandbox = read_sandbox(
        shown | {"BindPaths": "/root/x:/srv/x:rbind /srv/y:/tmp/y:rbind", "ReadWritePaths": "-/usr/lib"}
    )
    assert sandbox.hidden == (*HOMES, "/var/tmp")
    assert [bool(state_problems(folder, sandbox)) for folder in ("/usr/lib/carp", "/etc/carp", "/usr/carp")] == [
        False,
        True,
        True,
    ]


@pytest.mark.parametrize(
    "drop_in, folder, read_only",
    [
        ({"ProtectSystem": "strict"}, "/srv/carp", "/"),
        ({"ProtectSystem": "yes"}, "/usr/carp", "/usr"),
        ({"ProtectHome": "read-only"}, "/home/carp", "/home"),
        ({"ReadOnlyPaths": "-/srv"}, "/srv/carp", "/srv"),
        ({"BindReadOnlyPaths": "/mnt:/srv:rbind"}, "/srv/carp", "/srv"),
        ({"ProtectSystem": "full", "ReadWritePaths": "/etc"}, "/etc/carp", "/etc"),
        ({"ProtectSystem": "full", "ReadWritePaths": "/"}, "/etc/carp", "/etc"),
    ],
)
def test_what_a_drop_in_makes_read_only_is_a_problem(drop_in, folder, read_only):
    (said,) = state_problems(folder, read_sandbox(drop_in))
    assert f"makes {read_only} read-only" in said
    assert list(start_problems(SidecarConfig(), [], read_sandbox(drop_in))) == [], "the default folders stay writable"


def test_a_read_only_folder_inside_a_writable_one_is_a_problem(fake_root):
    (fake_root / "srv/old").mkdir()
    sandbox = read_sandbox({"ProtectSystem": "strict", "ReadWritePaths": "/srv", "ReadOnlyPaths": "/srv/old"})
    (said,) = state_problems("/srv/old/carp", sandbox)
    assert "makes /srv/old read-only" in said
    assert list(start_problems(SidecarConfig(), [], sandbox)) == [], "the default folders stay writable"


@pytest.mark.parametrize(
    "drop_in, folder",
    [
        ({"StateDirectory": "kubecarp no-carp"}, "/var/lib/no-carp"),
        ({"RuntimeDirectory": "no-carp:link"}, "/run/no-carp/state"),
        ({"CacheDirectory": "no-carp", "ReadWritePaths": "/var/cache/no-carp"}, "/var/cache/no-carp"),
        ({"ProtectHome": "no"}, "/home/no-carp"),
    ],
)
def test_what_a_strict_unit_leaves_writable_is_no_problem(drop_in, folder):
    assert state_problems(folder, read_sandbox({"ProtectSystem": "strict"} | drop_in)) == []


def test_the_folders_of_a_drop_in_may_be_links(tmp_path):
    (tmp_path / "run").mkdir()
    (link := tmp_path / "link").symlink_to("run")
    assert state_problems(f"{link}/state", read_sandbox({"ProtectSystem": "strict", "ReadWritePaths": str(link)})) == []
    (said,) = state_problems(f"{link}/state", read_sandbox({"ReadOnlyPaths": str(link)}))
    assert "read-only" in said


def test_a_drop_in_that_names_a_missing_folder_is_a_problem():
    (said,) = state_problems(
        "/srv/no-carp", read_sandbox({"ProtectSystem": "strict", "ReadWritePaths": "-/srv/no-carp"})
    )
    assert "makes / read-only" in said
    (problem,) = start_problems(
        SidecarConfig(), [], read_sandbox({"ReadWritePaths": "/usr /srv/no-carp", "User": "carp"})
    )
    assert str(problem).startswith("/srv/no-carp: the systemd unit names it, but it does not exist")


@pytest.mark.parametrize(
    "words, paths",
    [
        (["awk", "$1 ~/eth0/"], []),
        (["sh", "-c", "awk '$1 ~/eth0/'"], []),
        (["sh", "-c", 'awk "$1 ~/eth0/" ~/list'], ["/root/list"]),
        (["sh", "-ec", '"$HOME/up"'], ["/root/up"]),
    ],
)
def test_only_a_shell_reads_a_tilde_as_the_home_folder(words, paths):
    assert [path for path in paths_in(words) if path.startswith("/root")] == paths


@pytest.mark.parametrize(
    "settings, files, said",
    [
        (
            {},
            ["/root/key"],
            (
                "/root/key: the service cannot read it, because the systemd unit hides /root; "
                "move the file to /etc/kubecarp"
            ),
        ),
        (
            {"state_dir": "/home/carp"},
            [],
            "state_dir: the service cannot use /home/carp, because the systemd unit hides /home",
        ),
        ({"state_dir": "/usr/share/no-carp"}, [], "because the systemd unit makes /usr read-only"),
        ({"control_socket": "/etc/carp.sock"}, [], "control_socket: the service cannot make /etc/carp.sock, because"),
        ({"control_socket": "/run/kubecarp/" + "x" * 100}, [], "control_socket: is longer than the 107 bytes"),
    ],
)
def test_what_the_unit_keeps_from_the_sidecar_is_a_problem(settings, files, said):
    (problem,) = start_problems(SidecarConfig(**settings), files, SHIPPED)
    assert said in str(problem)


NO_LIMITS = Sandbox((), (), obeys_permissions=False)
ONLY_PERMISSIONS = Sandbox((), (), obeys_permissions=True)


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file away")
@pytest.mark.parametrize("foreign", [".", "lock"])
def test_a_state_folder_in_which_the_service_cannot_open_its_lock_is_a_problem(tmp_path, foreign):
    config = SidecarConfig(state_dir=str(tmp_path))
    assert list(start_problems(config, [], ONLY_PERMISSIONS)) == []
    (tmp_path / foreign).touch()
    (tmp_path / foreign).chmod(0o755)
    os.chown(tmp_path / foreign, 1000, 1000)
    (problem,) = start_problems(config, [], ONLY_PERMISSIONS)
    assert f"{tmp_path / foreign} belongs to user 1000" in problem.message


@pytest.mark.parametrize(
    "settings, said",
    [
        ({"state_dir": "/etc/passwd"}, "/etc/passwd is not a folder"),
        ({"control_socket": "/etc/passwd/carp.sock"}, "/etc/passwd is not a folder"),
        ({"control_socket": "/run"}, "/run exists and is not a socket"),
        ({"control_socket": ""}, "/ exists and is not a socket"),
        ({"control_socket": "/run/kubecarp"}, "is not a socket"),
        ({"control_socket": "/srv/no-carp", "state_dir": "/srv/no-carp/state"}, "is not a socket"),
    ],
)
def test_a_file_of_the_wrong_kind_is_a_problem(settings, said):
    (problem,) = start_problems(SidecarConfig(**settings), [], NO_LIMITS)
    assert said in problem.message


def test_a_relative_path_begins_in_the_folder_of_the_service(monkeypatch):
    monkeypatch.chdir("/usr")
    config = SidecarConfig(state_dir="srv/no-carp", control_socket="srv/no-carp/control.sock")
    assert list(start_problems(config, [], read_sandbox({"ProtectSystem": "full", "User": "carp"}))) == []
    in_usr = read_sandbox({"ProtectSystem": "full", "WorkingDirectory": "/usr"})
    assert [problem.place for problem in start_problems(config, [], in_usr)] == ["state_dir", "control_socket"]


@pytest.mark.parametrize("setting", ["Group", "SupplementaryGroups"])
def test_a_group_from_a_drop_in_may_open_the_files_of_others(setting):
    assert not read_sandbox({setting: "admins"}).obeys_permissions


def test_a_link_into_a_hidden_folder_is_a_problem(tmp_path):
    (tmp_path / "key").symlink_to("/home/admin/key")
    (problem,) = start_problems(SidecarConfig(), [str(tmp_path / "key")], Sandbox(HOMES, (), obeys_permissions=False))
    assert "hides /home" in problem.message


@pytest.mark.parametrize("way", ["chain", "home/../key", "home/link"])
def test_a_hidden_folder_on_the_way_is_a_problem(tmp_path, way):
    (tmp_path / "home").mkdir()
    (tmp_path / "key").touch()
    (tmp_path / "home/link").symlink_to("../key")
    (tmp_path / "chain").symlink_to(tmp_path / "home/link")
    sandbox = Sandbox((str(tmp_path / "home"),), (), obeys_permissions=False)
    assert list(start_problems(SidecarConfig(), [str(tmp_path / "key")], sandbox)) == []
    (problem,) = start_problems(SidecarConfig(), [f"{tmp_path}/{way}"], sandbox)
    assert f"hides {tmp_path}/home" in problem.message


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file away")
def test_a_link_in_a_closed_folder_is_a_problem(tmp_path):
    (tmp_path / "closed").mkdir(0o700)
    (tmp_path / "closed/key").symlink_to("/etc/passwd")
    os.chown(tmp_path / "closed", 1000, 1000)
    (problem,) = start_problems(SidecarConfig(), [str(tmp_path / "closed/key")], ONLY_PERMISSIONS)
    assert problem.message.endswith("is closed to root under the systemd unit; move the file to /etc/kubecarp")


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file away")
def test_the_advice_never_changes_the_owner_of_a_file_of_the_checked_server(tmp_path):
    (tmp_path / "postmaster.pid").touch(0o600)
    os.chown(tmp_path / "postmaster.pid", 1000, 1000)
    (note,) = notes_about("cat", tmp_path / "postmaster.pid", sandbox=ONLY_PERMISSIONS)
    assert "postmaster.pid is closed to root" in note
    assert "chown" not in note


@pytest.mark.parametrize("target", ["gone/state", "state"])
def test_a_state_folder_that_is_a_link_to_nothing_is_a_problem(tmp_path, target):
    (tmp_path / "state").symlink_to(target)
    (problem,) = start_problems(SidecarConfig(state_dir=str(tmp_path / "state")), [], NO_LIMITS)
    assert f"{tmp_path}/state is not a folder" in problem.message


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file away")
def test_systemd_repairs_the_default_state_folder_only_if_the_folder_itself_is_of_another_user(tmp_path, monkeypatch):
    monkeypatch.setattr("carp_sidecar.check.service.DEFAULT_STATE_DIR", str(tmp_path))
    config = SidecarConfig(state_dir=str(tmp_path))
    (tmp_path / "lock").touch(0o600)
    os.chown(tmp_path / "lock", 1000, 1000)
    (problem,) = start_problems(config, [], ONLY_PERMISSIONS)
    assert problem.message.endswith(f"run: chown root {tmp_path}/lock")
    os.chown(tmp_path, 1000, 1000)
    assert list(start_problems(config, [], ONLY_PERMISSIONS)) == []


@pytest.fixture
def unit(config, monkeypatch):
    """What systemctl shows of an installed unit that runs ``config``. A test may change it."""
    shown = {"LoadState": "loaded", "ActiveState": "inactive", "User": "carp"}
    shown["ExecStart"] = f"{{ path=carp-sidecar ; argv[]=carp-sidecar run --config={config} ; ignore_errors=no }}"
    shown["ExecReload"] = "{ path=carp-sidecar ; argv[]=carp-sidecar reload ; ignore_errors=no }"
    monkeypatch.setattr("carp_sidecar.check.unit._unit_properties", lambda: shown)
    return shown


def test_the_file_of_the_unit_is_known_by_any_of_its_names(config, unit, capsys):
    config.with_name("other.toml").symlink_to(config)
    config.write_text(f'state_dir = "/etc/passwd"\n{CONFIG}')
    config.with_name("copy.toml").write_text(config.read_text())
    codes = [main(["check", str(config.with_name(name))]) for name in (config.name, "other.toml", "copy.toml")]
    assert codes == [2, 2, 0]


def test_a_sidecar_outside_the_unit_and_a_socket_that_the_unit_does_not_know_are_notes(
    config, unit, capsys, monkeypatch
):
    monkeypatch.chdir(config.parent)  # The whole path may be too long for a socket.
    config.write_text(f'control_socket = "/proc/self/cwd/s"\n{CONFIG}')
    with socket.create_server("s", family=socket.AF_UNIX):
        assert main(["check", str(config)]) == 0
        said = capsys.readouterr().err
        assert "a sidecar runs outside the unit" in said
        assert "`systemctl reload` fails" in said
        unit |= {"ActiveState": "active", "ExecReload": "{ argv[]=carp-sidecar reload -s /proc/self/cwd/s ; }"}
        assert main(["check", str(config)]) == 0
        assert "control_socket" not in capsys.readouterr().err


def test_a_state_directory_that_each_start_empties_is_a_note(config, unit, capsys):
    unit |= {"PrivateTmp": "yes", "BindPaths": str(config.parent)}
    private = next(folder for folder in TEMPORARY if not config.is_relative_to(folder))
    config.write_text(f'state_dir = "{private}/carp"\n{CONFIG}')
    assert main(["check", str(config)]) == 0
    assert f"state_dir: the systemd unit empties {private}" in capsys.readouterr().err


def notes_about(*command, sandbox=NO_LIMITS):
    alive = HealthCheck(name="alive", action=Exec(command=tuple(map(str, command))))
    return [note.message for note in program_problems(SidecarConfig(groups=(group(health_checks=(alive,)),)), sandbox)]


@pytest.mark.parametrize(
    "first_line, program, said",
    [
        ("#!/bin/sh", "{}/gone", "it does not exist"),
        ("#!/bin/sh", "{}", "it is not a file"),
        ("#!/bin/sh", "./alive", "cannot run /alive, because it does not exist"),
        ("#!/bin/sh", "alive", "it is not in the PATH of the service"),
        ("#!/bin/sh\r", "{}/alive", "line endings of Windows"),
        ("#! /opt/gone/python3 -u", "{}/alive", "it needs /opt/gone/python3, and it does not exist"),
        ("#!/run/user/0/python", "{}/alive", "it needs /run/user/0/python, and the systemd unit hides /run/user"),
    ],
)
def test_a_program_that_runs_in_this_shell_may_not_run_in_the_service(tmp_path, monkeypatch, first_line, program, said):
    (tmp_path / "alive").write_text(f"{first_line}\ntrue\n")
    (tmp_path / "alive").chmod(0o755)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path))
    (note,) = notes_about(program.format(tmp_path), sandbox=replace(NO_LIMITS, hidden=("/run/user",)))
    assert said in note


def test_a_drop_in_may_give_the_service_another_path(tmp_path):
    (tmp_path / "alive").touch(0o755)
    assert (
        notes_about("alive", sandbox=read_sandbox({"User": "carp", "Environment": f"A=b PATH=/bin:{tmp_path}"})) == []
    )


@pytest.mark.skipif(os.geteuid() != 0, reason="the advice is for root")
def test_the_advice_makes_a_script_executable(tmp_path):
    (tmp_path / "alive").touch(0o644)
    (note,) = notes_about(tmp_path / "alive", sandbox=ONLY_PERMISSIONS)
    subprocess.run(["sh", "-c", note.partition("run: ")[2]], check=True, timeout=10)
    assert notes_about(tmp_path / "alive", sandbox=ONLY_PERMISSIONS) == []


def test_a_file_in_a_line_for_a_shell_counts_too(tmp_path):
    (tmp_path / "alive").touch()
    sandbox = replace(NO_LIMITS, hidden=(str(tmp_path), "/root"))
    for file in (tmp_path / "alive", "/root/alive"):
        (note,) = notes_about("sh", "-c", f"true && . {file}", sandbox=sandbox)
        assert note.startswith(f"names {file}, but the systemd unit hides")
    assert notes_about("sh", "-c", f"date > {tmp_path}/scratch", sandbox=sandbox) == [], (
        "a private /tmp is good for new files"
    )


def test_the_defaults_and_the_programs_of_the_system_are_no_problem():
    config = SidecarConfig(groups=(group(hook=("sh", "-c", "true")),))
    assert [*start_problems(config, ["/etc/passwd"], SHIPPED), *program_problems(config, SHIPPED)] == []


def test_programs_in_hidden_folders_are_named():
    alive = HealthCheck(name="alive", action=Exec(command=("/bin/sh", "/home/admin/alive.sh")))
    config = SidecarConfig(groups=(group(hook=("/root/hook.sh",), health_checks=(alive,)),))
    assert list(map(str, program_problems(config, SHIPPED))) == [
        (
            "group[0].hook: the service cannot run /root/hook.sh, because the systemd unit hides /root; "
            "move the file to /usr/local/bin"
        ),
        (
            "group[0].health_checks[0]: names /home/admin/alive.sh, but the systemd unit hides /home; "
            "move the file to /usr/local/bin"
        ),
    ]


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file away")
def test_a_key_of_another_user_in_a_file_that_no_unit_reads_is_a_note(config, capsys):
    os.chown(config.with_name("key"), 1000, 1000)
    assert main(["check", str(config), "-o", "json"]) == 0
    assert f"run: chown root {config.with_name('key')}" in json.loads(capsys.readouterr().out)["notices"][0]["message"]


def test_the_advice_for_a_missing_key_is_to_copy_it(config, capsys):
    config.with_name("key").unlink()
    assert main(["check", str(config)]) == 2
    assert (
        'copy the key of the other members; only if none has one, make one with "(umask 077; '
        in capsys.readouterr().out
    )


def test_check_reads_the_addresses_of_this_host(config, capsys, monkeypatch):
    assert read_links().named("lo")
    monkeypatch.setattr("carp_sidecar.check.command.read_links", Links)
    assert main(["check", "--config", str(config)]) == 0
    assert (
        "no interface of this host is in the subnet of 198.51.100.10; the group would wait" in capsys.readouterr().err
    )


@pytest.mark.parametrize(
    "one, said",
    [
        (group("10.77.0.100"), None),
        (group("fe80::1"), None),
        (group("10.77.0.1"), "this host has 10.77.0.1 already, on eth0"),
        (group("10.77.0.255"), "10.77.0.255 is the broadcast address of 10.77.0.0/24"),
        (group(peers=Peers(addresses=("10.77.0.1",))), "this host is its own only peer"),
        (group(peers=Peers(addresses=("10.77.0.1", "10.77.0.2"))), ""),
        (group(interface="eth9"), "interface eth9 does not exist yet"),
        (group(interface="vpn0"), "vpn0 is a tunnel"),
        (group("192.0.2.10"), "the group would wait for one"),
        (group("192.0.2.10", interface="eth0"), "clients reach it only if a router leads there"),
    ],
)
def test_suspicious_addresses_get_notes(one, said):
    links = Links()
    links.put_link(Link(index=2, name="eth0", mac="02:00:00:00:00:01", up=True, running=True, mtu=1500))
    links.put_link(Link(index=3, name="vpn0", mac="", up=True, running=True, kind="tun"))
    links.put_address(Address(index=2, address="10.77.0.1", prefix=24, family=4))
    notes = [note.message for note in address_notes([one], links)]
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
    "script, hidden",
    [
        ("/tmp/up", "/tmp"),
        ("/var/tmp/up", "/var/tmp"),
        ("//root/up", "/root"),
        ("/etc/../root/up", "/root"),
        (""" "/bin/sh -c '~/up'" """, "/root"),
        (""" "/bin/sh -c 'sleep 1; $HOME/up'" """, "/root"),
    ],
)
def test_import_lists_a_hidden_script_wherever_the_configuration_is(script, hidden):
    text = (
        "vrrp_instance web {\ninterface eth0\nvirtual_router_id 7\n"
        f"virtual_ipaddress {{\n10.77.0.100\n}}\nnotify {script}\n}}"
    )
    _, report = convert("/tmp/keepalived.conf", text, host="a", read_files=lambda _: iter(()))
    ((_, _, said),) = report.left
    assert f"does not see {hidden}." in said


def test_the_timeline_of_a_mistyped_group_names_the_groups(tmp_path, capsys):
    (tmp_path / "a.log").write_text(json.dumps({"time": "2026-01-01T00:00:00Z", "event": "transition", "group": "web"}))
    assert main(["timeline", "wbe", str(tmp_path / "a.log")]) == 1
    assert capsys.readouterr().err.endswith("a.log; the groups there are web\n")
