"""Parses the nodes for ``kubectl carp render``, from ``--node`` and from ``--node-file``. No IO.

The name of a node's interface is optional. Without it, the daemon on the node finds the interface
by its subnet.
"""

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from ipaddress import IPv4Interface, IPv6Interface, ip_interface
from typing import Any

from carp_operator.api.errors import BadObject, OperatorError
from carp_operator.api.node import read_node
from carp_operator.cli.static.manifests import Document

_HOSTNAME_LABEL = "kubernetes.io/hostname"
_NAME = re.compile(r"[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?")
_INTERFACE = re.compile(r"[^\s/@,]{1,15}")
_SYNTAX_HINT = (
    "write NAME=ADDRESS/PREFIX@INTERFACE, "
    "such as cp-1=10.0.0.11/24@eth0; PREFIX and @INTERFACE may be left out"
)


@dataclass(frozen=True, slots=True)
class NodeAddress:
    """One address of a node. ``interface`` is empty if the user has not named it."""

    address: IPv4Interface | IPv6Interface
    prefixed: bool
    """Whether the user gave the prefix length. If not, it has to be guessed."""
    interface: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class StaticNode:
    """A node as the user describes it."""

    name: str
    addresses: tuple[NodeAddress, ...]
    labels: Mapping[str, str] = field(default_factory=dict)
    virtual: tuple[str, ...] = ()
    """The virtual IPs that the Node object lists because the node currently holds them."""


def parse_node(text: str) -> StaticNode:
    """Parse the value of ``--node``. Raises ValueError with a message for the user."""
    name, equals_sign, addresses = text.partition("=")
    if not equals_sign or not _NAME.fullmatch(name):
        raise ValueError(f"{text!r} does not describe a node; {_SYNTAX_HINT}")
    return StaticNode(
        name=name,
        addresses=tuple(map(_parse_address, addresses.split(","))),
        labels={_HOSTNAME_LABEL: name},
    )


def _parse_address(text: str) -> NodeAddress:
    address, at_sign, interface = text.strip().partition("@")
    try:
        parsed = ip_interface(address)
    except ValueError:
        raise ValueError(f"{address!r} is not an IP address; {_SYNTAX_HINT}") from None
    if at_sign and not _INTERFACE.fullmatch(interface):
        raise ValueError(f"{interface!r} cannot be the name of an interface; {_SYNTAX_HINT}")
    return NodeAddress(parsed, "/" in address, interface)


def read_node_documents(
    documents: Iterable[Document], virtual: Collection[str] = ()
) -> list[StaticNode]:
    """Parse the documents of ``--node-file``. Raises OperatorError.

    Each is either a Node object, as ``kubectl get nodes -o yaml`` prints it, or a short form with
    name, addresses and labels. ``virtual`` lists the virtual IPs of all groups.
    """
    nodes = []
    for document in documents:
        keys = document.body.keys()
        if document.body.get("kind") == "Node":
            nodes.append(_read_node_object(document, virtual))
        elif keys - {"labels"} == {"name", "addresses"}:
            nodes.append(_read_short_form(document))
        else:
            raise OperatorError(
                f"{document.place}: a Node object is needed, or name: and addresses: (and labels:)"
            )
    return nodes


def _read_node_object(document: Document, virtual: Collection[str]) -> StaticNode:
    try:
        node = read_node(document.body)
    except BadObject as error:
        raise OperatorError(f"{document.path}: {error}") from error
    if not _NAME.fullmatch(node.name.lower().replace("_", "-")):  # It becomes the name of a folder.
        raise OperatorError(
            f"{document.path}: {node.name!r} cannot be the name of a node; "
            "use letters, digits, - and ."
        )
    own = [address for address in node.addresses if address not in virtual]
    # A cloud controller lists a virtual IP among the addresses of the node that holds it, and we
    # leave it out.
    # But if the node has no other address of that family, the address must be the node's own. We
    # then keep it, so that the group is rejected for using a node's address.
    own_families = {":" in address for address in own}
    virtual_here = tuple(
        address
        for address in node.addresses
        if address in virtual and (":" in address) in own_families
    )
    # A Node lists its addresses without a prefix length.
    addresses = tuple(
        NodeAddress(ip_interface(address), prefixed=False)
        for address in node.addresses
        if address not in virtual_here
    )
    return StaticNode(name=node.name, addresses=addresses, labels=node.labels, virtual=virtual_here)


def _read_short_form(document: Document) -> StaticNode:
    """Parse a document that has only name, addresses and labels."""
    name = document.body.get("name")
    addresses = document.body.get("addresses")
    if isinstance(name, bool):  # such as "no" or "on"
        raise OperatorError(
            f"{document.path}: YAML reads the name of a node as {name}; write it in quotes"
        )
    texts = [addresses] if isinstance(addresses, str) else addresses
    if not isinstance(texts, list) or not all(isinstance(text, str) for text in texts):
        raise OperatorError(
            f"{document.path}: addresses of {name} must be a list of texts, "
            "such as [10.0.0.11/24@eth0]"
        )
    try:
        node = parse_node(f"{name}={','.join(texts)}")
    except ValueError as error:
        raise OperatorError(f"{document.path}: {error}") from error
    raw_labels: Any = document.body.get("labels") or {}
    if not isinstance(raw_labels, Mapping):
        raise OperatorError(f"{document.path}: labels of {name} must be a table of texts")
    labels = {str(key): _label_text(value) for key, value in raw_labels.items()}
    return StaticNode(name=node.name, addresses=node.addresses, labels={**node.labels, **labels})


def _label_text(value: object) -> str:
    """Turn an unquoted label value into text. ``str`` would give "True" and "None"."""
    if isinstance(value, bool):
        return str(value).lower()
    return "" if value is None else str(value)
