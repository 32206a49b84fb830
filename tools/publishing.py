"""Fills in the version, and where to get kubecarp, in the manual and the chart.

``[tool.kubecarp]`` in pyproject.toml names the GitHub account that publishes releases. If it names
none, the pages tell users how to build the files themselves. `make pages` writes these passages.
"""

import re
import tomllib
from pathlib import Path

from carp_sidecar import __version__

ROOT = Path(__file__).resolve().parents[1]
OWNER: str = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["kubecarp"]["owner"]
REPOSITORY = f"ghcr.io/{OWNER}/kubecarp" if OWNER else "kubecarp"
"""The chart's default image, without its tag."""
VERSIONED = (
    "Dockerfile",
    "examples/ansible/inventory.yaml",
    "examples/docker/compose.yaml",
    "examples/kustomize/install/kustomization.yaml",
    "operator/carp_operator/__init__.py",
    "sidecar/carp_agent/__init__.py",
    "sidecar/carp_detour/__init__.py",
)
"""The files, other than pages and the chart, that repeat the version of ``carp_sidecar``."""
_VERSION = re.compile(
    r'(kubecarp[-_:]|image\.version="|^__version__ = "|"version": ?"|^version: |^appVersion: )'
    r"\d+\.\d+\.\d+(?:(?:a|b|rc)\d+)?",
    re.MULTILINE,
)
_BEGIN = "<!-- {}: make pages -->\n"
_END = "<!-- end -->\n"

_BUILT = {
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
""",
}


def _with_version(path: str) -> str:
    return _VERSION.sub(rf"\g<1>{__version__}", (ROOT / path).read_text())


def page(path: str, owner: str = OWNER) -> str:
    """Return a file with the current version, and the passages about downloads for ``owner``."""
    text = _with_version(path)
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
