"""The health check ``dns``, against a server on the loopback interface that replies as each test says."""

import asyncio
import contextlib
import random
import subprocess
import sys

import dns.message
import dns.rcode
import dns.rrset
import pytest

from carp_protocol.errors import BadPacket
from carp_protocol.settings.config import Dns, HealthCheck
from carp_sidecar.health_checks import dns_query
from carp_sidecar.health_checks.dns_messages import Query
from carp_sidecar.health_checks.dns_query import MAX_REPLY_BYTES
from carp_sidecar.health_checks.monitor import run_attempt
from carp_sidecar.kernel.links import Links
from lab.hosts.sidecar import SOURCES

PROTOCOLS = pytest.mark.parametrize("protocol", ["UDP", "TCP"])


def reply_with(code="NOERROR", records=0):
    def reply(wire):
        query = dns.message.from_wire(wire)
        response = dns.message.make_response(query)
        response.set_rcode(dns.rcode.from_text(code))
        if records:
            addresses = [f"10.0.{number >> 8}.{number & 255}" for number in range(records)]
            response.answer.append(dns.rrset.from_text_list(query.question[0].name, 60, "IN", "A", addresses))
        return response.to_wire(max_size=65_535)

    return reply


@contextlib.asynccontextmanager
async def server(protocol, reply, host="127.0.0.1"):
    """Yield the port. ``reply`` gets each query, and returns the reply, or None for silence."""

    class Udp(asyncio.DatagramProtocol):
        def datagram_received(self, data, sender):
            if (wire := reply(data)) is not None:
                endpoint.sendto(wire, sender)

    async def tcp(reader, writer):
        with contextlib.closing(writer), contextlib.suppress(ConnectionError):
            wire = reply(await reader.readexactly(int.from_bytes(await reader.readexactly(2))))
            if wire is not None:
                writer.write(len(wire).to_bytes(2) + wire)
            await reader.read()

    if protocol == "UDP":
        endpoint, _ = await asyncio.get_running_loop().create_datagram_endpoint(Udp, (host, 0))
        port = endpoint.get_extra_info("sockname")[1]
    else:
        endpoint = await asyncio.start_server(tcp, host, 0)
        port = endpoint.sockets[0].getsockname()[1]
    with contextlib.closing(endpoint):
        yield port


async def check(protocol, reply, timeout_s=30, **fields):
    async with server(protocol, reply) as port:
        action = Dns(port=port, protocol=protocol, **fields)
        return (await run_attempt(HealthCheck(name="dns", action=action, timeout_s=timeout_s), Links()))[:2]


@PROTOCOLS
@pytest.mark.parametrize(
    "fields, code, passes",
    [
        ({"name": "a.example"}, "NOERROR", True),
        ({"name": "a.example"}, "NXDOMAIN", False),
        ({"name": "a.example"}, "SERVFAIL", False),
        ({"name": "a.example", "response_codes": ("NXDOMAIN",)}, "NXDOMAIN", True),
        ({"name": "a.example", "response_codes": ("NXDOMAIN",)}, "NOERROR", False),
        ({}, "NOERROR", True),
        ({}, "NXDOMAIN", True),
        ({}, "REFUSED", False),
    ],
)
async def test_the_response_code_decides(protocol, fields, code, passes):
    assert await check(protocol, reply_with(code), **fields) == (passes, f"answered {code}")


async def test_only_a_check_without_expectations_uses_an_unknown_version_of_edns():
    assert await check("UDP", reply_with("BADVERS")) == (True, "answered")
    for action, version in (Dns(), 1), (Dns(name="a.example"), -1), (Dns(response_codes=("NOERROR",)), -1):
        assert dns.message.from_wire(Query(action).wire).edns == version


async def test_coredns_may_leave_the_question_out_when_it_rejects_the_version():
    after_the_id = bytes.fromhex("810000000000000000010000290000010000000000")
    assert await check("UDP", lambda wire: wire[:2] + after_the_id) == (True, "answered")


def test_the_query_has_the_name_and_the_type():
    (question,) = dns.message.from_wire(Query(Dns(name="_ldap._tcp.example", type="SRV")).wire).question
    assert question.to_text() == "_ldap._tcp.example. IN SRV"


BAD_REPLIES = {
    "text": (lambda _: b"HTTP/1.1 400 Bad Request\r\n\r\n", "not a valid DNS message"),
    "cut off": (lambda wire: reply_with(records=2)(wire)[:-3], "not a valid DNS message"),
    "a name that points to itself": (lambda wire: reply_with()(wire)[:12] + b"\xc0\x0c\0\1\0\1", "not a valid DNS"),
    "the query itself": (lambda wire: wire, "does not belong to the query"),
    "another ID": (lambda wire: reply_with()(bytes([wire[0] ^ 1]) + wire[1:]), "does not belong to the query"),
    "oversized": (reply_with(records=3000), f"more than {MAX_REPLY_BYTES} bytes"),
}


@PROTOCOLS
@pytest.mark.parametrize("kind", BAD_REPLIES)
async def test_a_bad_reply_fails_the_check_and_logs_nothing(protocol, kind, caplog):
    reply, expected = BAD_REPLIES[kind]
    passed, message = await check(protocol, reply, name="a.example")
    assert (passed, expected in message, caplog.records) == (False, True, []), message


def test_a_damaged_reply_raises_only_one_kind_of_exception():
    query = Query(Dns(name="a.example"))
    wire = reply_with(records=3)(query.wire)
    chance = random.Random(1)
    rejected = 0
    for _ in range(2000):
        damaged = bytearray(wire)
        for _ in range(chance.randint(1, 4)):
            damaged[chance.randrange(len(wire))] = chance.randrange(256)
        try:
            query.response_code_untrusted(bytes(damaged))
        except BadPacket:
            rejected += 1
    assert 0 < rejected < 2000


async def test_a_lost_datagram_is_repeated(monkeypatch):
    monkeypatch.setattr(dns_query, "_RESEND_S", 0.01)
    queries = []

    def lose_the_first(wire):
        queries.append(wire)
        return reply_with()(wire) if len(queries) > 1 else None

    assert await check("UDP", lose_the_first) == (True, "answered NOERROR")


@PROTOCOLS
async def test_a_server_that_hangs_times_out(protocol):
    assert await check(protocol, lambda _: None, timeout_s=0.05) == (False, "no answer within 0.05 s")


@PROTOCOLS
async def test_a_server_that_has_stopped_refuses(protocol):
    async with server(protocol, reply_with()) as port:
        pass
    await asyncio.sleep(0)
    stopped = HealthCheck(name="dns", action=Dns(port=port, protocol=protocol), timeout_s=30)
    assert (await run_attempt(stopped, Links()))[:2] == (False, "Connection refused")


@pytest.mark.slow
def test_a_daemon_without_such_a_check_does_not_import_the_library():
    code = "import sys, carp_sidecar.cli, carp_sidecar.daemon.process, carp_sidecar.daemon.daemon; print(*sys.modules)"
    done = subprocess.run(
        [sys.executable, "-c", code], env={"PYTHONPATH": str(SOURCES)}, capture_output=True, text=True, check=True
    )
    assert "dns" not in done.stdout.split()
