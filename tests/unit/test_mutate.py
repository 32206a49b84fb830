"""``make mutate`` on a project with one function. Of the other targets, only ``make acceptance`` installs mutmut."""

import os
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

pytestmark = [pytest.mark.acceptance, pytest.mark.skipif(not find_spec("mutmut"), reason="mutmut is not installed")]

MODULE = "sidecar/shop/prices.py"
FILES = {
    "pytest.ini": "[pytest]\npythonpath = sidecar\n",
    MODULE: "def price(is_member):\n    if is_member:\n        return 5\n    return 8\n",
    "tests/test_prices.py": "from shop.prices import price\ndef test_member():\n    assert price(True) == 5\n",
}


@pytest.fixture
def mutate(tmp_path):
    for name, text in FILES.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)

    def run(arguments):
        command = [sys.executable, "-m", "tools.mutate", "--tests", "tests", "--seed", "0", *arguments.split()]
        environment = {"PATH": os.defpath, "PYTHONPATH": str(Path(__file__).parents[2])}
        return subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)

    return run


def test_the_break_of_an_untested_branch_survives_until_it_has_a_test(mutate, tmp_path):
    first = mutate(MODULE)
    assert first.returncode == 0, first.stdout + first.stderr
    assert f"{MODULE}:3: tests/test_prices.py::test_member\n" in first.stdout
    assert f"{MODULE}:4: no test reaches this line\n-    return 8\n+    return 9\n" in first.stdout
    assert first.stdout.endswith("The tests have noticed 1 of 2 breaks.\n")
    assert (tmp_path / MODULE).read_text() == FILES[MODULE]

    with (tmp_path / "tests/test_prices.py").open("a") as tests:
        tests.write("def test_guest():\n    assert price(False) == 8\n")
    second = mutate("--survivors")
    assert second.stdout.startswith("Trying 1 of 2 possible breaks.\n")
    assert second.stdout.endswith("The tests have noticed 2 of 2 breaks.\n")


def test_a_dropped_assignment_a_dropped_condition_and_a_changed_cell_survive_a_weak_test(mutate, tmp_path):
    (tmp_path / MODULE).write_text(
        "PRICES = {'member': 5, 'guest': 8}\n"
        "def price(cart, kind, is_open):\n"
        "    cart['seen'] = kind\n"
        "    return is_open and PRICES[kind]\n"
    )
    (tmp_path / "tests/test_prices.py").write_text(
        "from shop.prices import price\ndef test_member():\n    assert price({}, 'member', True) == 5\n"
    )
    output = mutate(MODULE).stdout
    assert "+    pass\n" in output
    assert "+    return (PRICES[kind])\n" in output
    assert "+PRICES = {'member': 5, 'guest': 5}\n" in output
    assert "+PRICES = {'member': 8, 'guest': 8}\n" not in output


def test_since_breaks_only_the_lines_that_have_changed(mutate, tmp_path):
    for command in ("init", "add .", "-c user.name=test -c user.email=test@example.com commit -m first"):
        subprocess.run(["git", *command.split()], cwd=tmp_path, capture_output=True, check=True)
    (tmp_path / MODULE).write_text(FILES[MODULE].replace("5", "2 + 3"))
    output = mutate(f"{MODULE} --since HEAD").stdout
    assert output.endswith("The tests have noticed 3 of 3 breaks.\n")


def test_a_test_that_has_begun_to_fail_without_a_break_notices_none(mutate, tmp_path):
    trouble = tmp_path / "trouble"
    (tmp_path / "tests/test_prices.py").write_text(
        "import os\nfrom shop.prices import price\n"
        f"def test_member():\n    price(True)\n    assert not os.path.exists('{trouble}')\n"
    )
    mutate(MODULE)
    trouble.touch()
    output = mutate(MODULE).stdout
    assert "tests/test_prices.py::test_member is left out, because it fails without a break.\n" in output
    assert output.endswith("The tests have noticed 0 of 2 breaks.\n")


def test_a_test_that_fails_only_once_notices_no_break(mutate, tmp_path):
    """A busy machine can cause such a failure."""
    trouble = tmp_path / "trouble"
    (tmp_path / "tests/test_prices.py").write_text(
        "import os\nfrom shop.prices import price\n"
        f"def test_member():\n    price(True)\n    if os.path.exists('{trouble}'):\n"
        f"        os.remove('{trouble}')\n        assert False\n"
    )
    mutate(MODULE)
    trouble.touch()
    output = mutate(MODULE).stdout
    assert "tests/test_prices.py::test_member is left out, because it has failed only once.\n" in output
    assert output.endswith("The tests have noticed 0 of 2 breaks.\n")


def test_only_an_edited_test_file_is_profiled_again(mutate, tmp_path):
    mutate(MODULE)
    (tmp_path / "tests/test_guests.py").write_text("def test_sum():\n    assert 1 + 1 == 2\n")
    profiled = [line for line in mutate(MODULE).stdout.splitlines() if line.startswith("Finding out")]
    assert profiled == ["Finding out which lines tests/test_guests.py reaches."]


def test_a_break_that_takes_a_variable_from_a_closure_does_not_end_the_run(mutate, tmp_path):
    (tmp_path / MODULE).write_text("def tariff(euros):\n    return lambda _: int(euros)\nprice = tariff(5)\n")
    assert mutate(MODULE).returncode == 0


@pytest.mark.parametrize(
    "arguments, sentence",
    [
        ("sidecar/shop/costs.py", "There is no file or folder sidecar/shop/costs.py."),
        (f"{MODULE} --tests tests/test_costs.py::test_one", "There is no file or folder tests/test_costs.py."),
        (f"{MODULE}:cost", f"There is no function to break in {MODULE}:cost."),
        ("pytest.ini", "pytest.ini is not a Python file."),
        ("tests/../sidecar", "Give tests/../sidecar as a path from the root of the repository."),
        (f"{MODULE} --since yesterday", "There is no commit yesterday."),
        (f"{MODULE} --count 0", "--count and --seconds must be greater than 0."),
        (f"{MODULE} --seconds 0", "--count and --seconds must be greater than 0."),
    ],
)
def test_bad_input_is_answered_with_one_sentence(mutate, arguments, sentence):
    result = mutate(arguments)
    assert (result.returncode, result.stdout, result.stderr) == (1, "", f"{sentence}\n")
