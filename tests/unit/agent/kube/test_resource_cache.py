"""How many requests a list takes, also from an overloaded API server."""

import json
import tracemalloc
from urllib.parse import parse_qs, urlsplit

import pytest

from carp_agent.errors import ApiError
from carp_agent.kube.resource_cache import ResourceCache

OVERLOADED = ApiError("later", status=429, retry_after_s=45)


class Api:
    """Lists 1000 objects. ``errors`` maps request numbers to the failures to inject."""

    def __init__(self, errors=None, **fields):
        self.items = [{"metadata": {"name": str(number)}} | fields for number in range(1000)]
        self.errors = errors or {}
        self.starts = []
        self.sizes = []
        self.watch_errors = []

    def request(self, _method, url):
        query = parse_qs(urlsplit(url).query)
        start = int(query.get("continue", ["0"])[0])
        end = start + int(query["limit"][0])
        self.starts.append(start)
        if error := self.errors.get(len(self.starts)):
            raise error
        metadata = {"resourceVersion": "1", "continue": str(end) if self.items[end:] else ""}
        page = json.dumps({"metadata": metadata, "items": self.items[start:end]}).encode()
        self.sizes.append(len(page))
        return page

    def stream(self, _url, silence_s):
        if self.watch_errors:
            raise self.watch_errors.pop()
        return []

    def close(self):
        pass


def follow(api):
    return ResourceCache(api, "/api/v1/nodes", "", lambda _: True, lambda: None)


@pytest.mark.parametrize("object_bytes, requests", [(2000, 3), (10_000, 8)])
def test_pages_are_as_large_as_the_memory_allows(object_bytes, requests):
    api = Api(spec="x" * object_bytes)
    objects = follow(api)
    objects.once()
    assert (len(objects.summaries()), len(api.starts)) == (1000, requests)
    assert max(api.sizes) < 1_600_000


def test_a_page_is_never_parsed_as_a_whole():
    api = Api(endpoints=[{"conditions": {"ready": True}}] * 20)
    page = api.request("GET", "?limit=500")
    tracemalloc.start()
    try:
        follow(api)._read_page_untrusted(page, {})
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 2 * len(page)


def test_a_list_goes_on_at_the_refused_page_after_the_pause_that_the_server_names():
    api = Api({2: OVERLOADED, 4: OVERLOADED})
    objects = follow(api)
    assert [objects.once(), objects.once()] == [45, 45]
    assert objects.summaries() is None, "a part of a list is no list"
    objects.once()
    assert (api.starts, len(objects.summaries())) == ([0, 50, 50, 550, 550], 1000)


def test_a_list_begins_again_if_its_token_has_expired_meanwhile():
    api = Api({2: OVERLOADED, 3: ApiError("too old", status=410)})
    objects = follow(api)
    objects.once()
    objects.once()
    del api.items[0]
    objects.once()
    assert api.starts[3] == 0
    assert "/0" not in objects.summaries()


def test_a_refused_watch_needs_no_new_list():
    api = Api()
    api.watch_errors = [OVERLOADED]
    objects = follow(api)
    assert objects.once() == 45
    api.starts.clear()
    objects.once()
    assert api.starts == [0], "it only asks for the current version"
