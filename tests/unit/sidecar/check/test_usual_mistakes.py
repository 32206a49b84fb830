"""``carp-sidecar check`` names the cause of the mistakes that users of keepalived make in a first file."""

import json
import re
import tomllib

import pytest

from carp_protocol.settings.hints import KEEPALIVED_NAMES, TABLE_EXAMPLES
from carp_protocol.settings.table import ACTIONS
from carp_sidecar.cli import main

pytestmark = pytest.mark.usefixtures("fake_root")

GROUP = '[[group]]\nname = "web"\nvhid = 200\naddresses = ["198.51.100.10"]\nauthentication = { key_file = "key" }\n'
CHECK = GROUP + '[[group.health_checks]]\nname = "web"\n'


@pytest.fixture
def check(tmp_path, capsys, monkeypatch):
    """Runs ``check``, asserts its exit code, and returns its messages."""
    monkeypatch.setattr("carp_sidecar.check.command.read_links", lambda: None)
    (tmp_path / "key").touch(0o600)
    (tmp_path / "key").write_text("9f" * 32)

    def run(text, code=2):
        (tmp_path / "sidecar.toml").write_text(text)
        assert main(["check", str(tmp_path / "sidecar.toml"), "-o", "json"]) == code
        found = json.loads(capsys.readouterr().out)["problems" if code else "notices"]
        return "\n".join(f"{one['place']}: {one['message']}" for one in found)

    return run


@pytest.mark.sampled(6)
@pytest.mark.parametrize("action", ["http_get = { port = 80,", "tcp_socket = { port = 80,", "ping = {"])
@pytest.mark.parametrize("host", ["http://127.0.0.1", "127.0.0.1:8080", "db:5432", "[::1]:80", "[::1]", "db/healthz"])
def test_a_host_with_a_scheme_port_or_path_gets_a_note_and_no_error(check, action, host):
    said = check(f'{CHECK}{action} host = "{host}" }}\n', code=0)
    assert re.search(r"health_checks\[0\]\.\w+\.host: .*always fails; write only", said)


@pytest.mark.parametrize("host", ["localhost", "db.example.com", "127.0.0.2", "::1", "fe80::1%eth0", "::ffff:10.0.0.1"])
def test_a_name_or_an_address_gets_no_note(check, host):
    assert check(f'{CHECK}tcp_socket = {{ port = 80, host = "{host}" }}\n', code=0) == ""


@pytest.mark.parametrize(
    "written, advised",
    [
        ("pgrep -x haproxy", ["pgrep", "-x", "haproxy"]),
        ("/usr/bin/pgrep -f 'my server'", ["/usr/bin/pgrep", "-f", "my server"]),
        ("ps ax | grep haproxy", ["sh", "-c", "ps ax | grep haproxy"]),
        ("echo it's", ["sh", "-c", "echo it's"]),
    ],
)
def test_a_command_in_one_string_is_shown_as_a_list(check, written, advised):
    said = check(f'{CHECK}exec = {{ command = ["{written}"] }}\n', code=0)
    assert said.endswith(f"write {json.dumps(advised)}")
    assert "install it" not in said


def test_a_program_may_have_a_space_in_its_path(check, tmp_path):
    (tmp_path / "my hook").touch(0o755)
    assert check(f'{GROUP}hook = ["{tmp_path}/my hook"]\n', code=0) == ""


@pytest.mark.parametrize(
    "text, advised",
    [
        (GROUP + "advert_int = 1", "advertisement_interval"),
        (GROUP + 'virtual_ipaddress = ["198.51.100.11"]', "addresses"),
        (GROUP + 'state = "MASTER"', "priority"),
        (GROUP + 'notify_master = "/bin/true"', "hook"),
        (CHECK + "tcp_socket = { port = 80 }\nfall = 2", "failure_threshold"),
        ("[vrrp_instance.web]\n", "carp-sidecar import"),
    ],
)
def test_a_name_of_keepalived_is_translated_and_not_guessed(check, text, advised):
    said = check(text)
    assert re.search(f"unknown key; it is keepalived's.*{advised}", said)
    assert "did you mean" not in said


def test_an_example_does_not_pass_for_a_translation_of_the_value(check):
    assert "only an example" in check(CHECK + "tcp_socket = { port = 80 }\nweight = -20")


def test_a_typing_error_is_still_guessed(check):
    assert "did you mean 'advert_interface'?" in check(GROUP + 'advert_interfce = "eth1"')


@pytest.mark.sampled(8)
@pytest.mark.parametrize("name", KEEPALIVED_NAMES)
def test_the_setting_that_replaces_a_name_of_keepalived_is_valid(check, name):
    assert KEEPALIVED_NAMES[name] in check(f"{GROUP}{name} = 1")
    _, has_example, example = KEEPALIVED_NAMES[name].partition("write ")
    if not has_example:
        return
    setting, in_check, _ = example.partition(" in a health check")
    (key,) = tomllib.loads(setting)
    text = re.sub(f"^{key} = .*\n", "", CHECK if in_check else GROUP, flags=re.MULTILINE)
    action = "tcp_socket = { port = 80 }" if in_check and key not in ACTIONS else ""
    check(f"{text}{setting}\n{action}".replace("/etc/kubecarp/", ""), code=0)


@pytest.mark.parametrize("key", TABLE_EXAMPLES)
def test_a_value_in_place_of_a_table_gets_an_example_that_works(check, key):
    text = re.sub(f"^{key} = .*\n", "", CHECK if key in ACTIONS else GROUP, flags=re.MULTILINE)
    example = re.search(r"a table is needed here, such as (.*)", check(f"{text}{key} = true"))[1]
    check(text + example.replace("/etc/kubecarp/", ""), code=0)


@pytest.mark.parametrize(
    "line",
    [
        "routes = [192.0.2.10]",
        "routes = [\n  2001:db8::10,\n]",
        "interface = eth0",
        "reset_after = 3s",
        "hook = [/usr/local/bin/moved]",
        "preemption = { delay = 30s }",
    ],
)
def test_a_value_without_quotes_is_explained(check, line):
    assert re.search(r"is not valid TOML: .*line \d.*in quotes", check(f"{GROUP}{line}\n"))


@pytest.mark.parametrize(
    "line",
    [
        'routes = ["a" "b"]',
        'routes = ["a"\npriority = 1',
        "ignore_carrier = True",
        "vhid = 7",
        "priority = 050",
        "[[group]",
        "priority 100",
        "routes = [",
    ],
)
def test_other_syntax_errors_are_not_blamed_on_quotes(check, line):
    said = check(f"{GROUP}{line}\n")
    assert "is not valid TOML" in said
    assert "quotes" not in said


def test_a_key_without_quotes_is_not_printed(check):
    assert "hunter2" not in check(GROUP.replace('key_file = "key"', "key = hunter2"))


@pytest.mark.parametrize("start", ["", "! Configuration File\nglobal_defs {\n}\n"])
def test_a_keepalived_conf_leads_to_import(check, tmp_path, start):
    said = check(start + "vrrp_instance VI_1 {\n  virtual_router_id 51\n}\n")
    assert said.endswith(f"carp-sidecar import {tmp_path}/sidecar.toml")


def test_a_valid_file_may_mention_keepalived(check):
    assert check(f'{GROUP}version = """\nvrrp_instance VI_1 {{\n"""\n', code=0) == ""


IMPORTED = "# Made from /etc/keepalived/keepalived.conf by carp-sidecar import.\n"
TCP_CHECK = CHECK + "tcp_socket = { port = 80 }\n"


def test_a_small_weight_of_an_older_import_gets_a_note(check):
    said = check(f"{IMPORTED}{TCP_CHECK}demotion = 127\n", code=0)
    assert said.startswith("group[0].health_checks[0].demotion: was imported from a small weight")
    assert "add critical = true" in said


@pytest.mark.parametrize(
    "header, lines",
    [
        ("", "demotion = 2"),
        (IMPORTED, ""),
        (IMPORTED, "demotion = 128"),
        (IMPORTED, 'demotion = "Exclude"'),
        (IMPORTED, "demotion = 2\ncritical = true"),
        (IMPORTED, "demotion = 2\ncritical = false"),
    ],
)
def test_a_demotion_that_is_large_or_deliberate_gets_no_note(check, header, lines):
    assert check(f"{header}{TCP_CHECK}{lines}\n", code=0) == ""
