"""What ``import``, ``check`` and ``check --try`` say about a user's scripts."""

import json
import os
import subprocess

import pytest

from carp_sidecar.check.keepalived_calls import keepalived_notes, stopping_place
from carp_sidecar.check.script_files import read_scripts
from carp_sidecar.check.unit_copy import inherited_settings, without_restrictions
from carp_sidecar.cli import main
from carp_sidecar.runtime.sandbox import LIFT_SANDBOX
from lab.documentation import code_blocks
from unit.sidecar.importer.translation import INSTANCE, translate

GROUP = '[[group]]\nname = "web"\nvhid = 9\naddresses = ["192.0.2.10"]\nauthentication = { key_file = "key" }\n'


@pytest.fixture
def script(tmp_path):
    def write(text, name="watch"):
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)
        return str(tmp_path / name)

    return write


@pytest.fixture
def check(tmp_path, capsys, monkeypatch):
    """Runs `check` on a host without the unit."""
    monkeypatch.setattr("carp_sidecar.check.command.installed_unit", lambda: None)
    (tmp_path / "key").touch(0o600)
    (tmp_path / "key").write_text("9f" * 32)

    def run(program, *options, name="alive", more="", failures=3, role=""):
        settings = f'name = "{name}", timeout = "10s", failure_threshold = {failures}'
        settings += f', role = "{role}"' if role else ""
        checks = f'health_checks = [{{ {settings}, exec = {{ command = ["{program}"] }} }}]\n'
        (tmp_path / "sidecar.toml").write_text(GROUP + checks + more)
        return main(["check", str(tmp_path / "sidecar.toml"), *options]), "".join(capsys.readouterr())

    return run


@pytest.mark.parametrize(
    "text, verb, may_stop",
    [
        ("pgrep shop || systemctl stop keepalived.service", "stops", True),
        ("service keepalived restart", "stops", True),
        ("/etc/init.d/keepalived stop", "stops", True),
        ('echo "shop #1 is gone"; pkill -9 keepalived  # give up', "stops", True),
        ("kill $(cat /run/keepalived/vrrp.pid)", "stops", True),
        ("echo `killall keepalived`", "stops", True),
        ("echo 'pkill keepalived' | at now", "stops", True),
        ("docker stop edge-keepalived-1", "stops", True),
        ('run(["systemctl", "stop", "keepalived"])', "stops", True),
        ("UNIT=keepalived\nsystemctl stop $UNIT", "names", True),
        ("pid=$(pidof keepalived)\nkill $pid", "queries", True),
        ("pidof keepalived || systemctl start keepalived", "starts", False),
        ("killall -0 keepalived", "queries", False),
        ("ps ax | grep [k]eepalived", "queries", False),
        ("systemctl is-active keepalived", "queries", False),
        ('echo "$(date +%T) stop keepalived" >> /var/log/shop', "", False),
        ("$SYSTEMCTL stop keepalived", "stops", True),
        ("mysql -u keepalived -e 'show status'", "", False),
        ('subject="keepalived status: $3"', "", False),
        ('echo "$(hostname): the keepalived service is down" | mail root', "", True),
        ('systemctl stop shop\nmail -s "keepalived: $3" root', "", True),
        ("systemctl restart shop >> $keepalived_log", "", False),
        ("# systemctl stop keepalived", "", False),
        ('logger -t keepalived "we stop the shop"\nsystemctl restart shop', "", False),
        ("cd /etc/keepalived; systemctl stop shop >> /var/log/keepalived.log", "", False),
    ],
)
def test_a_line_that_relies_on_keepalived_is_named(script, text, verb, may_stop):
    path = script(text)
    lines = read_scripts([path]).lines
    notes = [note.split()[:2] for note in keepalived_notes(lines, is_check=True)]
    assert notes == ([[f"{path}:2", verb]] if verb else [])
    assert bool(stopping_place(lines)) == may_stop


def test_scripts_that_call_each_other_are_read_but_their_log_is_not(script, tmp_path):
    (tmp_path / "log").write_text("stop keepalived")
    inner = script(f"{tmp_path}/watch\npkill keepalived", "inner")
    outer = script(f'date >> {tmp_path}/log\n. "$(dirname "$0")/inner"')
    for command in ([outer], ["bash", "-e", outer], ["sh", "-c", f"true && {outer} now"]):
        assert stopping_place(read_scripts(command).lines) == f"{inner}:3"


@pytest.mark.parametrize("folder", ["$HERE", "${HERE}", '"$HERE"'])
def test_a_script_whose_folder_is_in_a_variable_is_read(script, folder):
    inner = script("pkill keepalived", "inner")
    outer = script(f"HERE=$(dirname $0)\npgrep shop || {folder}/inner")
    assert stopping_place(read_scripts([outer]).lines) == f"{inner}:2"


def test_a_missing_binary_or_huge_script_is_no_error(script, tmp_path, check):
    os.mkfifo(tmp_path / "fifo.sh")
    (tmp_path / "binary.sh").write_bytes(b"\x7fELF\0\xff pkill keepalived")
    huge = script(f"touch {tmp_path}/ran\n" + "# padding\n" * 50_000)
    for program in (tmp_path / "missing", tmp_path / "fifo.sh", tmp_path / "binary.sh", huge):
        code, said = check(program)
        assert (code, "keepalived" in said) == (0, False)
    code, said = check(huge, "--try")
    assert (code, "was not run" in said) == (0, True)
    assert not (tmp_path / "ran").exists()


def test_try_runs_no_hook_and_no_script_that_stops_keepalived(script, tmp_path, check):
    path = script(f"touch {tmp_path}/ran\ntrue secret || systemctl stop keepalived")
    hook = script(f"touch {tmp_path}/ran", "hook")
    code, said = check(path, "--try", more=f'hook = ["{hook}"]\nprepare = ["{hook}"]')
    assert code == 1
    assert f"{path}:3 stops keepalived, which moves no address of kubecarp; write `exit 1`" in said
    assert "secret" not in said
    assert not (tmp_path / "ran").exists()


@pytest.mark.parametrize(
    "role, code, expected", [("", 0, 0), ("", 3, 1), ("", 100, 1), ("Primary", 3, 0), ("Primary", 127, 1)]
)
def test_only_try_runs_a_check_and_it_does_so_once(script, tmp_path, check, role, code, expected):
    path = script(f"echo ran | tee -a {tmp_path}/ran; exit {code}")
    assert check(path)[0] == 0
    result, said = check(path, "--try", "-o", "json", role=role)
    assert result == expected
    assert json.loads(said)["tried"][0]["message"] == (f"fails: exit code {code}: ran" if code else "passes")
    assert (tmp_path / "ran").read_text() == "ran\n"


@pytest.mark.parametrize("role", ["Primary", "Replica"])
def test_a_server_in_another_role_needs_no_attention(script, check, role):
    code, said = check(script("exit 100"), "--try", role=role)
    assert (code, "alive finds the server in another role: exit code 100" in said) == (0, True)


def test_a_copy_of_the_unit_starts_stops_and_removes_nothing_else():
    unit = "[Service]\nRuntimeDirectory=kubecarp\nExecStopPost=a \\\n# why\n b\nProtectHome=yes\n"
    drop_in = "[Unit]\nConflicts=keepalived.service\n[Service]\n Environment=A=1\n"
    assert inherited_settings(unit + drop_in) == ["ProtectHome=yes", "Environment=A=1"]
    assert without_restrictions(inherited_settings(unit + drop_in)) == ["Environment=A=1"]


@pytest.fixture
def imported(tmp_path, capsys):
    def run(text):
        (tmp_path / "old").write_text(text)
        return main(["import", str(tmp_path / "old")]), capsys.readouterr().err

    return run


def test_import_does_not_call_a_script_that_stops_keepalived_translated(script, imported):
    path = script("pgrep shop || pkill keepalived")
    code, said = imported(f"vrrp_script up {{\nscript {path}\n}}\n{INSTANCE}track_script {{ up }}\n}}")
    assert code == 1
    assert f"old:2: script: {path}:2 stops keepalived" in said
    assert "carp-sidecar resign" in imported(f"{INSTANCE}notify_master {path}\n}}")[1]


@pytest.mark.parametrize("failures", [1, 3])
def test_a_threshold_of_1_is_advised_only_for_a_check_with_a_higher_one(script, imported, check, failures):
    path = script("pgrep shop || pkill keepalived")
    old = f"vrrp_script up {{\nscript {path}\nfall {failures}\n}}\n{INSTANCE}track_script {{ up }}\n}}"
    for _, said in imported(old), check(path, failures=failures):
        assert "write `exit 1` instead" in said
        assert ("failure_threshold = 1" in said) == (failures > 1)


def test_import_names_the_drop_in_of_the_manual_if_a_file_has_scripts(imported):
    (step,) = code_blocks("docs/how-to/hosts.md", "Give scripts more rights")
    assert step.splitlines() == [line.strip() for line in LIFT_SANDBOX]
    ucarp = "ucarp -i eth0 -s 192.0.2.1 -v 5 -p secret -a 192.0.2.10"
    for plain, scripted in ((INSTANCE + "}", INSTANCE + "notify /bin/true\n}"), (ucarp, ucarp + " -u /opt/up")):
        assert LIFT_SANDBOX[0] not in imported(plain)[1]
        assert LIFT_SANDBOX[0] in imported(scripted)[1]


def test_a_umask_needs_a_review_only_with_scripts():
    text = "global_defs {\numask 022\n}\n" + INSTANCE
    assert translate(text + "}")[1] == []
    assert translate(text + "notify /bin/true\n}")[1] == [(2, "umask")]


@pytest.mark.parametrize("delay, failures", [(0, 1), (0.4, 2), (1, 2), (1000, 1000)])
def test_the_failures_of_a_tracked_process_span_its_delay(delay, failures):
    process = f"vrrp_track_process shop {{\nprocess shop\ndelay {delay}\n}}\n"
    [group], _ = translate(process + INSTANCE + "track_process { shop }\n}")
    assert group["health_checks"][0]["failure_threshold"] == failures


def test_a_second_notify_script_does_not_hide_the_failure_of_the_first():
    [group], _ = translate(INSTANCE + "notify_master false\nnotify echo\n}")
    call = [*group["hook"], "web", "51", "eth0", "BACKUP", "MASTER", "requested"]
    done = subprocess.run(call, capture_output=True, text=True, timeout=30, check=False)
    assert (done.returncode, done.stdout) == (1, "INSTANCE web MASTER 100\n")


def test_check_names_a_user_who_is_unknown_or_needs_the_drop_in(tmp_path, check, capsys):
    check("true")
    text = (tmp_path / "sidecar.toml").read_text()
    said = {}
    for user in ("root", "daemon", "no-such-user"):
        (tmp_path / "sidecar.toml").write_text(text.replace('["true"]', f'["true"], user = "{user}"'))
        assert main(["check", str(tmp_path / "sidecar.toml")]) == 0
        said[user] = capsys.readouterr().err
    assert "exec.user" not in said["root"]
    assert "exec.user: the service may not run programs as daemon; install " in said["daemon"]
    assert "exec.user: this host has no user no-such-user; create" in said["no-such-user"]


@pytest.mark.parametrize(
    "text, program",
    [
        ("mount /dev/drbd0 /srv/share", "mount"),
        ('mountpoint -q /srv || /bin/mount -t nfs filer:/export "$TARGET"', "mount"),
        ("mount -a", "mount"),
        ("umount -l ${SHARE}", "umount"),
        ('run(["mount", "/srv/share"])', "mount"),
        ("drbdadm -- --force primary share", "drbdadm"),
        ("mount | grep -q /srv/share", ""),
        ("mount -t nfs >/dev/null", ""),
        ("mountpoint -q /srv/share", ""),
        ("drbdadm role share | grep -q primary", ""),
        ('echo "cannot mount /srv/share"', ""),
        ("systemctl start srv-share.mount /srv/other", ""),
        ("systemd-mount /dev/drbd0 /srv/share", ""),
    ],
)
def test_import_and_check_name_a_line_that_mounts_a_disk(script, imported, check, text, program):
    path = script(text)
    _, said = imported(f"{INSTANCE}notify_master {path}\n}}")
    assert (f"old:5: notify_master: {path}:2 runs" in said) == bool(program)
    for output in said, check("true", more=f'hook = ["{path}"]')[1]:
        assert (f"{path}:2 runs {program}" in output) == bool(program)
