"""Files as people really save them. Each gives the same result as a clean file, or an error that names the cause."""

import json
import os
import subprocess

import pytest
import yaml

from carp_common.runtime import user_files
from carp_common.runtime.user_files import MB, BadFile, read_text
from carp_operator.kube.api import Api, ApiError
from carp_operator.user_yaml import read_yaml
from carp_protocol.errors import ConfigError
from carp_protocol.settings.user_text import secret_bytes
from carp_sidecar.cli import main
from carp_sidecar.daemon.config_file import load

KEY = "9f" * 32
TOML = """node = "caf\xe9" # the caf\xe9\u2019s \u201cweb\u201d
[[group]]
name = "web"
vhid = 1
addresses = ["192.0.2.10"]
authentication = { mode = "Strict", key_file = "key" }
"""
COMPATIBLE = TOML.replace("Strict", "Compatible")
UNICODE = ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"]


@pytest.fixture
def saved(tmp_path):
    def save(config=TOML, key=KEY, name="sidecar.toml"):
        for file, content in ((name, config), ("key", key)):
            (tmp_path / file).touch(mode=0o600)
            (tmp_path / file).write_bytes(content.encode() if isinstance(content, str) else content)
        return str(tmp_path / name)

    return save


@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("encoding", [*UNICODE, "cp1252"])
def test_encoding_and_line_ends_change_nothing(saved, encoding, line_end):
    config = load(saved(TOML.replace("\n", line_end).encode(encoding)))
    assert config == load(saved())
    assert (config.node, config.notices) == ("caf\xe9", ())


def test_files_of_two_editors_can_be_joined(saved):
    assert load(saved("# gr\xfc\xdfe\r\n".encode("cp1252") + TOML.encode("utf-8-sig") + b"\x1a")) == load(saved())


@pytest.mark.parametrize(
    "plain, pasted, cause",
    [
        ('"Strict"', "\u201cStrict\u201d", "line 6 has typographic quotes"),
        ('10"', "10\u201d", "line 5 has typographic quotes"),
        ("vhid =", "vhid\xa0=", "line 4 has a non-breaking space"),
        ("2.10", "2.10\u200b", r"line 5 has an invisible character \(U\+200B\)"),
        ("vhid", "\0", "not plain text"),
    ],
)
def test_a_pasted_character_is_named(saved, plain, pasted, cause):
    with pytest.raises(ConfigError, match=cause):
        load(saved(TOML.replace(plain, pasted)))


def test_strings_keep_their_characters(saved):
    hook = ("/bin/echo", "\u201cup\u201d", "[." * 200, "\u2013n")
    config = load(saved(f"{TOML}hook = {json.dumps(hook, ensure_ascii=False)}\n"))
    assert config.groups[0].hook == hook
    assert [notice.message for notice in config.notices] == [
        "line 7 has a typographic dash (U+2013); write a plain hyphen (-)"
    ]


@pytest.mark.parametrize("encoding", UNICODE)
def test_a_key_is_the_same_from_every_editor(saved, encoding):
    assert load(saved(key=f"{KEY}\r\n".encode(encoding))).groups[0].authentication.key == bytes.fromhex(KEY)
    config = load(saved(COMPATIBLE, "secret\r\n".encode(encoding)))
    assert config.groups[0].authentication.key == b"secret"
    assert bool(config.notices) == (encoding != "utf-8")


@pytest.mark.parametrize(
    "password, cause",
    [
        (b"secret ", "a space"),
        (b'"secret"', "quotes"),
        (b"secret\xe9", "encoding"),
        (b"secret\xc2\xa0", "non-breaking"),
        (b"secret\rx", "invisible"),
    ],
)
def test_an_odd_password_keeps_its_bytes_and_gets_a_note(saved, capsys, password, cause):
    path = saved(COMPATIBLE, password + b"\n")
    assert load(path).groups[0].authentication.key == password
    assert main(["check", path]) == 0
    note = capsys.readouterr().err
    assert cause in note
    assert "secret" not in note


def test_check_reports_old_spellings(saved, capsys):
    path = saved(TOML + "virtual_mac = true\n")
    assert main(["check", path]) == 0
    assert 'write mac_address = "Virtual"' in capsys.readouterr().err
    assert main(["check", path, "-o", "json"]) == 0
    assert [notice["place"] for notice in json.loads(capsys.readouterr().out)["notices"]] == ["group[0].virtual_mac"]


@pytest.mark.parametrize(
    "name, cause",
    [(".", "a directory"), ("/dev/zero", "a device"), ("pipe", "no program writes"), ("a\0", "characters")],
)
def test_a_path_that_is_not_a_file_is_explained(saved, tmp_path, name, cause):
    os.mkfifo(tmp_path / "pipe")
    with pytest.raises(ConfigError, match=cause):
        load(str(tmp_path / name))
    with pytest.raises(ConfigError, match=cause):
        load(saved(TOML.replace('"key"', json.dumps(name))))


def test_a_pipe_with_a_slow_writer_is_read():
    with subprocess.Popen(["sh", "-c", "sleep 0.4; echo late"], stdout=subprocess.PIPE) as writer:
        assert read_text(f"/dev/fd/{writer.stdout.fileno()}", MB) == "late\n"


@pytest.mark.parametrize(
    "command, silence_s, cause", [(["yes"], 60, "larger than 1 MB"), (["sleep", "100"], 0.01, "silent")]
)
def test_a_pipe_without_an_end_is_refused(monkeypatch, command, silence_s, cause):
    monkeypatch.setattr(user_files, "_SILENCE_S", silence_s)
    with subprocess.Popen(command, stdout=subprocess.PIPE) as writer:
        with pytest.raises(BadFile, match=cause):
            read_text(f"/dev/fd/{writer.stdout.fileno()}", MB)
        writer.kill()


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    "piece, times, cause",
    [
        ("#", 8 * MB + 1, "larger than 8 MB"),
        ("x = {", 100_000, "100 levels"),
        ('"a".', 30_000, "100 levels"),
        ("[],", MB, "500000 tables"),
        ("'a,b' . ", 30_000, "100 levels"),
    ],
)
def test_a_configuration_beyond_a_limit_is_refused(saved, piece, times, cause):
    with pytest.raises(ConfigError, match=cause):
        load(saved(piece * times))


@pytest.mark.parametrize("name, start", [("sidecar.toml", "group = "), ("sidecar.json", '{"group": ')])
@pytest.mark.parametrize("depth", [101, 300, 450, 900, 980, 5000, 100_000])
def test_lists_of_any_depth_are_an_error_of_the_configuration(saved, name, start, depth):
    with pytest.raises(ConfigError):
        load(saved(start + "[" * depth + "]" * depth + "}" * start.count("{"), name=name))


@pytest.mark.parametrize("password", [b"a\0bcdefg", b"\0abcdefg", b"a\0", b"\xff\xfeodd", b"\xe9t\xe9"])
def test_a_binary_password_keeps_its_bytes(password):
    assert secret_bytes(password) == password


def test_a_log_that_begins_with_zeros_is_read_as_utf_8(saved):
    assert list(user_files.read_log(saved(b"\0" * 8 + b"\nline\n", name="a.log")))[-1] == "line\n"


@pytest.mark.parametrize(
    "key, cause", [(f'"{KEY}"', "quotes around it"), (KEY + "\u200b", "invisible"), ("\n" + KEY, "first line is empty")]
)
def test_what_spoils_a_strict_key_is_named(saved, key, cause):
    with pytest.raises(ConfigError, match=cause) as refusal:
        load(saved(key=key))
    assert KEY not in str(refusal.value)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
def test_a_log_that_a_power_cut_damaged_is_read(saved, capsys, encoding):
    change = {"time": "2026-01-01T00:00:00Z", "group": "web", "event": "transition", "from": "BACKUP", "to": "MASTER"}
    log = saved(f"{json.dumps(change)}\r\n\0\0\0".encode(encoding) + b"\xc3", name="a.log")
    assert main(["timeline", "web", log]) == 0
    assert "a took over web" in capsys.readouterr().out


def test_kubeconfigs_from_windows_are_merged(saved, tmp_path):
    contexts = {"current-context": "x", "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}]}
    rest = {
        "clusters": [{"name": "c", "cluster": {"server": "https://192.0.2.1"}}],
        "users": [{"name": "u", "user": {"tokenFile": "key"}}],
    }
    first, second = (
        saved(yaml.safe_dump(contexts).encode("utf-16"), name="first"),
        saved(yaml.safe_dump(rest), name="second"),
    )
    api = Api(f"{first}:{tmp_path}/missing:{second}")
    assert api.server == "https://192.0.2.1"
    assert f"Bearer {KEY}" in api.configuration.api_key.values()


@pytest.mark.parametrize(
    "text, cause",
    [
        ("hello", "not a valid kubeconfig"),
        ("a: [", "line 1"),
        ("a: &a [*a]", "alias"),
        ("current-context: \u201cx\u201d", "quotes"),
    ],
)
def test_a_bad_kubeconfig_gets_an_error_message(saved, text, cause):
    with pytest.raises(ApiError, match=cause):
        Api(saved(text))


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_password_with_a_byte_order_mark_is_decoded_with_a_warning(saved, encoding):
    config = load(saved(COMPATIBLE, "secret\r\n".encode(encoding)))
    keys = config.groups[0].authentication
    assert (keys.key, keys.accept) == (b"secret", ())
    [notice] = config.notices
    assert "save it as plain UTF-8" in notice.message


def test_the_byte_order_mark_does_not_count_towards_the_length_of_a_password(saved):
    keys = load(saved(COMPATIBLE, ("x" * 19).encode("utf-8-sig"))).groups[0].authentication
    assert keys.key == b"x" * 19


def test_the_first_kubeconfig_with_a_name_counts(saved):
    contexts = {"current-context": "x", "contexts": [{"name": "x", "context": {"cluster": "c"}}]}
    clusters = {name: [{"name": "c", "cluster": {"server": f"https://192.0.2.{name}"}}] for name in "12"}
    paths = [saved(yaml.safe_dump(contexts | {"clusters": clusters[name]}), name=name) for name in clusters]
    assert Api(":".join(paths)).server == "https://192.0.2.1"


def test_the_first_current_context_counts(saved):
    def document(name):
        contexts = [{"name": name, "context": {"cluster": name}}]
        clusters = [{"name": name, "cluster": {"server": f"https://{name}.example.org"}}]
        return yaml.safe_dump({"current-context": name, "contexts": contexts, "clusters": clusters})

    paths = [saved(document(name), name=name) for name in ("staging", "production")]
    assert Api(":".join(paths)).server == "https://staging.example.org"


@pytest.mark.parametrize("opening", ["[", "{a: ", "- ", "? "])
def test_a_line_that_is_too_deep_is_refused(saved, opening):
    with pytest.raises(ConfigError, match="line 2: is nested more than 100 levels"):
        read_yaml(saved("\n" + opening * 200))


@pytest.mark.parametrize("line", ["# " + "[" * 200, f'"{"[" * 200}"', "-" * 200, json.dumps([[]] * 200), "[" * 200])
def test_a_long_line_is_not_taken_for_a_deep_one(saved, line):
    assert read_yaml(saved(f"a: |-\n  {line}\n")) == ([{"a": line}], [])
