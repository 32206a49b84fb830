"""Reads objects from YAML or JSON files, and validates CarpGroups as an API server would.

Each error names the file, the object and the field.
"""

import re
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Network, IPv6Network, ip_network
from pathlib import Path
from typing import Any

import yaml

from carp_common.runtime.user_files import UnreadableFile
from carp_operator.api.errors import BadObject, OperatorError
from carp_operator.api.group import CarpGroup, read_group
from carp_operator.api.group_schema import group_crd
from carp_operator.api.names import GROUP, VERSION
from carp_operator.cli.static.schema_check import check, with_defaults
from carp_operator.user_yaml import read_yaml
from carp_protocol.errors import ConfigError, Problem

_API_VERSION = f"{GROUP}/{VERSION}"
_SUFFIXES = {".yaml", ".yml", ".json"}


@dataclass(frozen=True, slots=True)
class Document:
    """One object of any kind, and the file that it comes from."""

    path: str
    body: Mapping[str, Any]

    @property
    def place(self) -> str:
        """The file, the kind and the name, with which an error message begins."""
        metadata = self.body.get("metadata")
        name = metadata.get("name") if isinstance(metadata, dict) else None
        kind = self.body.get("kind") or "an object without a kind"
        return f"{self.path}: {kind} {name}" if name else f"{self.path}: {kind}"


@dataclass(frozen=True, slots=True)
class Manifest:
    """A CarpGroup that was read from a file and has passed validation.

    ``place`` is its file, kind and name, for error messages.
    """

    place: str
    group: CarpGroup
    subnets: tuple[IPv4Network | IPv6Network, ...]
    """The subnets of those addresses that are written with a prefix length."""


def read_documents(paths: Iterable[str], note: Callable[[Problem], None]) -> list[Document]:
    """Return all objects in these files and folders. Raises ConfigError or OperatorError.

    The path ``-`` means stdin, and a List is replaced by its items. ``note`` receives a warning for
    each line that contains a misleading character, such as an invisible one or a typographic quote.
    """
    objects = []
    for path in paths:
        for file in _expand_path(path):
            try:
                documents, warnings = read_yaml(file, _Loader)
            except UnreadableFile as error:
                raise OperatorError(f"{file} {error.message}") from error
            for warning in warnings:
                note(warning)
            objects += [Document(file, body) for body in _flatten_lists(file, documents)]
    return objects


def read_groups(documents: Sequence[Document], mac_address: str | None = None) -> list[Manifest]:
    """Return the CarpGroups among the documents. Raises ConfigError with all problems.

    Each group gets a made-up creation time from its position in ``documents``. If the planner later
    finds a conflict between two groups, it prefers the older one, and thus the earlier document.
    ``mac_address`` is the default for groups that do not set ``macAddress``.
    """
    problems: list[Problem] = []
    manifests: dict[str, Manifest] = {}
    for position, document in enumerate(documents):
        if document.body.get("kind") != "CarpGroup":
            continue
        errors = _validate(document)
        problems += errors
        if errors:
            continue
        subnets = tuple(
            ip_network(text, strict=False)
            for text in document.body["spec"]["addresses"]
            if "/" in text
        )
        manifest = Manifest(document.place, _read_group(document, position, mac_address), subnets)
        if duplicate := manifests.get(manifest.group.name):
            other_file = duplicate.place.partition(": ")[0]
            problems.append(Problem(document.place, f"is in {other_file} already"))
        manifests[manifest.group.name] = manifest
    if problems:
        raise ConfigError(problems)
    return list(manifests.values())


def _validate(document: Document) -> list[Problem]:
    """Return the errors for which an API server would reject the CarpGroup."""
    body = document.body
    if body.get("apiVersion") != _API_VERSION:
        message = f"apiVersion is {body.get('apiVersion')!r}; write {_API_VERSION}"
        return [Problem(document.place, message)]
    metadata = body.get("metadata")
    name = metadata.get("name") if isinstance(metadata, dict) else None
    if name in (None, ""):
        return [Problem(document.place, "metadata.name is missing; give the group a name")]
    if not isinstance(name, str):
        return [Problem(document.place, "metadata.name is not a YAML string; write it in quotes")]
    # The schema does not describe metadata, which the API server validates itself. We keep only the
    # name, because a rule of the schema checks its length.
    checked = {key: value for key, value in body.items() if key not in {"metadata", "status"}}
    checked["metadata"] = {"name": name}
    schema = dict(_group_schema())
    schema["properties"] = {**schema["properties"], "metadata": {"type": "object"}}
    problems = check(schema, with_defaults(schema, checked))
    return [Problem(document.place, str(problem)) for problem in problems]


def _read_group(document: Document, position: int, mac_address: str | None) -> CarpGroup:
    metadata = {"name": document.body["metadata"]["name"], "creationTimestamp": f"{position:06}"}
    spec = document.body["spec"]
    # ``virtualMAC`` is the old field that ``macAddress`` has replaced.
    if mac_address and spec.keys().isdisjoint(("macAddress", "virtualMAC")):
        spec = spec | {"macAddress": mac_address}
    spec = with_defaults(_group_schema()["properties"]["spec"], spec)
    try:
        return read_group({"metadata": metadata, "spec": spec})
    except BadObject as error:
        raise ConfigError([Problem(document.path, str(error))]) from error


def _group_schema() -> Mapping[str, Any]:
    schema: Mapping[str, Any] = group_crd()["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    return schema


# ---- files ---------------------------------------------------------------------------------------


def _expand_path(path: str) -> list[str]:
    """Return the YAML and JSON files in a folder, or the path itself if it is not a folder."""
    folder = Path(path)
    try:
        if path == "-" or not folder.is_dir():
            return [path]
        # In an archive, macOS puts a metadata file ._NAME beside each file.
        files = sorted(
            str(file)
            for file in folder.iterdir()
            if file.suffix in _SUFFIXES and not file.name.startswith("._")
        )
    except OSError as error:
        raise OperatorError(
            f"{path} cannot be read: {error.strerror}; give the right path"
        ) from error
    if not files:
        raise OperatorError(f"{path} holds no file that ends in {', '.join(sorted(_SUFFIXES))}")
    return files


class _Loader(yaml.SafeLoader):
    """A YAML loader that rejects duplicate keys, as the API server does.

    It also reads labels as strings, so that a value such as 1.10 or True stays as it is written.
    """

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> dict[Hashable, Any]:
        seen: set[Any] = set()
        for key_node, value_node in node.value:
            if not isinstance(key_node, yaml.ScalarNode):
                # YAML reads an unrendered ``{{ name }}`` as a mapping whose key is a mapping.
                message = (
                    "a list or a mapping cannot be a key; if this is a {{ template }}, render it"
                )
                raise yaml.MarkedYAMLError(problem=message, problem_mark=key_node.start_mark)
            key = key_node.value
            if key in seen:
                raise yaml.MarkedYAMLError(
                    problem=f"{key} is written twice", problem_mark=key_node.start_mark
                )
            seen.add(key)
            if key == "labels" and isinstance(value_node, yaml.MappingNode):
                value_node.value = [
                    (_as_string(name), _as_string(label)) for name, label in value_node.value
                ]
        return super().construct_mapping(node, deep)


def _resolve_as_kubectl() -> None:
    """Give plain values the types that kubectl gives them, where those of PyYAML differ."""
    resolvers = _Loader.yaml_implicit_resolvers = {
        first: [(tag, form) for tag, form in known if not tag.endswith((":timestamp", ":value"))]
        for first, known in yaml.SafeLoader.yaml_implicit_resolvers.items()
    }
    for first in "+-0123456789":  # PyYAML reads 1:20, and some IPv6 addresses, in base 60.
        resolvers[first].insert(0, ("tag:yaml.org,2002:str", re.compile(".*:")))
    _Loader.add_implicit_resolver("tag:yaml.org,2002:bool", re.compile("[yYnN]$"), "yYnN")
    _Loader.bool_values = yaml.SafeLoader.bool_values | {"y": True, "n": False}


_resolve_as_kubectl()


def _as_string(node: yaml.Node) -> yaml.Node:
    if isinstance(node, yaml.ScalarNode) and not node.tag.endswith((":null", ":merge")):
        return yaml.ScalarNode("tag:yaml.org,2002:str", node.value, node.start_mark, node.end_mark)
    return node


def _flatten_lists(path: str, documents: Iterable[Any]) -> Iterator[Mapping[str, Any]]:
    """Yield the objects, with each List replaced by its items."""
    for document in documents:
        if not isinstance(document, dict):
            message = (
                "holds something that is not an object; write apiVersion, kind, metadata and spec"
            )
            raise ConfigError([Problem(path, message)])
        is_list = str(document.get("kind", "")).endswith("List")
        if is_list and isinstance(document.get("items"), list):
            yield from _flatten_lists(path, document["items"])
        else:
            yield document
