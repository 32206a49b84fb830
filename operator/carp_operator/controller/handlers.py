"""The handlers that kopf calls. Each passes an event to the cache, and the reconciler then makes one plan for the whole cluster.

There are no handlers for create, update or delete, because the VHID and the ranks of one group depend on all other groups.
So kopf writes no finalizer and no annotation. ``watch.py`` starts kopf.
"""

__all__ = [
    "CONNECT_TIMEOUT_S",
    "GROUPS",
    "QUORUM",
    "RECONNECT_S",
    "SECRET_FIELDS",
    "SERVER_TIMEOUT_S",
    "SERVICES",
    "Memo",
]

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import kopf

from carp_operator.api.names import GROUP, VERSION
from carp_operator.kube.api import PAGE_SIZE

from .cache import Kind

# One run of kopf watches either one namespace or all of them, so each scope has a registry.
GROUPS = kopf.OperatorRegistry()
"""What CarpGroups need. The operator may read Secrets only in its own namespace."""
SERVICES = kopf.OperatorRegistry()
"""What Services of type LoadBalancer need, in all namespaces. It does not run with ``--no-services``."""
QUORUM = kopf.OperatorRegistry()
"""The handlers for ``quorum.py``. With ``--mark-pods`` they run in every replica."""

SECRET_FIELDS = "type!=helm.sh/release.v1"  # noqa: S105  a field selector
"""Helm keeps each release in a Secret of up to 1 MB."""
SERVER_TIMEOUT_S = 300
"""The API server ends each watch after this time, and kopf asks for the next one."""
CONNECT_TIMEOUT_S = 10
RECONNECT_S = 0.5
_BACKOFFS_S = (0.5, 1.0, 2.0, 4.0)
"""kopf repeats a request that was refused after these times. Then it ends, which costs little: everything is listed and watched again."""


@dataclass(frozen=True, slots=True)
class Memo:
    """What kopf passes to every handler as ``memo``."""

    session: kopf.AiohttpSession
    deliver: Callable[[Kind, kopf.RawEvent], None]
    """Passes an event from the thread of kopf to that of the cache."""


class _NoDifferences(kopf.AnnotationsDiffBaseStorage):
    """kopf would copy each object three times, to find differences that only other kinds of handlers need."""

    def build(self, **_: Any) -> kopf.BodyEssence:
        return {}


@kopf.on.startup(registry=GROUPS)
@kopf.on.startup(registry=SERVICES)
@kopf.on.startup(registry=QUORUM)
async def configure(settings: kopf.OperatorSettings, **_: Any) -> None:
    settings.posting.enabled = False
    settings.scanning.disabled = True  # Scanning needs the right to list all CRDs and namespaces.
    settings.process.ultimate_exiting_timeout = (
        None  # It would kill the whole process when only the watches end.
    )
    settings.watching.field_selectors["v1", "secrets"] = SECRET_FIELDS
    settings.watching.chunk_size = PAGE_SIZE
    settings.watching.server_timeout = SERVER_TIMEOUT_S
    settings.watching.client_timeout = SERVER_TIMEOUT_S + 30
    settings.watching.connect_timeout = CONNECT_TIMEOUT_S
    settings.watching.reconnect_backoff = RECONNECT_S
    settings.networking.connect_timeout = CONNECT_TIMEOUT_S
    settings.networking.request_timeout = 30
    settings.networking.error_backoffs = _BACKOFFS_S
    settings.persistence.diffbase_storage = _NoDifferences()
    settings.persistence.finalizer = f"{GROUP}/never-set"


@kopf.on.startup(registry=QUORUM)
async def shorten_timeouts(settings: kopf.OperatorSettings, **_: Any) -> None:
    """Reconnect sooner than ``configure`` does, because no pod is marked while a watch is down."""
    settings.watching.connect_timeout = 2
    settings.networking.connect_timeout = 2
    settings.networking.request_timeout = 10
    settings.networking.error_backoffs = (RECONNECT_S,) * 4


@kopf.on.login(registry=GROUPS)
@kopf.on.login(registry=SERVICES)
@kopf.on.login(registry=QUORUM)
async def login(memo: Memo, **_: Any) -> kopf.AiohttpSession:
    """The session renews its own token. If the API server refuses it, kopf asks again, gets the same session, and ends."""
    return memo.session


@kopf.on.event(GROUP, VERSION, "carpgroups", registry=GROUPS)
async def carp_group_changed(event: kopf.RawEvent, memo: Memo, **_: Any) -> None:
    """A user asks for addresses, a handover or a new key."""
    memo.deliver(Kind.GROUP, event)


@kopf.on.event(GROUP, VERSION, "carpnodes", registry=GROUPS)
@kopf.on.event(GROUP, VERSION, "carpnodes", registry=QUORUM)
async def carp_node_changed(event: kopf.RawEvent, memo: Memo, **_: Any) -> None:
    """An agent reports the interfaces of its node and the state of its groups."""
    memo.deliver(Kind.CARP_NODE, event)


@kopf.on.event("v1", "nodes", registry=GROUPS)
@kopf.on.event("v1", "nodes", registry=QUORUM)
async def node_changed(event: kopf.RawEvent, memo: Memo, **_: Any) -> None:
    """Labels and cordons decide which nodes are members of a group, and in which order."""
    memo.deliver(Kind.NODE, event)


@kopf.on.event("v1", "secrets", registry=GROUPS)
async def secret_changed(event: kopf.RawEvent, memo: Memo, **_: Any) -> None:
    """A Secret has a user's key or the key ring of a group."""
    memo.deliver(Kind.SECRET, event)


@kopf.on.event(GROUP, VERSION, "carppools", registry=SERVICES)
async def carp_pool_changed(event: kopf.RawEvent, memo: Memo, **_: Any) -> None:
    """A pool has the addresses that Services can get."""
    memo.deliver(Kind.POOL, event)


@kopf.on.event("v1", "services", registry=SERVICES)
async def service_changed(event: kopf.RawEvent, memo: Memo, **_: Any) -> None:
    """A Service of type LoadBalancer needs an address, or returns one."""
    memo.deliver(Kind.SERVICE, event)


@kopf.on.event("v1", "namespaces", registry=SERVICES)
async def namespace_changed(event: kopf.RawEvent, memo: Memo, **_: Any) -> None:
    """A pool can select namespaces by their labels."""
    memo.deliver(Kind.NAMESPACE, event)
