"""``carp-sidecar import`` recognizes the checks of a role or asks about them, and keeps the user of a check."""

import tomllib

import pytest

from carp_sidecar.cli import main
from lab.fakes.keepalived_configurations import read_toml
from unit.sidecar.importer.translation import INSTANCE, translate

PATRONI = "curl -sf http://127.0.0.1:8008/primary"
RECOVERY = "psql -Atc 'select pg_is_in_recovery()'"
READ_ONLY = "mysql -Nse 'select @@global.read_only'"


def configuration(command, *settings, name="db", more=""):
    block = "\n".join([f'script "{command}"', *settings])
    return f"vrrp_script {name} {{\n{block}\n}}\n{INSTANCE}priority 100\ntrack_script {{ {name} }}\n{more}\n}}"


@pytest.fixture
def imported(tmp_path, capsys):
    """Imports a file, and returns the exit code, the only check and the report."""

    def run(text):
        (tmp_path / "old").write_text(text)
        code = main(["import", str(tmp_path / "old")])
        out, err = capsys.readouterr()
        read_toml(out)
        (check,) = tomllib.loads(out)["group"][0]["health_checks"]
        return code, check, err

    return run


@pytest.fixture
def script(tmp_path):
    def write(text):
        (tmp_path / "probe").write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / "probe").chmod(0o755)
        return str(tmp_path / "probe")

    return write


@pytest.mark.parametrize(
    "command, http_get, role",
    [
        (PATRONI, {"path": "/primary"}, "Primary"),
        (
            "/usr/bin/curl --fail -s -m 2 -o /dev/null localhost:8008/leader",
            {"path": "/leader", "host": "localhost"},
            "Primary",
        ),
        ("curl -X OPTIONS http://127.0.0.1:8008/master -fsS", {"path": "/master"}, "Primary"),
        ("wget -q -O /dev/null http://127.0.0.1:8008/read-write", {"path": "/read-write"}, "Primary"),
        ("wget -q --spider http://127.0.0.1:8008/replica?lag=1MB", {"path": "/replica?lag=1MB"}, "Replica"),
    ],
)
def test_a_request_to_patroni_becomes_an_http_check_with_a_role(imported, command, http_get, role):
    code, check, _ = imported(configuration(command))
    assert (code, check["http_get"], check["role"]) == (0, {"port": 8008} | http_get, role)


def test_the_time_limit_of_curl_is_kept(imported):
    assert imported(configuration(f"{PATRONI} -m 2", "interval 5"))[1]["timeout"] == "2s"


@pytest.mark.parametrize(
    "text, role",
    [
        ("curl -f --cacert /etc/ca.pem https://db1:8008/primary >/dev/null 2>&1", "Primary"),
        ('code=$(curl -so /dev/null -w "%{http_code}" localhost:8008/replica)\n[ "$code" = 200 ]', "Replica"),
        (f"if {PATRONI}; then\n  exit 0\nfi\nexit 1", "Primary"),
        (f"{RECOVERY} | grep -q f", "Primary"),
        (f"{RECOVERY} | grep -qx t || exit 1", "Replica"),
        (f'pg_isready || exit 2\nif [ "$({RECOVERY})" = "f" ]; then\necho "up"\nexit 0\nelse\nexit 1\nfi', "Primary"),
        (f"state=$({RECOVERY})\nif [[ $state != f ]]; then exit 1; fi", "Primary"),
        ("redis-cli info replication | grep -q '^role:master'", "Primary"),
        ('[ "$(redis-cli ROLE | head -1)" = slave ] && exit 0\nexit 1', "Replica"),
        (f'[ "$({READ_ONLY})" -eq 0 ]', "Primary"),
        ("mysql -e \"show variables like 'read_only'\" | grep -q OFF", "Primary"),
    ],
)
def test_a_script_that_passes_in_one_role_gets_it(imported, script, text, role):
    _, check, said = imported(configuration(script(text)))
    assert (check["role"], "exec" in check, "Does db" in said) == (role, True, False)


@pytest.mark.parametrize(
    "text",
    [
        "curl -s http://127.0.0.1:8008/primary",
        f"{PATRONI} || true",
        f"! {PATRONI}",
        "curl -sf http://127.0.0.1:9000/primary",
        RECOVERY,
        f"{RECOVERY} | grep -qv f",
        f"{RECOVERY} | grep -q t && exit 1\nexit 0",
        "psql -Atc 'select not pg_is_in_recovery()' | grep -q t",
        f'[ "$({RECOVERY})" = f ] && exit 0\npgrep -f walreceiver',
        f"[ -e /run/maintenance ] && exit 0\n{RECOVERY} | grep -q f",
        f"{READ_ONLY}\n[ $? -eq 0 ]",
        f'[ "$({READ_ONLY} | grep -c 0)" = 1 ]',
        "redis-cli info | grep -q role:master || redis-cli replicaof no one",
    ],
)
def test_a_script_that_may_pass_in_another_role_is_a_question(imported, script, text):
    _, check, said = imported(configuration(script(text)))
    assert ("role" in check, "Does db pass only in one role" in said) == (False, True)


@pytest.mark.parametrize(
    "name, command, is_asked",
    [
        ("is_leader", "/opt/probe", True),
        ("chkMaster", "/opt/probe", True),
        ("db", "/bin/sh /opt/db-writable.sh", True),
        ("controller", "/opt/probe", False),
        ("mail", "/opt/postmaster-alive master.example.com", False),
        ("api", "curl -sf http://127.0.0.1:8008/health", False),
    ],
)
def test_a_name_alone_is_a_question(imported, name, command, is_asked):
    code, check, said = imported(configuration(command, name=name))
    assert "role" not in check
    assert (code, f"Does {name} pass" in said, "Everything was" in said) == (is_asked, is_asked, not is_asked)


@pytest.mark.parametrize(
    "more, advice", [("", "No host has the address then"), ("notify_master /opt/promote", "could then never take over")]
)
def test_a_check_with_a_weight_never_excludes_the_backup(imported, more, advice):
    code, check, said = imported(configuration(PATRONI, "weight -20", more=more))
    assert (code, check["demotion"], "role" in check, advice in said) == (1, 20, False, True)


def test_two_roles_in_one_instance_are_questions():
    other = f'vrrp_script other {{\nscript "{PATRONI.replace("primary", "replica")}"\n}}\n'
    [group], left = translate(other + configuration(PATRONI, more="track_script { other }"))
    assert not any("role" in check for check in group["health_checks"])
    assert [keyword for _, keyword in left] == ["track_script"] * 2


@pytest.mark.parametrize("command", ["/opt/probe", "ping 192.0.2.1", PATRONI])
@pytest.mark.parametrize("interval", [1, 10])
def test_a_check_keeps_its_interval(imported, command, interval):
    assert imported(configuration(command, f"interval {interval}"))[1]["period"] == f"{interval}s"


@pytest.mark.parametrize(
    "default, command, setting, user",
    [
        ("root", "/opt/probe", "user postgres", "postgres"),
        ("watchman", "/opt/probe", "", "watchman"),
        ("watchman", "/opt/probe", "user root", None),
        ("watchman", "/usr/bin/sudo -u postgres /opt/probe", "", "postgres"),
        ("root", "runuser -u postgres -- /opt/probe", "", "postgres"),
    ],
)
def test_a_check_keeps_its_user_and_the_report_names_the_drop_in(imported, default, command, setting, user):
    code, check, said = imported(f"global_defs {{\nscript_user {default}\n}}\n" + configuration(command, setting))
    assert (check["exec"]["command"], check["exec"].get("user")) == (["/opt/probe"], user)
    assert code == ("check-user.conf" in said) == bool(user)


@pytest.mark.parametrize("command", [PATRONI, "killall -0 haproxy"])
def test_a_check_that_needs_no_user_gets_none(imported, command):
    code, check, _ = imported(configuration(command, "user watchman"))
    assert (code, "watchman" in str(check)) == (0, False)


def test_script_user_is_reported_for_a_notify_script():
    text = "global_defs {\nscript_user watchman\n}\n" + INSTANCE
    assert translate(text + "}")[1] == []
    assert translate(text + "notify_master /opt/moved\n}")[1] == [(2, "script_user")]


def test_sudo_inside_a_script_is_named(imported, script):
    path = script("sudo -u postgres pg_isready")
    said = imported(configuration(path))[2]
    assert f"{path}:2 changes the user" in said
    assert "exec.user" in said
