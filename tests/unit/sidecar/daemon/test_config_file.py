"""Configuration files as `check` reads them: which interface they mean, and who may read the keys in them."""

import re
from pathlib import Path

import pytest

from carp_sidecar.cli import main

CONFIG = """
[[group]]
name = "intranet"
vhid = 1
interface = "lo"
addresses = ["172.27.27.13"]
authentication = { mode = "Strict", key_file = "key" }
"""


@pytest.fixture
def config(tmp_path: Path) -> Path:
    key, path = tmp_path / "key", tmp_path / "sidecar.toml"
    key.touch(mode=0o600)
    key.write_text("9f" * 32 + "\n")
    path.write_text(CONFIG)
    return path


def test_check_validates_interface_patterns(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    text = config.read_text()
    config.write_text(text.replace('interface = "lo"', 'interface_pattern = "^l"'))
    assert main(["check", str(config)]) == 0
    assert "^l" in (out := capsys.readouterr().out)
    assert "no such interface" not in out
    config.write_text(text.replace('interface = "lo"', 'interface_pattern = "^vmx9"'))
    assert main(["check", str(config)]) == 0
    assert "no such interface here yet" in capsys.readouterr().out
    config.write_text(text.replace('interface = "lo"', 'interface = "lo"\ninterface_pattern = "(a+)+"'))
    assert main(["check", str(config)]) == 2
    problems = capsys.readouterr().out.splitlines()[:-1]
    assert [problem.partition(": ")[0] for problem in problems] == ["group[0].interface_pattern"] * 2
    assert problems[1].endswith("interface is given too; keep one of them")


def test_keys_in_a_file_for_everybody_are_refused(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    config.write_text(re.sub("key_file = .*", f'key = "{"9f" * 32}" }}', config.read_text()))
    for mode, code in ((0o644, 2), (0o602, 2), (0o640, 0), (0o600, 0)):
        config.chmod(mode)
        assert main(["check", str(config)]) == code
        error = f"{config}: holds keys and can be read by everybody (mode {mode:04o}); run: chmod o= {config}\n"
        assert (error in capsys.readouterr().out) is (code == 2)
