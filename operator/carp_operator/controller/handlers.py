"""The handlers that kopf, the operator framework, calls for each event of a watch.

Each handler only passes the object to the cache. The reconciler (``reconciler.py``) then makes one
plan for the whole cluster. We do not use kopf's handlers for create, update and delete, because
they treat each object alone, while the VHID and the order of members of one group depend on all
other groups. As a result, kopf writes no finalizer and no annotation.

``watch.py`` starts kopf with one of the registries below.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import kopf

from carp_operator.api.names import GROUP, VERSION
from carp_operator.controller.cache import Kind
from carp_operator.kube.api import PAGE_SIZE

# One run of kopf watches either one namespace or all of them, so each scope has a registry.
GROUPS = kopf.OperatorRegistry()
"""The handlers for CarpGroups and what they depend on.

They watch one namespace, because the operator may read Secrets only in its own.
"""
SERVICES = kopf.OperatorRegistry()
"""The handlers for Services of type LoadBalancer, in all namespaces.

They do not run with ``--no-services``.
"""
QUORUM = kopf.OperatorRegistry()
"""The handlers for ``marks/quorum.py``. With ``--mark-pods`` they run in every replica."""

SECRET_FIELDS = "type!=helm.sh/release.v1"  # noqa: S105  a field selector
"""A field selector that skips Helm's Secrets, each of which stores a release of up to 1 MB."""
SERVER_TIMEOUT_S = 300
"""The API server ends each watch after this time, and kopf starts the next one."""
CONNECT_TIMEOUT_S = 10
RECONNECT_S = 0.5
"""The pause before kopf opens the next watch."""
_BACKOFFS_S = (0.5, 1.0, 2.0, 4.0)
"""The pauses between kopf's retries of a failed request.

After the last one, kopf stops. That costs little, because the operator then starts it again.
"""


@dataclass(frozen=True, slots=True)
class Memo:
    """The context that kopf passes to every handler."""

    session: kopf.AiohttpSession
    deliver: Callable[[Kind, kopf.RawEvent], None]
    """Passes an event from kopf's thread to the main thread, which owns the cache."""


class _NoDifferences(kopf.AnnotationsDiffBaseStorage):
    """A storage for kopf's diffs that stores nothing.

    It keeps kopf from copying each object three times to compute a diff that we never use.
    """

    def build(self, **_: Any) -> kopf.BodyEssence:
        return {}


@kopf.on.startup(registry=GROUPS)
@kopf.on.startup(registry=SERVICES)
@kopf.on.startup(registry=QUORUM)
async def configure(settings: kopf.OperatorSettings, **_: Any) -> None:
    """Turn off the features of kopf that we do not need, and set its timeouts."""
    settings.posting.enabled = False
    settings.scanning.disabled = True  # Scanning needs the right to list all CRDs and namespaces.
    # This timeout would kill the whole process when only the watches end.
    settings.process.ultimate_exiting_timeout = None
    settings.watching.field_selectors["v1", "secrets"] = SECRET_FIELDS
    settings.watching.chunk_size = PAGE_SIZE
    settings.watching.server_timeout = SERVER_TIMEOUT_S
    settings.watching.client_timeout = SERVER_TIMEOUT_S + 30
    # An idle API server may send no bookmarks, and after each reconnect we list all objects.
    # TCP keepalive detects a dead server.
    settings.watching.inactivity_timeout = SERVER_TIMEOUT_S + 60
    settings.watching.connect_timeout = CONNECT_TIMEOUT_S
    settings.watching.reconnect_backoff = RECONNECT_S
    settings.networking.connect_timeout = CONNECT_TIMEOUT_S
    settings.networking.request_timeout = 30
    settings.networking.error_backoffs = _BACKOFFS_S
    settings.persistence.diffbase_storage = _NoDifferences()
    settings.persistence.finalizer = f"{GROUP}/never-set"


@kopf.on.startup(registry=QUORUM)
async def shorten_timeouts(settings: kopf.OperatorSettings, **_: Any) -> None:
    """Shorten kopf's timeouts for the watches that find the hosts whose pods to mark.

    While those watches are down, the pods of a dead host stay ready.
    """
    settings.watching.connect_timeout = 2
    settings.networking.connect_timeout = 2
    settings.networking.request_timeout = 10
    settings.networking.error_backoffs = (RECONNECT_S,) * 4


@kopf.on.login(registry=GROUPS)
@kopf.on.login(registry=SERVICES)
@kopf.on.login(registry=QUORUM)
async def login(memo: Memo, **_: Any) -> kopf.AiohttpSession:
    """Give kopf our HTTP session, which renews its own token.

    If the API server rejects the token, kopf calls this again, gets the same session, and stops.
    """
    return memo.session


@kopf.on.event(GROUP, VERSION, "carpgroups", registry=GROUPS)
async def carp_group_changed(event: kopf.RawEvent, memo: Memo, **_: Any) -> None:
    """Cache a changed CarpGroup. Requests for a handover or a key rotation arrive this way too."""
    memo.deliver(Kind.GROUP, event)


@kopf.on.event(GROUP, VERSION, "carpnodes", registry=GROUPS)
@kopf.on.event(GROUP, VERSION, "carpnodes", registry=QUORUM)
async def carp_node_changed(event: kopf.RawEvent, memo: Memo, **_: Any) -> None:
    """Cache a changed CarpNode, in which a node reports its interfaces and its groups."""
    memo.deliver(Kind.CARP_NODE, event)


@kopf.on.event("v1", "nodes", registry=GROUPS)
@kopf.on.event("v1", "nodes", registry=QUORUM)
async def node_changed(event: kopf.RawEvent, memo: Memo, **_: Any) -> None:
    """Cache a changed Node, whose labels and cordon decide its groups and its priority."""
    memo.deliver(Kind.NODE, event)


@kopf.on.event("v1", "secrets", registry=GROUPS)
async def secret_changed(event: kopf.RawEvent, memo: Memo, **_: Any) -> None:
    """Cache a changed Secret, which holds a user's key or the generated keys of a group."""
    memo.deliver(Kind.SECRET, event)


@kopf.on.event(GROUP, VERSION, "carppools", registry=SERVICES)
async def carp_pool_changed(event: kopf.RawEvent, memo: Memo, **_: Any) -> None:
    """Cache a changed CarpPool, which lists the addresses that Services can get."""
    memo.deliver(Kind.POOL, event)


@kopf.on.event("v1", "services", registry=SERVICES)
async def service_changed(event: kopf.RawEvent, memo: Memo, **_: Any) -> None:
    """Cache a changed Service, which may need an address or may no longer need one."""
    memo.deliver(Kind.SERVICE, event)


@kopf.on.event("v1", "namespaces", registry=SERVICES)
async def namespace_changed(event: kopf.RawEvent, memo: Memo, **_: Any) -> None:
    """Cache a changed Namespace, because a pool can select namespaces by their labels."""
    memo.deliver(Kind.NAMESPACE, event)
