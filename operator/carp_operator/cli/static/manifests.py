"""Manifests from files: YAML or JSON, one object or many, checked as an API server would check them. Knows files, not clusters.

A problem names its file, the object and the field.
"""

__all__ = ["Document", "Manifest", "read_documents", "read_groups"]

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Network, IPv6Network, ip_network
from pathlib import Path
from typing import Any

import yaml

from carp_common.user_files import UnreadableFile
from carp_operator.api.errors import BadObject, OperatorError
from carp_operator.api.group import CarpGroup, read_group
from carp_operator.api.group_schema import group_crd
from carp_operator.api.names import GROUP, VERSION
from carp_operator.user_yaml import read_yaml
from carp_protocol.errors import ConfigError, Problem

from .schema_check import check, with_defaults

_API_VERSION = f"{GROUP}/{VERSION}"
_SUFFIXES = {".yaml", ".yml", ".json"}


@dataclass(frozen=True, slots=True)
class Document:
    """One object, and the file it is from."""

    path: str
    body: Mapping[str, Any]

    @property
    def place(self) -> str:
        """How a problem names it."""
        metadata = self.body.get("metadata")
        name = metadata.get("name") if isinstance(metadata, dict) else None
        return f"{self.path}: {self.body.get('kind') or 'an object without a kind'}{f' {name}' if name else ''}"


@dataclass(frozen=True, slots=True)
class Manifest:
    """A CarpGroup that an API server would accept, and the file it is from."""

    place: str
    group: CarpGroup
    subnets: tuple[IPv4Network | IPv6Network, ...]
    """Those of the addresses that are written with a prefix length."""


def read_documents(paths: Iterable[str], note: Callable[[Problem], None]) -> list[Document]:
    """Every object in these files or folders; ``-`` is standard input, and a List is what is in it. Raises ConfigError or OperatorError.

    ``note`` gets the lines with characters that were probably not meant.
    """
    found = []
    for path in paths:
        for file in _files(path):
            try:
                documents, oddities = read_yaml(file, _Loader)
            except UnreadableFile as error:
                raise OperatorError(f"{file} {error.sentence}") from error
            for oddity in oddities:
                note(oddity)
            found += [Document(file, body) for body in _objects(file, documents)]
    return found


def read_groups(documents: Sequence[Document], mac_address: str | None = None) -> list[Manifest]:
    """The CarpGroups among them, in their order, which counts as their age. Raises ConfigError with every problem.

    ``mac_address`` is for those that choose none.
    """
    problems: list[Problem] = []
    manifests: dict[str, Manifest] = {}
    for position, document in enumerate(documents):
        if document.body.get("kind") != "CarpGroup":
            continue
        found = _check(document)
        problems += found
        if found:
            continue
        subnets = tuple(
            ip_network(text, strict=False)
            for text in document.body["spec"]["addresses"]
            if "/" in text
        )
        manifest = Manifest(document.place, _read_group(document, position, mac_address), subnets)
        if manifest.group.name in manifests:
            problems.append(
                Problem(
                    document.place,
                    f"is in {manifests[manifest.group.name].place.partition(': ')[0]} already",
                )
            )
        manifests[manifest.group.name] = manifest
    if problems:
        raise ConfigError(problems)
    return list(manifests.values())


def _check(document: Document) -> list[Problem]:
    """What an API server would say against it."""
    schema = group_crd()["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    body = document.body
    if body.get("apiVersion") != _API_VERSION:
        return [
            Problem(
                document.place, f"apiVersion is {body.get('apiVersion')!r}; write {_API_VERSION}"
            )
        ]
    metadata = body.get("metadata")
    name = metadata.get("name") if isinstance(metadata, dict) else None
    if name in (None, ""):
        return [Problem(document.place, "metadata.name is missing; give the group a name")]
    if not isinstance(name, str):
        return [Problem(document.place, "metadata.name is not text for YAML; write it in quotes")]
    # The API server knows the fields of metadata, the schema does not.
    checked = {key: value for key, value in body.items() if key not in {"metadata", "status"}} | {
        "metadata": {"name": name}
    }
    shape = {**schema, "properties": {**schema["properties"], "metadata": {"type": "object"}}}
    found = check(shape, with_defaults(shape, checked))
    return [Problem(document.place, str(problem)) for problem in found]


def _read_group(document: Document, position: int, mac_address: str | None) -> CarpGroup:
    metadata = {"name": document.body["metadata"]["name"], "creationTimestamp": f"{position:06}"}
    spec = document.body["spec"]
    if mac_address and spec.keys().isdisjoint(("macAddress", "virtualMAC")):
        spec = spec | {"macAddress": mac_address}
    try:
        return read_group({"metadata": metadata, "spec": with_defaults(_spec_schema(), spec)})
    except BadObject as error:
        raise ConfigError([Problem(document.path, str(error))]) from error


def _spec_schema() -> Mapping[str, Any]:
    spec: Mapping[str, Any] = group_crd()["spec"]["versions"][0]["schema"]["openAPIV3Schema"][
        "properties"
    ]["spec"]
    return spec


# ---- files ----------------------------------------------------------------------------------------------------


def _files(path: str) -> list[str]:
    place = Path(path)
    try:
        if path == "-" or not place.is_dir():
            return [path]
        # macOS puts a file ._NAME of its own beside each file in an archive.
        found = sorted(
            str(file)
            for file in place.iterdir()
            if file.suffix in _SUFFIXES and not file.name.startswith("._")
        )
    except OSError as error:
        raise OperatorError(
            f"{path} cannot be read: {error.strerror}; give the right path"
        ) from error
    if not found:
        raise OperatorError(f"{path} holds no file that ends in {', '.join(sorted(_SUFFIXES))}")
    return found


class _Loader(yaml.SafeLoader):
    """Refuses a key that is written twice, as the API server does. A label such as 1.10 or True stays as it is written."""

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> dict[Hashable, Any]:
        seen: set[Any] = set()
        for key_node, value_node in node.value:
            if not isinstance(key_node, yaml.ScalarNode):
                sentence = (
                    "a list or a table cannot be a key; a {{ template }} has to be filled in first"
                )
                raise yaml.MarkedYAMLError(problem=sentence, problem_mark=key_node.start_mark)
            key = key_node.value
            if key in seen:
                raise yaml.MarkedYAMLError(
                    problem=f"{key} is written twice", problem_mark=key_node.start_mark
                )
            seen.add(key)
            if key == "labels" and isinstance(value_node, yaml.MappingNode):
                value_node.value = [
                    (_as_text(name), _as_text(label)) for name, label in value_node.value
                ]
        return super().construct_mapping(node, deep)


def _as_text(node: yaml.Node) -> yaml.Node:
    if isinstance(node, yaml.ScalarNode) and not node.tag.endswith((":null", ":merge")):
        return yaml.ScalarNode("tag:yaml.org,2002:str", node.value, node.start_mark, node.end_mark)
    return node


def _objects(path: str, documents: Iterable[Any]) -> Iterator[Mapping[str, Any]]:
    for document in documents:
        if not isinstance(document, dict):
            raise ConfigError(
                [
                    Problem(
                        path,
                        "holds something that is not an object; write apiVersion, kind, metadata and spec",
                    )
                ]
            )
        if str(document.get("kind", "")).endswith("List") and isinstance(
            document.get("items"), list
        ):
            yield from _objects(path, document["items"])
        else:
            yield document
