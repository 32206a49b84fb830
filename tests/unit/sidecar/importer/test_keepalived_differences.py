"""``carp-sidecar import`` does what keepalived does or lists the line, keeps text as text, and has true limits."""

import os
import subprocess
import tomllib

import pytest

from carp_sidecar.cli import main
from carp_sidecar.importer.keepalived.command import convert
from carp_sidecar.importer.keepalived.expansion import NotKeepalived
from carp_sidecar.runtime.sandbox import SHIPPED, folder_around
from unit.sidecar.importer.translation import INSTANCE, translate

PREEMPTS = {"preemption": {"enabled": True}}
SCRIPT = "vrrp_script up { script /bin/true };"


def web(statements=""):
    return f"{INSTANCE}{statements};}};"


def synced(own="", shared=""):
    return f"{SCRIPT}vrrp_sync_group all {{;group {{ web }};{shared};}};{web(own)}"


def checked(text):
    """The first group. In ``text``, a semicolon ends a line, and ! marks exactly the lines that the import lists."""
    text = text.replace(";", "\n")
    groups, left = translate(text)
    assert {number for number, _ in left} == {
        number for number, line in enumerate(text.split("\n"), 1) if line.endswith("!")
    }
    return groups[0]


@pytest.mark.parametrize(
    "statements, expected",
    [
        ("state MASTER", {"priority": 255}),
        ("state MASTER;priority 50.5 !", {"priority": 100}),
        ("state MASTER;priority 150;nopreempt !", PREEMPTS),
        ("state MASTER;priority 150;preempt_delay 300 !", PREEMPTS),
        ("state BACKUP;priority 255;nopreempt !", PREEMPTS),
        ("nopreempt;preempt", PREEMPTS),
        ("strict_mode;preempt_delay 9 !", PREEMPTS),
        ("strict_mode;state MASTER;priority 9;nopreempt", {"preemption": {"enabled": False}}),
        (
            "state MASTER;priority 9;nopreempt;authentication {;auth_type AH;auth_pass a;}",
            {"preemption": {"enabled": False}},
        ),
        ("accept !;strict_mode", {"host_ports": "Closed"}),
        ("no_accept;strict_mode off", {"host_ports": "Closed"}),
        ("accept;strict_mode;version 3", {"host_ports": None}),
        ("advert_int 0.25 !", {"advertisement_interval": "1s"}),
        ("virtual_ipaddress { fd77::9 } !", {"addresses": ["10.77.0.100/24"]}),
        ("virtual_ipaddress { 10.77.0.9/255.0.0.0 } !", {"addresses": ["10.77.0.100/24"]}),
        ("virtual_ipaddress 10.77.0.9 !", {"addresses": ["10.77.0.100/24"]}),
        (
            "virtual_ipaddress_excluded { fd77::9 preferred_lft forever } !",
            {"addresses": ["10.77.0.100/24", "fd77::9"]},
        ),
        ("virtual_ipaddress { 10.78.0.9 dev eth1 };dont_track_primary !", {"ignore_carrier": True}),
        ("virtual_routes { inet6 default dev gw no_track }", {"routes": ["::/0 dev gw"]}),
        ("virtual_routes { 10.9.0.0/16 dev eth0 proto 9 } !", {"routes": ["10.9.0.0/16"]}),
        ("virtual_rules { fwmark 1 inet6 table 2 } !", {"rules": None}),
        ("virtual_rules { from 10.9.0.0/16 table 2 } !", {"rules": ["from 10.9.0.0/16 table 2"]}),
        (
            "unicast_peer {;10.77.0.2 min_ttl 9 !;fd77::2 !;}",
            {"peers": {"mode": "Unicast", "addresses": ["10.77.0.2"]}},
        ),
        ("use_vmac vip 02:00:00:00:00:09 !", {"mac_address": "Virtual"}),
        ("down_timer_adverts 9 !;track_src_ip !;mcast_dst_ip 224.0.0.9 !;garp_master_refresh 5 !", {}),
        ("down_timer_adverts 3;garp_master_refresh 60", {}),
        ("notify_master /bin/a;notify_master /bin/b !", {}),
        ("track_interface { eth1 };notify_fault /bin/a !;notify /bin/b !", {}),
        ("track_interface { eth1 };notify_fault /bin/a;notify_backup /bin/a", {}),
    ],
)
def test_a_statement_has_the_effect_that_it_has_in_keepalived(statements, expected):
    group = checked(web(statements))
    assert {key: group.get(key) for key in expected} == expected


@pytest.mark.parametrize(
    "text, priority, demotions",
    [
        (SCRIPT + web("track_script { up;up weight 5 }"), 100, ["Exclude"]),
        (SCRIPT + web("track_script { up weight -20 } !"), 100, [20]),
        (SCRIPT + web("track_script { up weight 20 } !"), 120, [20]),
        (SCRIPT + web("track_script { up weight -100 }"), 100, [100]),
        (SCRIPT + web("track_script { up weight -100 } !;nopreempt"), 100, [100]),
        (SCRIPT + web("track_script { up weight -100 } !;preempt_delay 9"), 100, [100]),
        (SCRIPT + web("priority 250 !;track_script { up weight 20 } !"), 254, [20]),
        (SCRIPT + web("state MASTER;track_script { up weight -20 } !;track_interface { eth1 weight 5 } !"), 255, []),
        (SCRIPT + web("track_process { up } !"), 100, []),
        (SCRIPT + "vrrp_script up { !;script /bin/a;weight 9;};" + web("track_script { up }"), 100, ["Exclude"]),
        (web("track_script { up } !") + SCRIPT, 100, []),
        (web("virtual_routes { 10.9.0.0/16 dev eth1 }"), 100, ["Exclude"]),
        (synced("track_script { up weight -20 } !"), 100, []),
        (synced("track_script { up weight -20 } !", "sync_group_tracking_weight"), 100, [20]),
        (synced("track_script { up weight -20 } !", "global_tracking"), 100, [20]),
        (synced("track_interface { eth1 weight -20 } !"), 100, [20]),
        (synced("", "track_script { up weight 20 } !"), 120, [20]),
        (synced("priority 255", "track_script { up weight 20 }"), 255, ["Exclude"]),
        (synced("track_script { up }", "track_script { up weight 20 }"), 100, ["Exclude"]),
        (synced("", "priority 9 !"), 100, []),
    ],
)
def test_a_weight_counts_where_it_counts_in_keepalived(text, priority, demotions):
    group = checked(text)
    assert (group["priority"], [check["demotion"] for check in group.get("health_checks", [])]) == (priority, demotions)


@pytest.mark.parametrize(
    "script, command", [("/bin/a b", ["/bin/a"]), ('"a | b"', ["a", "|", "b"]), ('"kill -0 7"', ["kill", "-0", "7"])]
)
def test_a_command_that_does_not_do_what_it_seems_to_is_listed(script, command):
    group = checked(f"vrrp_script up {{;script {script} !;}};" + web("track_script { up }"))
    assert group["health_checks"][0]["exec"] == {"command": command}


@pytest.mark.parametrize("text", ["gateway #2", "a;; b) c", "$(id) `id` $1", "* ~ > x", "шлюз 网关", "a\u202eb"])
def test_the_arguments_of_a_script_stay_text(text, tmp_path):
    [group], _ = translate(
        INSTANCE.replace("web", f'"{text}"') + f'notify_master "/bin/echo {text}"\nnotify echo\nnotify_stop done\n}}'
    )
    command = [*group["hook"], "web", "51", "eth0", "BACKUP", "MASTER", "nobody-there"]
    said = subprocess.run(command, capture_output=True, text=True, timeout=10, check=True, cwd=tmp_path).stdout
    assert said == f"{text}\nINSTANCE {text} MASTER 100\n"


def numbered(number):
    head = (
        f"vrrp_instance v{number} {{\ninterface eth{number // 255}\n"
        f"virtual_router_id {number % 255 + 1}\nstate BACKUP\npriority 9\n"
    )
    return head + f"advert_int 1\nvirtual_ipaddress {{\n10.0.{number // 256}.{number % 256}\n}}\n}}\n"


def test_sync_groups_with_names_in_another_script_stay_apart():
    text = "vrrp_sync_group 东 { group { v0 v1 } }\nvrrp_sync_group 西 { group { v2 v3 } }\n" + "".join(
        map(numbered, range(4))
    )
    assert [group["sync_group"] for group in translate(text)[0]] == ["unnamed", "unnamed", "unnamed-2", "unnamed-2"]


@pytest.mark.parametrize("name", ["a\nvhid = 9", os.fsdecode(b"\xff"), "\x1b[2J", "[a]*"], ids=ascii)
def test_the_name_of_a_folder_stays_text(name, tmp_path, capsys):
    folder = tmp_path / name
    folder.mkdir()
    (folder / "main").write_text("include part\n")
    (folder / "part").write_text(INSTANCE + "priority 100\nunknown\n}")
    assert main(["import", str(folder / "main")]) == 1
    out, err = capsys.readouterr()
    assert list(tomllib.loads(out)) == ["group"]
    assert [line.isprintable() for line in err.splitlines()] == [True] * 2


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "cp1252"])
def test_files_from_windows_give_the_same_result(encoding, tmp_path, capsys):
    (tmp_path / "main").write_text("include part\n", encoding, newline="\r\n")
    (tmp_path / "part").write_text(INSTANCE + "} # “Büro”\n", encoding, newline="\r\n")
    assert main(["import", str(tmp_path / "main")]) == 0
    assert tomllib.loads(capsys.readouterr().out)["group"] == translate(INSTANCE + "}")[0]


@pytest.mark.parametrize(
    "text, code, cause",
    [
        (INSTANCE + "notify “/bin/a”\n}", 1, "part:5: statement: has typographic quotes"),
        (INSTANCE + "priority\xa09\n}", 1, "part:5: statement: has a non-breaking space"),
        (INSTANCE.replace(" ", "\xa0") + "}", 2, "part:1: has a non-breaking space"),
    ],
)
def test_characters_from_a_web_page_are_named(text, code, cause, tmp_path, capsys):
    (tmp_path / "main").write_text("include part\n")
    (tmp_path / "part").write_text(text)
    assert main(["import", str(tmp_path / "main")]) == code
    assert cause in capsys.readouterr().err


@pytest.mark.parametrize("start, path", [(".", "old/main"), ("old", "main"), ("old/parts", "../main")])
def test_pwd_is_the_same_folder_from_wherever_the_import_starts(start, path, tmp_path, monkeypatch, capsys):
    (tmp_path / "old/parts").mkdir(parents=True)
    (tmp_path / "old/parts/first").write_text(numbered(0))
    (tmp_path / "old/main").write_text("include ${_PWD}/parts/*\n" + INSTANCE + "notify_master ${_PWD}/up\n}")
    monkeypatch.chdir(tmp_path / start)
    is_script_hidden = bool(folder_around(str(tmp_path), SHIPPED.hidden))
    assert main(["import", path]) == int(is_script_hidden)
    toml = capsys.readouterr().out
    assert [group["name"] for group in tomllib.loads(toml)["group"]] == ["v0", "web"]
    assert f"{tmp_path}/old/up" in toml


@pytest.mark.parametrize(
    "pattern, rest, code",
    [
        ("empty/*.conf", INSTANCE + "}", 0),
        ("empty/[0-9].conf", INSTANCE + "}", 0),
        ("empty/*/?.conf", INSTANCE + "}", 0),
        ("missing/*.conf", INSTANCE + "}", 1),
        ("missing/*/*.conf", INSTANCE + "}", 1),
        ("missing/*.conf", "", 2),
        ("missing/a.conf", INSTANCE + "}", 2),
    ],
)
def test_an_included_folder_may_be_empty_but_a_missing_one_is_named(pattern, rest, code, tmp_path, capsys):
    (tmp_path / "empty").mkdir()
    (tmp_path / "main").write_text(f"include {pattern}\n{rest}")
    assert main(["import", str(tmp_path / "main")]) == code
    said = capsys.readouterr().err
    assert ("main:1: " in said and "cannot be read" in said) == bool(code)


TOO_MUCH = {
    "100000 lines": "a\n" * 100_001,
    "100000 braces": ("a{}" * 1000 + "\n") * 51,
    "40000 replacements": "~SEQ(A, 99999999) a",
    "8388608 characters": "~SEQ(A, 9999) " + "a" * 4000,
    "4096 characters": "a" * 4097,
    "2000 includes": "include *.none\n" * 2001,
    "20 blocks": "a {\n" * 21,
}


@pytest.mark.parametrize("limit", TOO_MUCH)
def test_an_error_names_the_limit_that_was_exceeded(limit):
    with pytest.raises(NotKeepalived, match=f"more than {limit}"):
        translate(TOO_MUCH[limit])


@pytest.mark.acceptance
def test_a_file_with_as_many_lines_as_allowed_is_translated():
    toml, report = convert("a", "".join(map(numbered, range(10_000))), host="a", read_files=lambda _: [])
    assert (toml.count("[[group]]"), report.left) == (10_000, set())


@pytest.mark.parametrize("delay", ["preempt_delay 60", ""])
def test_a_delay_without_preemption_is_named_but_does_not_fail_the_import(tmp_path, capsys, delay):
    path = tmp_path / "keepalived.conf"
    path.write_text(web(f"priority 150;nopreempt;{delay}").replace(";", "\n"))
    assert main(["import", str(path)]) == 0
    assert ("does not need: preempt_delay" in capsys.readouterr().err) == bool(delay)
