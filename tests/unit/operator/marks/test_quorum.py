"""The watch of the nodes' votes, with the real kopf and a fake API server."""

import asyncio
import json

import pytest
from aiohttp import web

from carp_operator.kube.api import Api
from carp_operator.marks.quorum import QuorumWatch
from unit.fake_daemon import until
from unit.operator.controller.watching import DISCOVERY, no_thread_is_left


def node(name, version, ready="True"):
    metadata = {"name": name, "uid": f"uid-{name}", "resourceVersion": str(version)}
    return {"metadata": metadata, "status": {"conditions": [{"type": "Ready", "status": ready}]}}


class Server:
    """Lists ``nodes``, and sends what is in ``events`` to their watch. None breaks the watch."""

    def __init__(self):
        self.nodes = [node("a", 4), node("b", 5)]
        self.version = 5
        self.events = asyncio.Queue()
        self.accepts_watches = asyncio.Event()
        self.accepts_watches.set()

    async def answer(self, request):
        if request.path in DISCOVERY:
            return web.json_response(DISCOVERY[request.path])
        is_about_nodes = request.path == "/api/v1/nodes"
        if "watch" not in request.query:
            items = self.nodes if is_about_nodes else []
            return web.json_response({"items": items, "metadata": {"resourceVersion": str(self.version)}})
        await self.accepts_watches.wait()
        stream = web.StreamResponse()
        await stream.prepare(request)
        events = self.events if is_about_nodes else asyncio.Queue()
        while event := await events.get():
            await stream.write(json.dumps(event).encode() + b"\n")
        return stream


@pytest.fixture
def server():
    return Server()


@pytest.fixture
async def ready_nodes(server, tmp_path):
    """Returns the ready nodes as of the watch's last notification, or None without a quorum."""
    runner = web.ServerRunner(web.Server(server.answer, handler_cancellation=True), shutdown_timeout=0.1)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    config = {
        "current-context": "x",
        "contexts": [{"name": "x", "context": {"cluster": "x", "user": "x"}}],
        "clusters": [{"name": "x", "cluster": {"server": f"http://127.0.0.1:{runner.addresses[0][1]}"}}],
        "users": [{"name": "x", "user": {"token": "x"}}],
    }
    (tmp_path / "config").write_text(json.dumps(config))
    api = Api(str(tmp_path / "config"))
    quorums = [None]
    watch = QuorumWatch(api, lambda: quorums.append(watch.quorum()))
    task = asyncio.create_task(watch.run())
    await until(lambda: quorums[-1])
    yield lambda: quorums[-1] and quorums[-1].ready
    task.cancel()
    await asyncio.wait({task})
    await asyncio.to_thread(no_thread_is_left)
    api.drop_connections()
    await runner.cleanup()


async def test_the_quorum_follows_the_nodes(server, ready_nodes):
    assert ready_nodes() == {"a", "b"}
    server.events.put_nowait({"type": "MODIFIED", "object": node("b", 6, ready="False")})
    await until(lambda: ready_nodes() == {"a"})


async def test_there_is_no_quorum_while_a_watch_is_down_and_a_list_follows(server, ready_nodes):
    server.accepts_watches.clear()
    server.events.put_nowait(None)
    await until(lambda: ready_nodes() is None)
    server.nodes.pop()
    server.version = 6
    server.accepts_watches.set()
    await until(lambda: ready_nodes() == {"a"})


async def test_a_restored_etcd_replaces_newer_objects(server, ready_nodes):
    server.nodes = [node("a", 2), node("b", 3, ready="False")]
    server.version = 3
    server.events.put_nowait(None)
    await until(lambda: ready_nodes() == {"a"})
