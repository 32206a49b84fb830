"""Follows all objects of one kind: lists them page by page, watches them, and keeps only a summary of each."""

__all__ = ["ResourceCache"]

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
from carp_agent.kubeapi import Connection
from carp_agent.list_watch import WATCH_S, ListWatch

Summary = TypeVar("Summary")

_FIRST_PAGE = 50
"""Objects in the first answer, which shows how large they are. An EndpointSlice of 100 pods has 30 kB."""
_PAGE_BYTES = 1_500_000
"""The size that we aim at for further answers."""
_LARGEST_PAGE = 500
_RESUME_S = 240.0
"""A list that began longer ago begins again, because etcd keeps old versions for five minutes."""
_BEHIND_S = 30.0
"""If all attempts fail for so long, the summaries count as old. An API server restarts in less."""
_UNREADABLE = (ValueError, TypeError, LookupError, AttributeError, RecursionError)


@contextlib.contextmanager
def _as_bad_answer() -> Iterator[None]:
    """An answer of another shape makes its reader fail in one of many ways, which all mean the same."""
    try:
        yield
    except _UNREADABLE as error:
        raise BadResponse("the API server sent something else") from error


@dataclass(slots=True)
class _Listing(Generic[Summary]):
    """A list that is being read page by page."""

    began_s: float
    summaries: dict[str, Summary] = field(default_factory=dict)
    following: str = ""
    """The token of the next page."""
    limit: int = _FIRST_PAGE


class ResourceCache(ListWatch, Generic[Summary]):
    """``run`` it in a thread of its own, which also calls ``changed``. An object is left out if ``summarize`` cannot read it."""

    def __init__(
        self,
        connection: Connection,
        path: str,
        labels: str,
        summarize: Callable[[Any], Summary],
        changed: Callable[[], None],
    ) -> None:
        super().__init__(connection)
        self._path = path
        self._labels = labels
        self._summarize = summarize
        self._changed = changed
        self._summaries: dict[str, Summary] | None = None
        self._interrupted: _Listing[Summary] | None = None
        """The list whose next page an overloaded API server has put off."""
        self.problem = ""
        """Why the summaries are out of date although the API server works."""
        self.delay = ""
        """Why it has not followed the objects for a while. The summaries stay, because kube-proxy may be just as far behind."""
        self._failing_since: float | None = None
        self._kind = path.rpartition("/")[2]

    def summaries(self) -> dict[str, Summary] | None:
        """By namespace/name, for any thread. None before the first list. An outage of the API server changes nothing."""
        return None if self._summaries is None else self._summaries.copy()

    def run(self, ended: threading.Event) -> None:
        while not ended.is_set():
            wait_s = self.once()
            self._connection.close()  # An event of the kind ERROR leaves the rest of its watch unread.
            ended.wait(wait_s)

    def _failed(self, error: ApiError | BadResponse) -> None:
        if isinstance(error, BadResponse):
            self._fail(str(error))
        elif isinstance(error, ResponseTooLarge):
            # A new list gets us past a long line of a watch, but nothing gets us past a long object of the list.
            if not self._version:
                self._fail(f"{error}; one of them has several megabytes, so make it smaller")
        else:
            self._note_delay(error)
            if error.status in {401, 403, 404}:
                self._fail(f"{error}; allow the agent to list and watch them")

    def _note_delay(self, error: ApiError) -> None:
        now = time.monotonic()
        if self._failing_since is None:
            self._failing_since = now
        elif now - self._failing_since >= _BEHIND_S and not self.delay:
            self.delay = f"the agent cannot follow {self._kind}: {error}; check the API server, and the way to it from this node"
            self._changed()

    def _fail(self, why: str) -> None:
        self.problem = f"the agent cannot read {self._kind}: {why}"
        self._changed()

    def _url(self, query: dict[str, object]) -> str:
        return f"{self._path}?{urlencode(query | {'labelSelector': self._labels})}"

    @_as_bad_answer()
    def _can_resume_untrusted(self) -> bool:
        """After a restore of etcd, our version may lie in the future. The API server accepts a watch from there, and sends nothing."""
        page = json.loads(self._connection.request("GET", self._url({"limit": 1})))
        current = page["metadata"]["resourceVersion"]
        are_numbers = current.isdecimal() and self._version.isdecimal()
        return not are_numbers or int(current) >= int(self._version)

    @_as_bad_answer()
    def _list_untrusted(self) -> None:
        listing = self._interrupted
        self._interrupted = None
        if listing is None or time.monotonic() - listing.began_s > _RESUME_S:
            listing = _Listing[Summary](time.monotonic())
        first_token = listing.following
        while True:
            try:
                data = self._connection.request(
                    "GET", self._url({"limit": listing.limit, "continue": listing.following})
                )
            except ResponseTooLarge:
                # Each object may have 256 kB of annotations, so we ask for the same page with fewer objects.
                if listing.limit == 1:
                    raise
                listing.limit = max(1, listing.limit // 4)
                continue
            except ApiError as error:
                if error.status == HTTPStatus.TOO_MANY_REQUESTS or error.retry_after_s:
                    self._interrupted = listing
                    if listing.following != first_token:
                        self._backoff.reset()  # A list that advances waits only as long as the server asks.
                raise
            page = self._read_page_untrusted(data, listing.summaries)
            listing.following = page["metadata"].get("continue")
            if not listing.following:
                break
            fitting = _PAGE_BYTES * len(page["items"] or ()) // len(data)
            listing.limit = min(max(1, fitting), _LARGEST_PAGE)
        self._version = page["metadata"]["resourceVersion"]
        self._summaries = listing.summaries

    def _read_page_untrusted(self, data: bytes, summaries: dict[str, Summary]) -> Any:
        """Add the objects of a page to the summaries. Returns the page with None in their places.

        A parsed object needs six times the memory of its text, so each is dropped before the next is parsed.
        """

        def take(table: dict[str, Any]) -> Any:
            is_object = isinstance(table.get("metadata"), dict) and "items" not in table
            if not is_object:
                return table
            self._note_untrusted(summaries, table)
            return None

        page = json.loads(data, object_hook=take)
        if any(item is not None for item in page["items"] or ()):
            raise ValueError("an item has no metadata")
        return page

    @_as_bad_answer()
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
        self._changed()
        for line in lines:
            event = json.loads(line)
            kind = event["type"]
            body = event["object"]
            if kind == "ERROR":
                self._version = ""
                return
            self._version = body["metadata"]["resourceVersion"]
            if kind in {"ADDED", "MODIFIED", "DELETED"} and self._note_untrusted(
                self._summaries, body, deleted=kind == "DELETED"
            ):
                self._changed()

    def _note_untrusted(
        self, summaries: dict[str, Summary], body: Any, *, deleted: bool = False
    ) -> bool:
        """Whether that has changed anything."""
        key = f"{body['metadata'].get('namespace', '')}/{body['metadata']['name']}"
        before = summaries.get(key)
        try:
            summary = None if deleted else self._summarize(body)
        except _UNREADABLE:
            summary = None
        if summary is None:
            summaries.pop(key, None)
        else:
            summaries[key] = summary
        return summary != before
