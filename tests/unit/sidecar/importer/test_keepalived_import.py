"""``carp-sidecar import``: the grammar of keepalived, what becomes of each statement, and whole configurations."""

import subprocess
import tomllib
from pathlib import Path
from typing import Any

import pytest

from carp_sidecar.cli import main
from carp_sidecar.importer.keepalived.command import convert
from carp_sidecar.importer.keepalived.expansion import NotKeepalived, expand
from carp_sidecar.importer.keepalived.statements import Statement, parse
from lab.fakes.keepalived_configurations import CONFIGURATIONS, KEEPALIVED_CONF, SIDECAR_TOML, convert_file
from unit.sidecar.importer.translation import INSTANCE, translate

LINK = {"name": "link-eth1", "link": {"interface": "eth1"}}


def tree(text: str, host: str = "main", **files: str) -> list[Any]:
    """The statements as lists of words, each with the list of its block."""
    lines = expand(
        "/etc/keepalived.conf",
        text,
        host=host,
        read_files=lambda path: [(path, files[path.rpartition("/")[2]])],
        unread=[],
    )
    statements, unmatched = parse(lines)
    assert not unmatched
    return [shape(statement) for statement in statements]


def shape(statement: Statement) -> Any:
    words = " ".join(statement.words)
    return {words: [shape(one) for one in statement.block]} if statement.block else words


@pytest.mark.parametrize(
    "text, expected",
    [
        ("a b ! comment\n# comment\nc\\#d # comment", ["a b", "c#d"]),
        ('script "a # b ! c" # comment', ["script a # b ! c"]),
        ("group\n{\n  a\n}", [{"group": ["a"]}]),
        ("group { a b }\ngroup{\na }", [{"group": ["a b"]}, {"group": ["a"]}]),
        ("@main a\n@other b\n@^main c\n@^other d", ["a", "d"]),
        ("$PORT=${KIND}7\n$KIND=lan\n${PORT}a\n$KIND=wan\n${PORT}b $KIND", ["lan7a", "wan7b wan"]),
        ("$UNKNOWN", ["$UNKNOWN"]),
        ("$IF=@main\n$IF a\n$IF=@other\n$IF b", ["a"]),
        ("$B= \\\n  v V${N} { \\\n  @main p 1 \\\n  }\n$N=0\n$B\n$N=1\n$B", [{"v V0": ["p 1"]}, {"v V1": ["p 1"]}]),
        (
            "~SEQ(I, 3) a$I\n~SEQ(I, 4, -2, 0) ${I}\n~SEQx(J, 9, 11) ${J}",
            ["a1", "a2", "a3", "4", "2", "0", "9", "a", "b"],
        ),
        ("~LST({A, B}, {1,2},{3}) ~LST(C, x, y) ${A}-${B}${C}", ["1-2x", "1-2y", "3-x", "3-y"]),
        ("a\ninclude conf.d/b\nc", ["a", "in b", "c"]),
    ],
)
def test_the_text_is_read_as_keepalived_does(text: str, expected: list[Any]) -> None:
    assert tree(text, b="in b") == expected


@pytest.mark.parametrize(
    "text, message",
    [
        ("$A=$A\n$A", "contains itself"),
        ("$A= \\\n$A \\\n$A\n$A", "contains itself"),
        ("include itself", "contains itself"),
        ("~SEQ(A, 1, 99999999) ~SEQ(B, 1, 99999999) x", "contains itself"),
        ("~SEQ(A, 1, 0, 3) x", "a step that is not 0"),
        ("~LOOP(A) x", "write ~SEQ"),
        ("interface {{ interface }}", "this is a template"),
        ("\0ELF", "control characters"),
    ],
)
def test_a_text_that_cannot_be_read_gets_an_error_message(text: str, message: str) -> None:
    with pytest.raises(NotKeepalived, match=rf"/etc/\S+:\d: .*{message}"):
        tree(text, itself="include itself")


def test_defaults_of_keepalived_are_written_out() -> None:
    [group], left = translate(INSTANCE + "}")
    assert not left
    assert group == {
        "name": "web",
        "vhid": 51,
        "interface": "eth0",
        "addresses": ["10.77.0.100/24"],
        "priority": 100,
        "advertisement_interval": "1s",
        "detection": "DeadTime",
        "preemption": {"enabled": True},
        "mac_address": "Interface",
        "authentication": {"mode": "Strict", "key_file": "/etc/kubecarp/key"},
    }
    assert translate(INSTANCE + "version 3\nstrict_mode\naccept\n}") == ([group], [])


@pytest.mark.parametrize(
    "statement, expected",
    [
        ("nopreempt", {"preemption": {"enabled": False}}),
        ("preempt_delay 300", {"preemption": {"enabled": True, "delay": "5m"}}),
        ("use_vmac", {"mac_address": "Virtual"}),
        ("version 3\nadvert_int 0.25", {"advertisement_interval": "250ms"}),
        ("dont_track_primary", {"ignore_carrier": True}),
        ("strict_mode", {"host_ports": "Closed"}),
        (
            "unicast_src_ip 10.77.0.1\nunicast_peer { 10.77.0.1\n10.77.0.2/24 }",
            {"peers": {"mode": "Unicast", "addresses": ["10.77.0.2"]}},
        ),
        (
            "virtual_routes { src 10.77.0.100 to 0.0.0.0/0 gw 10.77.0.9 no_track }",
            {"routes": ["default via 10.77.0.9 src 10.77.0.100"]},
        ),
        ("virtual_rules { from 10.78.0.0/24 table 2 priority 9 }", {"rules": ["from 10.78.0.0/24 table 2 priority 9"]}),
        (
            "track_interface { eth0\neth1 }",
            {"health_checks": [{"name": "link-eth1", "link": {"interface": "eth1"}, "demotion": "Exclude"}]},
        ),
        (
            "track_interface { eth1 weight -99 }",
            {"health_checks": [{"name": "link-eth1", "link": {"interface": "eth1"}, "demotion": 99, "critical": True}]},
        ),
    ],
)
def test_a_statement_has_a_counterpart(statement: str, expected: dict[str, Any]) -> None:
    [group], left = translate(f"{INSTANCE}{statement}\n}}")
    assert not left
    assert group | expected == group


@pytest.mark.parametrize(
    "script, action",
    [
        ("\"/etc/check.sh 'a b' c\"", {"exec": {"command": ["/etc/check.sh", "a b", "c"]}}),
        ('"pkill -0 ngin"', {"exec": {"command": ["pgrep", "ngin"]}}),
        ('"ping -c 3 -Ieth1 10.77.0.9"', {"exec": {"command": ["ping", "-c", "3", "-Ieth1", "10.77.0.9"]}}),
        ('"curl http://a/?b=1&c=*"', {"exec": {"command": ["curl", "http://a/?b=1&c=*"]}}),
        ("'awk {exit} /run/a'", {"exec": {"command": ["awk", "{exit}", "/run/a"]}}),
        ('"killall -0 haproxy"', {"exec": {"command": ["pgrep", "-x", "haproxy"]}}),
        (
            "\"/bin/sh -c 'kill -0 `cat /run/a.pid`'\"",
            {"exec": {"command": ["/bin/sh", "-c", "test -d /proc/`cat /run/a.pid`/task"]}},
        ),
        ("\"/bin/sh -c 'ss -ltn | grep :80'\"", {"exec": {"command": ["/bin/sh", "-c", "ss -ltn | grep :80"]}}),
        ('"/bin/ping -c 1 -W1 10.77.0.9"', {"ping": {"host": "10.77.0.9"}}),
        ("\"bash -c '</dev/tcp/127.0.0.1/80'\"", {"tcp_socket": {"host": "127.0.0.1", "port": 80}}),
    ],
)
def test_a_script_becomes_a_health_check(script: str, action: dict[str, Any]) -> None:
    text = f"vrrp_script check {{\nscript {script}\ninterval 2\nweight -99\n}}\n{INSTANCE}track_script {{ check }}\n}}"
    [group], left = translate(text)
    assert not left
    settings = {"period": "2s", "timeout": "2s", "failure_threshold": 1, "demotion": 99, "critical": True}
    assert group["health_checks"] == [{"name": "check", **action, **settings}]


def test_a_hook_calls_the_scripts_as_keepalived_does(tmp_path: Path) -> None:
    scripts = (
        'notify "echo any"\nnotify_master "echo \'to master\'"\n'
        'notify_stop "echo stopped"\nnotify_master_rx_lower_pri "echo rival"\n}\n'
    )
    [group], left = translate(INSTANCE + scripts)
    assert not left

    def said(state: str, reason: str, before: str = "INIT") -> list[str]:
        command = [*group["hook"], "web", "51", "eth0", before, state, reason]
        return subprocess.run(command, capture_output=True, text=True, timeout=10, check=True).stdout.splitlines()

    assert said("MASTER", "master-host-dead") == ["to master", "any INSTANCE web MASTER 100"]
    assert said("BACKUP", "better-master") == ["any INSTANCE web BACKUP 100"]
    assert said("INIT", "link-down") == ["any INSTANCE web FAULT 100"]
    assert said("INIT", "closed") == ["stopped", "any INSTANCE web STOP 100"]
    assert said("HANDOVER", "requested") == []
    assert said("MASTER", "no-successor", "HANDOVER") == said("BACKUP", "called-off", "BACKUP") == []
    assert said("MASTER", "split-brain", "MASTER") == said("MASTER", "race", "MASTER") == ["rival"]


@pytest.mark.parametrize(
    "keywords, is_noted",
    [
        (["notify_master"], True),
        (["notify"], True),
        (["notify_backup"], False),
        (["notify_master", "notify_master_rx_lower_pri"], False),
    ],
)
def test_the_import_says_how_to_run_a_script_after_two_masters(tmp_path, capsys, keywords, is_noted) -> None:
    file = tmp_path / "keepalived.conf"
    file.write_text(INSTANCE + "".join(f"{keyword} /bin/true\n" for keyword in keywords) + "}\n")
    assert main(["import", str(file)]) == 0
    assert ("as notify_master_rx_lower_pri" in capsys.readouterr().err) == is_noted


def test_a_script_of_another_user_is_translated_and_reported() -> None:
    [group], left = translate(INSTANCE + 'notify_master "/etc/moved.sh" operator\n}')
    assert "/etc/moved.sh" in group["hook"][2]
    assert left == [(5, "notify_master")]


@pytest.mark.parametrize(
    "command, is_reported",
    [
        ("/usr/bin/su - postgres -c true", True),
        ("sudo -u postgres true", True),
        ("/bin/sh -c 'runuser -u postgres true'", True),
        ("/opt/su/check-sudo su.conf -su www.example.su", False),
    ],
)
def test_a_script_that_switches_the_user_is_reported(command: str, is_reported: bool) -> None:
    check = f'vrrp_script check {{\nscript "{command}"\n}}\n'
    _, left = translate(f'{check}{INSTANCE}track_script {{ check }}\nnotify_master "{command}"\n}}')
    assert left == ([(2, "script"), (9, "notify_master")] if is_reported else [])


def test_addresses_on_other_interfaces_become_groups_that_fail_together() -> None:
    more = "virtual_ipaddress_excluded {\n10.78.0.1/24 dev eth1 label eth1:1\n10.79.0.1/24 dev eth2 noprefixroute\n}\n"
    more += "virtual_routes { default via 10.78.0.9 }\n}\n"
    groups, left = translate(
        INSTANCE + more + INSTANCE.replace("web", "mail").replace("51", "52").replace("100", "101") + "}"
    )
    assert left == [(6, "label")]
    assert [(group["name"], group["vhid"], group["interface"]) for group in groups] == [
        ("web", 51, "eth0"), ("web-eth1", 53, "eth1"), ("web-eth2", 54, "eth2"), ("mail", 52, "eth0"),
    ]  # fmt: skip
    assert [group.get("advert_interface") for group in groups] == [None, "eth0", "eth0", None]
    assert [group.get("sync_group") for group in groups] == ["web", "web", "web", None]
    assert [group.get("routes") for group in groups] == [None, ["default via 10.78.0.9"], None, None]
    assert groups[2]["addresses"] == ["10.79.0.1"]


@pytest.mark.parametrize("statement, device", [("use_vmac", "vrrp.51"), ("use_vmac vip", "vip")])
def test_the_device_of_the_virtual_mac_is_not_an_interface_of_its_own(statement: str, device: str) -> None:
    """The sidecar makes another one, so a group or a route that names this one would wait for it for ever."""
    more = (
        f"virtual_ipaddress_excluded {{ 10.77.0.101/24 dev {device} }}\n"
        f"virtual_routes {{ default via 10.77.0.9 dev {device} }}\n"
    )
    [group], left = translate(f"{INSTANCE}{more}{statement}\n}}")
    assert left == ([(7, "use_vmac")] if device == "vip" else []), "a script may rely on a chosen name"
    assert (group["interface"], group["addresses"]) == ("eth0", ["10.77.0.100/24", "10.77.0.101/24"])
    assert group["routes"] == ["default via 10.77.0.9"]


def test_an_address_that_is_on_two_interfaces_is_reported() -> None:
    """keepalived allows this for link-local addresses. A sidecar has each address only once."""
    [group], left = translate(
        INSTANCE + "virtual_ipaddress_excluded {\nfe80::1/64\nfe80::1/64\nfe80::1/64 dev eth1\n}\n}"
    )
    assert group["addresses"] == ["10.77.0.100/24", "fe80::1/64"]
    assert left == [(8, "virtual_ipaddress_excluded")]


def test_the_members_of_a_sync_group_have_one_priority_and_one_hook() -> None:
    second = INSTANCE.replace("web", "mail").replace("51", "52").replace("100", "101").replace("eth0", "eth1")
    sync = 'vrrp_sync_group both {\ngroup { web mail }\nnotify_master "echo both"\n}\n'
    groups, left = translate(f"{sync}{INSTANCE}priority 150\n}}\n{second}priority 90\n}}")
    assert left == [(15, "priority")]
    assert [(group["sync_group"], group["priority"], "hook" in group) for group in groups] == [
        ("both", 150, True),
        ("both", 150, False),
    ]


@pytest.mark.parametrize("path", CONFIGURATIONS, ids=lambda path: path.stem)
def test_the_marked_lines_of_a_configuration_are_listed(path):
    lines = enumerate(path.read_text().splitlines(), 1)
    marked = [(number, line.split()[-1]) for number, line in lines if " # left: " in line]
    assert translate(path.read_text())[1] == marked
    toml, report = convert_file(path)
    assert "secret" not in toml + str(report.left)


def groups_of(name):
    return translate((Path(__file__).parent / "keepalived" / name).read_text())[0]


def test_a_server_keeps_its_checks():
    [group] = groups_of("print-server.conf")
    queue, spooler = group["health_checks"]
    assert (group["vhid"], group["priority"], group["addresses"]) == (63, 140, ["192.0.2.63/26"])
    assert queue.pop("exec") == {"command": ["/opt/print/probe", "--queue", "first floor"]}
    assert queue == {
        "name": "queue",
        "period": "4s",
        "timeout": "3s",
        "success_threshold": 2,
        "failure_threshold": 5,
        "demotion": 35,
    }
    assert spooler.pop("exec") == {"command": ["pgrep", "-x", "cupsd"]}
    assert spooler == {
        "name": "spooler",
        "period": "1s",
        "success_threshold": 2,
        "failure_threshold": 5,
        "demotion": 45,
        "critical": True,
    }


def test_a_router_keeps_what_has_a_counterpart():
    uplink, library = groups_of("campus-router.conf")
    assert (uplink["addresses"], uplink["routes"], uplink["host_ports"]) == (
        ["198.51.100.2/28"],
        ["10.91.0.0/16"],
        "Closed",
    )
    assert (library["addresses"], library["interface"]) == (["2001:db8:18::1/64"], "copper0")
    assert uplink["sync_group"] == library["sync_group"] == "campus"


def test_a_mistake_costs_only_its_own_line():
    found = [(group["name"], group["vhid"], group["addresses"]) for group in groups_of("mistakes.conf")]
    assert found == [("archive", 1, ["203.0.113.40"]), ("mirror", 41, ["203.0.113.42"]), ("empty", 42, [])]


def test_a_block_without_a_keyword_is_listed():
    assert (1, "brace") in translate("{\n}\n" + INSTANCE + "}")[1]


def test_a_sync_group_may_list_its_members_without_a_block():
    second = INSTANCE.replace("web", "mail").replace("51", "52").replace("100", "101")
    groups, _ = translate(f"vrrp_sync_group both {{\nweb\nmail\n}}\n{INSTANCE}}}\n{second}}}")
    assert [group["sync_group"] for group in groups] == ["both", "both"]


def test_a_typical_file_is_translated_with_one_note() -> None:
    toml, report = convert("/etc/keepalived/keepalived.conf", KEEPALIVED_CONF, host="a", read_files=lambda _: [])
    assert toml == SIDECAR_TOML
    [(line, keyword, why)] = report.left
    assert f"{line.place}: {keyword}: {why}" == (
        "/etc/keepalived/keepalived.conf:27: track_script: If this check fails, keepalived moves the address only to a "
        "host that has a priority above 90 with its weights. kubecarp moves it to any healthy host. Remove the check "
        "if the address should stay"
    )


def test_the_import_command_converts_a_keepalived_file(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    old, new = tmp_path / "keepalived.conf", tmp_path / "sidecar.toml"
    (tmp_path / "conf.d").mkdir()
    (tmp_path / "conf.d/web.conf").write_text(INSTANCE + "authentication {\nauth_pass hunter2\n}\n@b priority 7\n}")
    old.write_text("include conf.d/*.conf\n")
    assert main(["import", str(old), "--config-id", "b"]) == 0
    out, err = capsys.readouterr()
    assert tomllib.loads(out)["group"][0]["priority"] == 7
    assert err.splitlines() == ["Everything was translated"]

    old.write_text("include conf.d/*.conf\nvirtual_server 10.77.0.100 80 {\n}\n")
    assert main(["import", str(old), "-o", str(new)]) == 1
    out, err = capsys.readouterr()
    assert not out
    assert tomllib.loads(new.read_text())["group"]
    assert f"{old}:2: virtual_server: kubecarp does not balance load" in err
    assert "hunter2" not in err + new.read_text()

    for arguments in (
        [str(tmp_path / "missing")],
        [str(tmp_path)],
        ["/dev/zero"],
        [str(new)],
        [str(old), "-o", str(tmp_path)],
    ):
        assert main(["import", *arguments]) == 2
        assert capsys.readouterr().err.startswith("carp-sidecar: /")


def test_a_configuration_that_is_replaced_is_kept(tmp_path, capsys):
    old, new = tmp_path / "keepalived.conf", tmp_path / "sidecar.toml"
    old.write_text(INSTANCE + "}")
    for number in (1, 2):
        new.write_text(f"# version {number}")
        for _ in range(2):
            main(["import", str(old), "-o", str(new)])
    kept = {path.name: (path.read_text(), path.stat().st_mode & 0o777) for path in tmp_path.glob("*.bak")}
    assert kept == {"sidecar.toml.1.bak": ("# version 1", 0o600), "sidecar.toml.2.bak": ("# version 2", 0o600)}
    assert "sidecar.toml.2.bak" in capsys.readouterr().err
