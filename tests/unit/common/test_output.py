"""The text of users stays text in terminals, logs and printed commands, also if the locale knows only ASCII."""

import json
import os
import subprocess
import sys

import pytest

from carp_common.runtime.output import shell_quote

TEXT = "caf\xe9 \u65e5\U0001f511 \x1b[2J\x9b2J\u202e\nnext \udce9"
SIDECAR = "from carp_sidecar.runtime import logs; logs.configure({!r}, 'info'); logging.info(text)"
OPERATOR = SIDECAR.replace("carp_sidecar.runtime", "carp_operator")
AGENT = "from carp_common.runtime.logs import Log; Log().info(text)"


def lines_of(*arguments, encoding):
    environment = os.environ | {"PYTHONIOENCODING": encoding}
    done = subprocess.run([sys.executable, *arguments], env=environment, capture_output=True, timeout=100, check=False)
    lines = (done.stdout + done.stderr).decode().rstrip("\n").split("\n")
    assert all(line.isprintable() and "Traceback" not in line for line in lines), lines
    return lines


@pytest.mark.parametrize("word", [TEXT, "", "a b", "$(echo x)`echo y`", "it's", "it's\n\\n\x01f", "*"])
def test_a_shell_reads_a_quoted_argument_unchanged(word):
    assert shell_quote(word).isprintable()
    assert subprocess.check_output(["bash", "-c", f"printf %s {shell_quote(word)}"]) == os.fsencode(word)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("encoding", ["ascii", "utf-8"])
def test_check_escapes_an_unknown_key_and_the_name_of_its_file(tmp_path, encoding):
    path = tmp_path / TEXT
    path.write_text('"\\u00e9\\u001b[2J\\n" = 1\n')
    problem, summary = lines_of("-m", "carp_sidecar", "check", path, encoding=encoding)
    assert r"\x1b[2J\n" in problem
    assert summary.startswith("1 problem in")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("words", [["-f", TEXT], ["-f", "x", TEXT]], ids=["failure", "usage"])
def test_kubectl_carp_escapes_its_errors(words):
    lines = lines_of("-c", "from carp_operator.cli.main import main; main()", "render", *words, encoding="ascii")
    assert r"\x9b2J\u202e" in "".join(lines)


@pytest.mark.sampled(2)
@pytest.mark.parametrize("program", [SIDECAR, OPERATOR, AGENT], ids=["sidecar", "operator", "agent"])
@pytest.mark.parametrize("text", [TEXT, "caf\xe9 \U0001f511"], ids=["controls", "letters"])
def test_a_json_log_keeps_the_text(program, text):
    [line] = lines_of("-c", f"import logging; text = {text!a}; {program.format('json')}", encoding="ascii")
    assert json.loads(line)["msg"] == text


@pytest.mark.parametrize("program", [SIDECAR, OPERATOR], ids=["sidecar", "operator"])
def test_a_text_log_has_one_line_for_an_event(program):
    [line] = lines_of("-c", f"import logging; text = {TEXT!a}; {program.format('text')}", encoding="ascii")
    assert line.endswith(r"\x1b[2J\x9b2J\u202e\nnext \udce9")
