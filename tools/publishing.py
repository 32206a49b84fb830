"""Fills in the version, and where to get kubecarp, in the manual and the chart.

``[tool.kubecarp]`` in pyproject.toml names the GitHub account that publishes releases. If it names
none, the pages tell users how to build the files themselves. `make pages` writes these passages.

Run as a program, this module checks that a tag can be published. That needs no installed package.
"""

import argparse
import re
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path

from carp_sidecar import __version__

ROOT = Path(__file__).resolve().parents[1]
_PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())
OWNER: str = _PROJECT["tool"]["kubecarp"]["owner"].lower()
"""The account in lower case. GitHub ignores the case, and the name of an image has no capitals."""
REPOSITORY = f"ghcr.io/{OWNER}/kubecarp" if OWNER else "kubecarp"
"""The chart's default image, without its tag."""
VERSIONED = (
    "Dockerfile",
    "examples/ansible/inventory.yaml",
    "examples/docker/compose.yaml",
    "examples/docker/README.md",
    "examples/kustomize/install/kustomization.yaml",
    "operator/carp_operator/__init__.py",
    "operator/carp_operator/cli/static/pod.py",
    "sidecar/carp_agent/__init__.py",
    "sidecar/carp_detour/__init__.py",
)
"""The files, other than pages and the chart, that repeat the version of ``carp_sidecar``."""
UNVERSIONED = ("examples/argocd/application.yaml", "examples/flux/chart/release.yaml")
"""The files that name the image without a version."""
CHART_FILES = ("charts/kubecarp/Chart.yaml", "charts/kubecarp/values.yaml")
_VERSION = re.compile(
    r'(kubecarp[-_:]|image\.version="|^__version__ = "|"version": ?"|^version: |^appVersion: '
    r"|^kubecarp (?=\S+: the operator))"
    r"\d+\.\d+\.\d+(?:(?:a|b|rc)\d+)?",
    re.MULTILINE,
)
_IMAGE = re.compile(
    r"""
    (?<![\w./-])
    (?:
        (?: docker\.io/library | registry\.example\.com | ghcr\.io/[a-z0-9-]+ ) /kubecarp (?![\w/-])
        | kubecarp (?= :\d+\.\d+\.\d+ )  # before a version
        | kubecarp (?= \n\ +newName: )  # in a kustomization
    )
    """,
    re.VERBOSE,
)
"""The names of the image in a tree without an owner, or with any owner."""
_BEGIN = "<!-- {}: make pages -->\n"
_END = "<!-- end -->\n"

_BUILT = {
    "chart": """\
There is no published image yet. In a clone, build one and push it to a registry from which your \
nodes can pull. Write the name of your registry instead of `registry.example.com`:

```
docker build -t registry.example.com/kubecarp:VERSION .
docker push registry.example.com/kubecarp:VERSION
helm install kubecarp charts/kubecarp --namespace kubecarp-system --create-namespace --set \
image.repository=registry.example.com/kubecarp --wait \\
    --set 'pools.lan.addresses={192.0.2.200-192.0.2.209}'
```
""",
    "kubernetes": """\
## 1. Build the image

There is no published image yet, so build one in the clone. Replace `registry.example.com` with a \
registry from which your nodes can pull.
If the nodes have another processor architecture than your computer, add `--platform linux/amd64` \
or `linux/arm64` to the build.

```
docker build -t registry.example.com/kubecarp:VERSION .
docker push registry.example.com/kubecarp:VERSION
```

## 2. Install the chart

```
helm install kubecarp charts/kubecarp --namespace kubecarp-system --create-namespace --set \
image.repository=registry.example.com/kubecarp --wait
```
""",
    "hosts": """\
Run `make deb` in a clone of this repository to build the package.
Copy `dist/kubecarp_VERSION_all.deb` to two or more hosts with Debian 12, Ubuntu 24.04 or later.
""",
    "files": """\
These files are not published yet. `make deb` and `make rpm` each build one package without root.
`make release`, as root on Debian or Ubuntu, writes all of them to `dist/`.
Its first run installs what it needs and takes a few minutes, longer if it has to build Helm.
""",
    "image": """\
Build the image in a checkout, and push it to a registry from which your nodes can pull.
If the nodes have another processor architecture than your computer, add `--platform linux/amd64` \
or `linux/arm64` to the build.

```
docker build -t registry.example.com/kubecarp:VERSION .
docker push registry.example.com/kubecarp:VERSION
```
""",
}
_PUBLISHED = {
    "chart": """\
```
helm install kubecarp oci://ghcr.io/OWNER/charts/kubecarp --version VERSION --namespace \
kubecarp-system --create-namespace --wait \\
    --set 'pools.lan.addresses={192.0.2.200-192.0.2.209}'
```
""",
    "kubernetes": """\
## 1. Check the cluster

At least two nodes have to be `Ready`:

```
kubectl get nodes
```

## 2. Install the chart

```
helm install kubecarp oci://ghcr.io/OWNER/charts/kubecarp --version VERSION --namespace \
kubecarp-system --create-namespace --wait
```
""",
    "hosts": """\
On Debian 12, Ubuntu 24.04 or later, download `kubecarp_VERSION_all.deb` from [the \
release](https://github.com/OWNER/kubecarp/releases)
to two or more hosts.
""",
    "files": """\
Download the files from [the release](https://github.com/OWNER/kubecarp/releases/tag/vVERSION) \
into a folder `dist`. Or build them:
on Debian or Ubuntu, run `make release` as root in a checkout of kubecarp.
""",
    "image": """\
The nodes pull the image from `ghcr.io/OWNER/kubecarp`, so you can skip this step and the `--set` \
of the next one.
The image is for amd64 and arm64. The image file of the release is only for amd64.

To check that the release workflow has signed the image, run \
[cosign](https://github.com/sigstore/cosign) 3 or later.
The same command checks the chart, `ghcr.io/OWNER/charts/kubecarp:VERSION`.

```
cosign verify ghcr.io/OWNER/kubecarp:VERSION \\
    --certificate-oidc-issuer https://token.actions.githubusercontent.com \\
    --certificate-identity-regexp \
'^https://github\\.com/(?i:OWNER/kubecarp)/\\.github/workflows/release\\.yaml@refs/tags/v'
```
""",
}


def _with_version(path: str) -> str:
    return _VERSION.sub(rf"\g<1>{__version__}", (ROOT / path).read_text())


def page(path: str, owner: str = OWNER) -> str:
    """Return a file with the current version, and with the image and downloads of ``owner``.

    Without an owner, the names of the image stay as they are.
    """
    text = _with_version(path)
    if owner:
        text = _IMAGE.sub(f"ghcr.io/{owner}/kubecarp", text)
    for name, template in (_PUBLISHED if owner else _BUILT).items():
        if _BEGIN.format(name) in text:
            passage = template.replace("OWNER", owner).replace("VERSION", __version__)
            text = with_passages(text, {name: passage})
    return text


def with_passages(text: str, passages: dict[str, str]) -> str:
    """Put each passage between the marker with its name and the next end marker."""
    for name, passage in passages.items():
        marker = _BEGIN.format(name)
        start = text.index(marker) + len(marker)
        text = text[:start] + passage + text[text.index(_END, start) :]
    return text


def chart_file(path: str, repository: str = REPOSITORY) -> str:
    """Return values.yaml or Chart.yaml with the image that releases publish."""
    text = _with_version(path)
    text = re.sub(r"^(  repository: ).*$", rf"\g<1>{repository}", text, flags=re.MULTILINE)
    return re.sub(
        r"^(      image: ).*$", rf"\g<1>{repository}:{__version__}", text, flags=re.MULTILINE
    )


def _release_errors(tag: str, account: str) -> Iterator[str]:
    """Yield the reasons why ``account`` cannot publish this tree under ``tag``."""
    if tag != f"v{__version__}":
        yield f"The tag is {tag}, but sidecar/carp_sidecar/__init__.py has version {__version__}."
    if account.lower() != OWNER:
        yield f'Set owner = "{account}" in pyproject.toml, and run `make pages`.'
    changelog = (ROOT / "CHANGELOG.md").read_text()
    if __version__ not in re.findall(r"^## (\S+)", changelog, re.MULTILINE):
        yield f"CHANGELOG.md has no section for {__version__}."
    if f"## {__version__} (unreleased)" in changelog:
        yield f"CHANGELOG.md calls {__version__} unreleased. Give its section a date."
    for path in CHART_FILES:
        if (ROOT / path).read_text() != chart_file(path):
            yield f"{path} has another version or image. Run `make pages`."


def main() -> int:
    """Print why a tag cannot be published, and return the exit code."""
    parser = argparse.ArgumentParser(description="Checks that a tag can be published.")
    parser.add_argument("tag", help="the tag of the release, such as v1.2.3")
    parser.add_argument("account", help="the account on GitHub that has the repository")
    options = parser.parse_args()
    errors = list(_release_errors(options.tag, options.account))
    for error in errors:
        print(error, file=sys.stderr)
    return 1 if errors else 0


if __name__ == "__main__":
    sys.exit(main())
