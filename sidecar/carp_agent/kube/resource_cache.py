"""A cache of all Kubernetes objects of one kind, kept current by list and watch.

It works like an informer of client-go, but stores only a small summary of each object. The agent
runs on every node, and whole Services or EndpointSlices would need too much memory. For the same
reason, lists are read in pages of limited size.
"""

import contextlib
import json
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any, Generic, TypeVar
from urllib.parse import urlencode

from carp_agent.errors import ApiError, BadResponse, ResponseTooLarge
from carp_agent.kube.kubeapi import ApiConnection
from carp_agent.kube.list_watch import WATCH_S, ListWatch

Summary = TypeVar("Summary")

_FIRST_PAGE_OBJECTS = 50
"""The number of objects in the first page, from which we learn how large the objects are.

It is small, because an EndpointSlice of 100 pods takes 30 kB.
"""
_PAGE_BYTES = 1_500_000
"""The target size of the following pages."""
_MAX_PAGE_OBJECTS = 500
_RESUME_S = 240.0
"""An interrupted list older than this starts over, because etcd keeps history for five minutes."""
_STALE_AFTER_S = 30.0
"""The cache is stale after failing for this long. An API server restarts in less time."""
_API_START_S = 10.0
"""How long a starting API server may refuse everyone, because it has not loaded the roles yet."""
_PARSE_ERRORS = (ValueError, TypeError, LookupError, AttributeError, RecursionError)


@contextlib.contextmanager
def _as_bad_response() -> Iterator[None]:
    """Convert the various exceptions that unexpected JSON causes into BadResponse."""
    try:
        yield
    except _PARSE_ERRORS as error:
        raise BadResponse("the API server sent a malformed response") from error


@dataclass(slots=True)
class _Listing(Generic[Summary]):
    """The progress of a paginated list."""

    began_s: float
    summaries: dict[str, Summary] = field(default_factory=dict)
    continue_token: str = ""
    limit: int = _FIRST_PAGE_OBJECTS


class ResourceCache(ListWatch, Generic[Summary]):
    """Keeps a summary of each object under the API path ``path`` that matches ``labels``.

    ``fields`` is a field selector.

    ``summarize`` converts an object to its summary. If it cannot parse an object, that object is
    left out. Call ``run()`` in a dedicated thread. That thread calls ``changed`` after each change.
    """

    def __init__(
        self,
        connection: ApiConnection,
        path: str,
        labels: str,
        summarize: Callable[[Any], Summary],
        changed: Callable[[], None],
        *,
        fields: str = "",
    ) -> None:
        super().__init__(connection)
        self._path = path
        self._selectors = {"labelSelector": labels} | ({"fieldSelector": fields} if fields else {})
        self._is_stopped = False
        self._summarize = summarize
        self._changed = changed
        self._summaries: dict[str, Summary] | None = None
        self._interrupted: _Listing[Summary] | None = None
        """A list to resume, because an overloaded API server has postponed its next page."""
        self.problem = ""
        """Why the objects cannot be read although the API server works. Empty if they can."""
        self.delay = ""
        """Describes a lasting outage of the API server, and is empty if there is none.

        The summaries stay in use during an outage, because kube-proxy may be just as far behind.
        """
        self._failing_since: float | None = None
        self._refused_since: float | None = None
        self._kind = path.rpartition("/")[2]

    def summaries(self) -> dict[str, Summary] | None:
        """Return a copy of the summaries by namespace/name, or None before the first list.

        Any thread may call this. During an outage of the API server, it returns the last known
        state.
        """
        return None if self._summaries is None else self._summaries.copy()

    def run(self, ended: threading.Event) -> None:
        """List and watch until ``ended`` is set, or ``stop`` is called."""
        while not (ended.is_set() or self._is_stopped):
            wait_s = self.once()
            # After an ERROR event, the connection still has unread data of the watch.
            self._connection.close()
            ended.wait(wait_s)

    def stop(self) -> None:
        """End the watch. Any thread may call this."""
        self._is_stopped = True
        self._connection.interrupt()

    def _failed(self, error: ApiError | BadResponse) -> None:
        if isinstance(error, BadResponse):
            self._set_problem(str(error))
        elif isinstance(error, ResponseTooLarge):
            # A new list skips an oversized watch event, but an oversized object in the list itself
            # needs the user's help.
            if not self._version:
                self._set_problem(f"{error}; one of them has several megabytes, so make it smaller")
        else:
            self._record_outage(error)
            self._record_refusal(error)

    def _record_refusal(self, error: ApiError) -> None:
        if error.status not in {401, 403, 404}:
            self._refused_since = None
            return
        now = time.monotonic()
        if self._refused_since is None:
            self._refused_since = now
        # 401 refuses the token itself, which missing roles do not explain.
        may_be_starting = error.status != 401 and now - self._refused_since < _API_START_S
        if self._summaries is None or not may_be_starting:
            self._set_problem(f"{error}; allow the agent to list and watch them")

    def _record_outage(self, error: ApiError) -> None:
        now = time.monotonic()
        if self._failing_since is None:
            self._failing_since = now
        elif now - self._failing_since >= _STALE_AFTER_S and not self.delay:
            self.delay = (
                f"the agent cannot follow {self._kind}: {error}; "
                "check the API server, and the network path from this node"
            )
            self._changed()

    def _set_problem(self, reason: str) -> None:
        self.problem = f"the agent cannot read {self._kind}: {reason}"
        self._changed()

    def _url(self, query: dict[str, object]) -> str:
        return f"{self._path}?{urlencode(query | self._selectors)}"

    @_as_bad_response()
    def _can_resume_untrusted(self) -> bool:
        """Return whether our resourceVersion is not ahead of the server's.

        That can happen after etcd is restored from a backup. The API server would accept a watch
        from such a version, but send no events.
        """
        page = json.loads(self._connection.request("GET", self._url({"limit": 1})))
        current = page["metadata"]["resourceVersion"]
        are_numbers = current.isdecimal() and self._version.isdecimal()
        return not are_numbers or int(current) >= int(self._version)

    @_as_bad_response()
    def _list_untrusted(self) -> None:
        listing = self._interrupted
        self._interrupted = None
        if listing is None or time.monotonic() - listing.began_s > _RESUME_S:
            listing = _Listing[Summary](time.monotonic())
        first_token = listing.continue_token
        while True:
            try:
                data = self._connection.request(
                    "GET", self._url({"limit": listing.limit, "continue": listing.continue_token})
                )
            except ResponseTooLarge:
                # Each object can carry up to 256 kB of annotations, so retry with fewer objects.
                if listing.limit == 1:
                    raise
                listing.limit = max(1, listing.limit // 4)
                continue
            except ApiError as error:
                if error.status == HTTPStatus.TOO_MANY_REQUESTS or error.retry_after_s:
                    self._interrupted = listing
                    if listing.continue_token != first_token:
                        # The list is making progress, so wait only as long as the server asks.
                        self._backoff.reset()
                raise
            page = self._read_page_untrusted(data, listing.summaries)
            listing.continue_token = page["metadata"].get("continue")
            if not listing.continue_token:
                break
            objects_per_page = _PAGE_BYTES * len(page["items"] or ()) // len(data)
            listing.limit = min(max(1, objects_per_page), _MAX_PAGE_OBJECTS)
        self._version = page["metadata"]["resourceVersion"]
        self._summaries = listing.summaries

    def _read_page_untrusted(self, data: bytes, summaries: dict[str, Summary]) -> Any:
        """Add the objects of a page to ``summaries``, and return the page with None in their place.

        A parsed object needs six times the memory of its JSON text. So a hook of the parser
        summarizes and drops each object before the next one is parsed.
        """

        def summarize_and_drop(json_object: dict[str, Any]) -> Any:
            # The list has metadata too, and so has the template of a pod's volume.
            metadata = json_object.get("metadata")
            if not (isinstance(metadata, dict) and "name" in metadata):
                return json_object
            self._update_untrusted(summaries, json_object)
            return None

        page = json.loads(data, object_hook=summarize_and_drop)
        if any(item is not None for item in page["items"] or ()):
            raise ValueError("an item has no name")
        return page

    @_as_bad_response()
    def _watch_untrusted(self) -> None:
        assert self._summaries is not None
        url = self._url(
            {
                "watch": 1,
                "resourceVersion": self._version,
                "allowWatchBookmarks": "true",
                "timeoutSeconds": WATCH_S,
            }
        )
        lines = self._open_watch(url)
        self.problem = ""
        self.delay = ""
        self._failing_since = None
        self._refused_since = None
        self._changed()
        for line in lines:
            event = json.loads(line)
            kind = event["type"]
            body = event["object"]
            if kind == "ERROR":
                self._version = ""
                return
            self._version = body["metadata"]["resourceVersion"]
            if kind not in {"ADDED", "MODIFIED", "DELETED"}:
                continue
            if self._update_untrusted(self._summaries, body, deleted=kind == "DELETED"):
                self._changed()

    def _update_untrusted(
        self, summaries: dict[str, Summary], body: Any, *, deleted: bool = False
    ) -> bool:
        """Store or remove the summary of one object. Returns whether it has changed."""
        key = f"{body['metadata'].get('namespace', '')}/{body['metadata']['name']}"
        before = summaries.get(key)
        try:
            summary = None if deleted else self._summarize(body)
        except _PARSE_ERRORS:
            summary = None
        if summary is None:
            summaries.pop(key, None)
        else:
            summaries[key] = summary
        return summary != before
