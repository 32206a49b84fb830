"""Declares the requests of the sidecar's control socket, for its clients and for its server.

A client builds a request from its type, so that the type checker knows the fields::

    connection.ask(**WakeRequest(command="wake", addresses=["192.0.2.1"]))

The client omits a field whose value is None. A request without ``group`` concerns all groups.
To add a command, declare it here, list it in ``ControlRequest``, and handle it in
``carp_sidecar/console/control.py``. The manual describes the user's commands under "The control
socket".
"""

from typing import Literal, NotRequired, TypedDict, get_args


class StatusRequest(TypedDict):
    """Asks the sidecar for the status of one group, or of all groups."""

    command: Literal["status"]
    group: NotRequired[str | None]


class WatchRequest(TypedDict):
    """Asks for the status, and subscribes to all later events."""

    command: Literal["watch"]


class ReloadRequest(TypedDict):
    """Makes the sidecar read its configuration again. The result is ``config`` of the status."""

    command: Literal["reload"]


class HandoverRequest(TypedDict):
    """Makes a master pass its addresses to the member ``to``, or to the best backup."""

    command: Literal["handover"]
    group: NotRequired[str | None]
    to: NotRequired[str | None]
    force: NotRequired[bool | None]


class DemoteRequest(TypedDict):
    """Demotes the host by ``amount``, or excludes it from the election."""

    command: Literal["demote"]
    group: NotRequired[str | None]
    amount: NotRequired[int | None]
    exclude: NotRequired[bool | None]


class UndemoteRequest(TypedDict):
    """Returns the host to the election, by undoing the commands ``demote`` and ``resign``."""

    command: Literal["undemote"]
    group: NotRequired[str | None]


class ResignRequest(TypedDict):
    """Takes the host out of the election without waiting for a successor."""

    command: Literal["resign"]
    group: NotRequired[str | None]


class WakeRequest(TypedDict):
    """Makes the sidecar send TCP keep-alives to the clients of up to 1024 virtual IPs.

    A client whose connection is lost then gets a reset for its reply. The sidecar answers the
    request at once, and repeats the keep-alives until each client has replied. While two members
    are master, the keep-alives are postponed.
    """

    command: Literal["wake"]
    addresses: list[str]


class WakeResult(TypedDict):
    """The virtual IPs of a ``WakeRequest`` for which the sidecar has a client list."""

    addresses: list[str]


class OutdatedRequest(TypedDict):
    """Demotes the host in exactly these groups, because its configuration or Services are stale.

    The demotion is not saved, so it ends when the sidecar restarts.
    """

    command: Literal["outdated"]
    groups: list[str]


class LocalPodsRequest(TypedDict):
    """Tells the sidecar which virtual IPs have a ready pod on this node.

    The sidecar can then run its health checks for local pods less often. Each list takes up to 1024
    addresses. The request applies until its connection ends, or any client sends the next one.
    """

    command: Literal["local-pods"]
    addresses: list[str]
    without: NotRequired[list[str]]
    """The virtual IPs that have no ready pod on this node."""


ControlRequest = (
    StatusRequest
    | WatchRequest
    | ReloadRequest
    | HandoverRequest
    | DemoteRequest
    | UndemoteRequest
    | ResignRequest
    | WakeRequest
    | OutdatedRequest
    | LocalPodsRequest
)

FIELDS: dict[str, set[str]] = {
    command: request.__annotations__.keys() - {"command"}
    for request in get_args(ControlRequest)
    for command in get_args(request.__annotations__["command"])
}
"""The commands, each with the other fields that its request may have."""
