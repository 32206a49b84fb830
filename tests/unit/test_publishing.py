"""A fork that sets ``owner`` names the image that its releases publish, and the workflows are safe to run."""

import os
import re
import shutil
import subprocess
import sys

import pytest
import yaml

from carp_sidecar import __version__
from tools.image import full_name
from tools.publishing import ROOT

PUBLISHED = "ghcr.io/example/kubecarp"
TAG = f"v{__version__}"
WORKFLOWS = {path.stem: yaml.safe_load(path.read_text()) for path in (ROOT / ".github/workflows").iterdir()}


def run(fork, *command, **variables):
    environment = os.environ | {"PYTHONPATH": f"{fork}/operator:{fork}/sidecar", "COLUMNS": "200"} | variables
    return subprocess.run(command, cwd=fork, env=environment, capture_output=True, text=True, timeout=120, check=False)


def python(fork, *arguments):
    result = run(fork, sys.executable, *arguments)
    assert result.returncode == 0, result.stderr
    return result.stdout


def set_owner(fork, owner):
    project = fork / "pyproject.toml"
    project.write_text(re.sub(r'(?m)^owner = ".*?"', f'owner = "{owner}"', project.read_text()))


def first_step(fork, tag=TAG, account="Example"):
    script = WORKFLOWS["release"]["jobs"]["release"]["steps"][1]["run"]
    path = f"{sys.prefix}/bin:{os.environ['PATH']}"
    return run(fork, "bash", "-ec", script, PATH=path, GITHUB_REF_NAME=tag, GITHUB_REPOSITORY_OWNER=account)


@pytest.fixture(scope="module")
def fork(tmp_path_factory):
    """A copy of the project after `make pages` for the account Example. It had another owner before."""
    folder = tmp_path_factory.mktemp("fork")
    for name in ("charts", "docs", "examples", "operator", "sidecar", "tools"):
        shutil.copytree(ROOT / name, folder / name)
    for name in ("Dockerfile", "README.md", "pyproject.toml"):
        shutil.copy(ROOT / name, folder)
    (folder / "CHANGELOG.md").write_text(f"## {__version__}\n")
    for owner in ("up-stream", "Example"):
        set_owner(folder, owner)
        python(folder, "-m", "tools.pages")
    python(folder, "-m", "tools.chart_files")
    return folder


@pytest.mark.slow
def test_the_image_file_and_both_commands_for_static_pods_name_the_published_image(fork):
    assert python(fork, "-c", "import tools.image; print(tools.image.KUBECARP)") == f"{PUBLISHED}:{__version__}\n"
    program = "from carp_operator.scripts import kubectl_carp; kubectl_carp()"
    for command in ("static-pod", "render"):
        assert f" {PUBLISHED}:{__version__})" in python(fork, "-c", program, command, "--help")


def test_a_runtime_takes_a_name_without_a_registry_for_one_of_docker_hub():
    assert full_name("kubecarp", "1.2.3") == "docker.io/library/kubecarp:1.2.3"


@pytest.mark.slow
def test_pages_examples_and_chart_name_no_other_image(fork):
    image = re.compile(
        r"(?<![\w./-])[\w./-]*(?<!charts/)kubecarp(?=:\d)|(?:repository[:=]|newName:) ?([\w./-]*kubecarp)\b"
    )
    files = [path for name in ("charts", "docs", "examples") for path in (fork / name).rglob("*")]
    texts = {path: path.read_text() for path in [fork / "README.md", *files] if path.suffix in (".md", ".yaml")}
    names = {(path.name, match[1] or match[0]) for path, text in texts.items() for match in image.finditer(text)}
    assert {(file, name) for file, name in names if name != PUBLISHED} == set()
    assert {"control-plane.md", "compose.yaml", "values.yaml", "application.yaml"} <= {file for file, _ in names}
    assert [path.name for path, text in texts.items() if re.search(r"up-stream|ghcr\.io/Example", text)] == []


def test_kustomize_selects_the_published_image(fork):
    (image,) = yaml.safe_load((fork / "examples/kustomize/install/kustomization.yaml").read_text())["images"]
    assert image["name"] == PUBLISHED


@pytest.mark.parametrize("account", ["Example", "example"])
def test_the_workflow_accepts_the_account_in_any_case(fork, account):
    result = first_step(fork, account=account)
    assert (result.returncode, result.stderr) == (0, "")


def test_the_workflow_names_a_wrong_tag_and_a_wrong_account(fork):
    result = first_step(fork, tag="v98.7.6", account="Other")
    assert result.returncode == 1
    tag, account = result.stderr.splitlines()
    assert "v98.7.6" in tag
    assert "Other" in account


@pytest.mark.parametrize(
    "path, text",
    [
        ("CHANGELOG.md", f"## {__version__}rc1\n"),
        ("CHANGELOG.md", f"## {__version__} (unreleased)\n"),
        ("charts/kubecarp/values.yaml", "image:\n  repository: kubecarp\n"),
    ],
)
def test_the_workflow_names_a_file_that_was_not_prepared(fork, path, text):
    prepared = (fork / path).read_text()
    (fork / path).write_text(text)
    try:
        result = first_step(fork)
    finally:
        (fork / path).write_text(prepared)
    assert result.returncode == 1
    assert path in result.stderr


def test_only_a_job_that_waits_for_the_tests_may_publish():
    workflow = WORKFLOWS["release"]
    assert workflow["permissions"] == {"contents": "read"}
    assert workflow["jobs"]["test"]["uses"] == "./.github/workflows/test.yaml"
    (publishing,) = (job for job in workflow["jobs"].values() if "permissions" in job)
    assert set(publishing["needs"]) == {"test", "acceptance", "release"}


def test_a_test_that_cannot_run_stops_a_release():
    for job in *WORKFLOWS["test"]["jobs"].values(), *WORKFLOWS["acceptance"]["jobs"].values():
        (command,) = (step["run"] for step in job["steps"] if "make " in step.get("run", ""))
        assert command.startswith("sudo env CI=true ")


def test_the_weekly_workflow_runs_every_part_of_make_acceptance():
    (parts,) = re.findall(r"^ACCEPTANCE_PARTS := (.*)", (ROOT / "Makefile").read_text(), re.MULTILINE)
    assert WORKFLOWS["acceptance"]["jobs"]["acceptance"]["strategy"]["matrix"]["part"] == parts.split()


def test_every_action_is_pinned_to_a_commit():
    steps = [step for one in WORKFLOWS.values() for job in one["jobs"].values() for step in job.get("steps", [])]
    actions = {step["uses"] for step in steps if "uses" in step}
    assert actions
    assert {action for action in actions if not re.search(r"@[0-9a-f]{40}$", action)} == set()
