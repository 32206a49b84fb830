"""`carp-sidecar timeline` reads logs in the forms in which people have them."""

import gzip
import io
import json
import sys
import tracemalloc

import pytest

from carp_sidecar.cli import main


def transition(second, old, new):
    fields = {"time": f"2026-03-01T12:00:{second:06.3f}Z", "msg": f"{old} -> {new}: why", "group": "web"}
    return json.dumps(fields | {"event": "transition", "from": old, "to": new})


TAKEOVER = transition(5, "BACKUP", "MASTER")
STEP_DOWN = transition(5.1, "HANDOVER", "BACKUP")
TEXT = "2026-03-01 12:00:05.000 INFO    web: BACKUP -> MASTER: why  event=transition from=BACKUP to=MASTER"
NOISE = json.dumps({"time": "2026-03-01T12:00:00.000Z", "msg": "health check web: passed=True"})
WITH_SOURCE = {
    "syslog": lambda line, host: f"Mar  1 12:00:05 {host} carp-sidecar[7]: {line}",
    "short-iso": lambda line, host: f"2026-03-01T12:00:05+0000 {host} carp-sidecar[7]: {line}",
    "RFC 5424": lambda line, host: f"<30>1 2026-03-01T12:00:05Z {host} carp-sidecar 7 - - {line}",
    "json": lambda line, host: json.dumps({"MESSAGE": line, "_HOSTNAME": host}, separators=(",", ":")),
    "kubectl": lambda line, host: f"[pod/{host}/sidecar] 2026-03-01T12:00:05.000000001Z {line}",
}
FORMS = WITH_SOURCE | {
    "no-hostname": lambda line, _: f"Mar 01 12:00:05 carp-sidecar[7]: {line}",
    "json-pretty": lambda line, _: json.dumps({"MESSAGE": line, "_PID": "7"}, indent="\t", separators=(",", " : ")),
    "json-seq": lambda line, _: "\x1e" + json.dumps({"MESSAGE": line}),
    "verbose": lambda line, _: f"Sun 2026-03-01 12:00:05.000001 UTC [s=1]\n    MESSAGE={line}",
    "Docker": lambda line, _: json.dumps({"log": f"{line}\n", "stream": "stdout", "time": "2026-03-01T12:00:05Z"}),
    "colour": lambda line, _: f"\x1b[33m{line}\x1b[0m",
    "power cut": lambda line, _: "\0" * 99 + line + "\0",
    "web page": lambda line, _: line.replace(" ", "\xa0"),
}


@pytest.fixture
def run(tmp_path, monkeypatch, capsys):
    def run_timeline(files):
        monkeypatch.chdir(tmp_path)
        for name, content in files.items():
            (tmp_path / name).write_bytes(content.encode() if isinstance(content, str) else content)
        return main(["timeline", "web", *files]), *capsys.readouterr()

    return run_timeline


def members(output):
    return [row.split()[2] for row in output.splitlines()[3:]]


@pytest.mark.parametrize("line", [TAKEOVER, TEXT], ids=["JSON", "text"])
@pytest.mark.parametrize("form", FORMS)
def test_what_other_programs_put_around_a_line_is_ignored(run, form, line):
    code, output, errors = run({"b.log": f"-- Boot 1 --\n{FORMS[form](line, 'host')}\n"})
    assert (code, output.startswith("b took over web"), output.endswith("MASTER: why\n"), errors) == (0, True, True, "")


@pytest.mark.parametrize("pack", [bytes, gzip.compress])
@pytest.mark.parametrize("encoding, newline", [("utf-8", "\n"), ("utf-8-sig", "\r\n"), ("utf-16", "\r\n")])
def test_compression_encoding_and_line_endings_make_no_difference(run, monkeypatch, pack, encoding, newline):
    content = pack(newline.join([TEXT, NOISE, ""]).encode(encoding))
    assert run({"b.log.gz": content}) == run({"b.log": TEXT})
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(content)))
    assert run({"-": ""})[0] == 0


@pytest.mark.parametrize("form", WITH_SOURCE)
def test_one_file_may_have_the_lines_of_several_members(run, form):
    _, output, _ = run({"all.log": f"{FORMS[form](TAKEOVER, 'lb-2')}\n{FORMS[form](STEP_DOWN, 'lb-1')}\n"})
    assert (output.startswith("lb-2 took over web"), members(output)) == (True, ["lb-2", "lb-1"])


@pytest.mark.parametrize(
    "names, expected",
    [
        (("a.log.2.gz", "a.log"), "a a"),
        (("syslog-20260301", "syslog"), "syslog syslog"),
        (("10.0.0.1", "10.0.0.2"), "10.0.0.1 10.0.0.2"),
    ],
)
def test_rotated_files_belong_to_one_member(run, names, expected):
    assert members(run(dict(zip(names, (TAKEOVER, STEP_DOWN), strict=True)))[1]) == expected.split()


@pytest.mark.parametrize("content", ["", "Mar 1 sshd[1]: hello\n", b"\x28\xb5\x2f\xfd\x00{\xff"], ids=repr)
def test_a_file_in_which_no_line_was_understood_is_named(run, content):
    code, _, errors = run({"a.log": content})
    assert (code, "a.log has no line that kubecarp has written; save" in errors) == (1, True)
    assert run({"a.log": content, "b.log": TAKEOVER})[::2] == (0, errors)
    assert run({"a.log": NOISE})[2].endswith("no failover of group web in a.log\n")


def test_a_damaged_archive_is_an_error(run):
    code, _, errors = run({"a.log.gz": gzip.compress(TAKEOVER.encode())[:-12]})
    assert (code, "a.log.gz is compressed, but cut short or damaged" in errors) == (1, True)


def test_a_large_log_is_not_kept_in_memory(run):
    content = gzip.compress(f"{NOISE}{' ' * 1000}\n".encode() * 20_000 + TAKEOVER.encode(), 1)
    run({"a.log": TAKEOVER})  # This imports the modules.
    tracemalloc.start()
    try:
        assert run({"a.log.gz": content})[0] == 0
        assert tracemalloc.get_traced_memory()[1] < 5_000_000
    finally:
        tracemalloc.stop()
