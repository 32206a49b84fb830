"""A DNS server for the IPv4 addresses of Services, which the tests call by name. It forwards no query."""

import contextlib
import socket
import socketserver
import struct
import threading

DOMAIN = "cluster.local"
HEADER_BYTES = 12
TYPE_A = b"\0\1"
FOUND = 0x8580
NO_SUCH_NAME = 0x8583
NAME_OF_QUESTION = 0xC000 | HEADER_BYTES


@contextlib.contextmanager
def name_server(host, api):
    """Answer queries on a host of the lab, during the block."""

    def handle(request, client, _server):
        query, listener = request
        listener.sendto(_reply(query, api), client)

    with host.namespace.call(socketserver.UDPServer, (host.address(4), 53), handle) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()


def _reply(query, api):
    labels = []
    offset = HEADER_BYTES
    while length := query[offset]:
        labels.append(query[offset + 1 : offset + 1 + length].decode())
        offset += 1 + length
    question = query[HEADER_BYTES : offset + 5]
    address = _resolve(".".join(labels), api)
    answers = []
    if address and question[-4:-2] == TYPE_A:
        answers.append(struct.pack("!HHHIH4s", NAME_OF_QUESTION, 1, 1, 0, 4, socket.inet_aton(address)))
    header = struct.pack("!2s5H", query[:2], FOUND if address else NO_SUCH_NAME, 1, len(answers), 0, 0)
    return b"".join([header, question, *answers])


def _resolve(name, api):
    match name.split(".", 3):
        case [service_name, namespace, "svc", domain] if domain == DOMAIN:
            service = api.find("v1/Service", service_name, namespace)
        case _:
            return None
    if service is None or service["spec"].get("clusterIP") == "None":
        return None
    return service["spec"].get("clusterIP") or _resolve(service["spec"]["externalName"], api)
