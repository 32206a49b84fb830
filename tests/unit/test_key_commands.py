"""The commands that create and copy a key replace no file."""

import re
import subprocess

import pytest

from carp_sidecar.cli import build_parser
from carp_sidecar.importer.keepalived.command import convert
from lab.documentation import ROOT, code_blocks
from unit.sidecar.importer.translation import INSTANCE

STEPS = [
    (code_blocks("docs/tutorials/two-hosts.md", "4. Create a key")[0], "key"),
    (code_blocks("docs/how-to/maintenance.md", "The key of Linux hosts")[0], "key.new"),
]
# Each host is a folder, and every new key is different.
STAND_INS = 'ssh() { (cd ../b; sh -c "$2"); }; carp-sidecar() { echo $$; }'


@pytest.mark.parametrize("step, name", STEPS, ids=["first", "rotation"])
def test_the_step_copies_only_the_key_and_replaces_none(tmp_path, step, name):
    commands = step.replace("/etc/kubecarp", ".")
    a, b = tmp_path / "a", tmp_path / "b"
    for host in (a, b):
        host.mkdir()
        (host / "sidecar.toml").write_text(host.name)

    def paste():
        subprocess.run(["bash", "-c", f"{STAND_INS}\n{commands}"], cwd=a, timeout=30, check=False)
        return (a / name).read_text(), (b / name).read_text()

    key, copy = paste()
    assert copy == key != ""
    assert (b / name).stat().st_mode & 0o777 == 0o600
    assert (b / "sidecar.toml").read_text() == "b"
    assert paste() == (key, key)
    (a / name).unlink()
    assert paste()[1] == key


def test_every_command_that_writes_a_key_refuses_an_existing_file():
    parser, commands = build_parser()
    texts = [parser.format_help(), commands["key"].format_help()]
    texts.append(convert("old", INSTANCE + "}", host="a", read_files=lambda _: [])[0])
    for pattern in ("README.md", "docs/**/*.md", "examples/**/*.md"):
        texts += [page.read_text() for page in ROOT.glob(pattern)]
    lines = re.findall(r"(?m)^.*(?:carp-sidecar key >|> \S*key\b|scp .*\bkey\b).*", "\n".join(texts))
    assert len(lines) > 8
    assert [line for line in lines if "set -C" not in line] == []
