"""The YAML that we print means the same to real kubectl, to Helm and to our own reader."""

import base64
import itertools
import json
import random
import subprocess

import pytest

from carp_operator.cli.static.manifests import read_documents
from carp_operator.yaml_output import yaml_text
from tools.programs import find

WORDS = [
    "y",
    "Y",
    "n",
    "N",
    "yes",
    "No",
    "on",
    "OFF",
    "true",
    "null",
    "~",
    ".inf",
    "-.Inf",
    ".nan",
    "<<",
    "=",
    "---",
    "...",
    "2026-1-2",
    "T3:4:5Z",
    "0x",
    "0X",
    "0o",
    "0b",
]
SIGNS = [*"0178_.+-eExXbBoOf:", *" \t\n\r#&*!|>'\"%@`,?[]{}\\\x00\x1b\x7f\x85\xa0é\u2028\u202e\ufeff\U0001f41f"]


def texts():
    """All short texts that resemble a number, and seeded longer ones of any kind."""
    chance = random.Random(170)
    short = ("".join(one) for size in range(4) for one in itertools.product("018_.+-exXbo", repeat=size))
    numbers = ("".join(chance.choices(SIGNS[:18], k=chance.randint(4, 7))) for _ in range(1500))
    mixed = ("".join(chance.choices(WORDS + SIGNS, k=chance.choice([2, 3, 5, 90]))) for _ in range(1500))
    return sorted({"4512e07", "1.10", "2026-1-2T3:4:5Z", *WORDS, *SIGNS, *short, *numbers, *mixed})


@pytest.fixture(scope="module")
def data():
    """Each text is a key and a value."""
    return {text: [text] for text in texts()} | {"others": [0, -8, 0.5, 1e-07, True, False]}


def output_of(folder, program, *words):
    done = subprocess.run(
        [find(program), *words], cwd=folder, env={"HOME": str(folder)}, capture_output=True, timeout=60, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.needs("kubectl")
def test_kubectl_and_our_reader_get_each_value_back(data, tmp_path):
    body = {"apiVersion": "example.org/v1", "kind": "Sample", "metadata": {"name": "0800"}, "spec": data}
    (tmp_path / "sample.yaml").write_text(yaml_text(body))
    printed = output_of(tmp_path, "kubectl", "patch", "--local", "-f=sample.yaml", "--type=json", "-p=[]", "-o=json")
    assert json.loads(printed) == body
    assert [one.body for one in read_documents([str(tmp_path / "sample.yaml")], pytest.fail)] == [body]


@pytest.mark.needs("helm4")
def test_helm_gets_each_value_back(data, tmp_path):
    (tmp_path / "templates").mkdir()
    (tmp_path / "templates/values.yaml").write_text("values: {{ toJson .Values | b64enc }}")
    (tmp_path / "Chart.yaml").write_text(yaml_text({"apiVersion": "v2", "name": "sample", "version": "1.0.0"}))
    (tmp_path / "values.yaml").write_text(yaml_text({"data": data}))
    printed = output_of(tmp_path, "helm4", "template", ".")
    assert json.loads(base64.b64decode(printed.split()[-1]))["data"] == data
