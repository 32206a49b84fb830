"""The public names of carp_protocol, and their reference page."""

import re
import subprocess
import sys
from typing import get_args

from carp_protocol import api
from lab.documentation import ROOT, code_blocks

PAGE = "docs/reference/library.md"


def run_python(code):
    """Run the code with the standard library alone, and return what it prints."""
    return subprocess.check_output([sys.executable, "-ES", "-c", code], cwd=ROOT / "sidecar", text=True, timeout=60)


def test_the_reference_lists_exactly_the_public_names():
    _, _, table = (ROOT / PAGE).read_text().partition("## Public names")
    assert sorted(re.findall(r"`(\w+)`", table)) == sorted(api.__all__)
    assert {name for name in vars(api) if not name.startswith("_")} == set(api.__all__)


def test_every_effect_is_public():
    effects = {effect.__name__ for effect in get_args(api.Effect)}
    assert "TakeAddresses" in effects
    assert effects <= set(api.__all__)


def test_the_example_prints_what_the_reference_shows():
    code, output = code_blocks(PAGE, "Example")
    assert run_python(code).strip() == output.strip()


def test_importing_the_package_loads_none_of_its_modules():
    loaded = run_python("import sys, carp_protocol; print(*sys.modules)").split()
    assert [name for name in loaded if name.startswith("carp_protocol")] == ["carp_protocol"]
