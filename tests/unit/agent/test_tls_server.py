"""The TLS server of the agent's tests."""

import socket

from unit.agent.tls_server import read_request


def test_a_request_that_breaks_off_in_its_body_is_no_request():
    client, server = socket.socketpair()
    with client, server:
        client.sendall(b"PATCH / HTTP/1.1\r\nContent-Length: 2\r\n\r\n{")
        client.shutdown(socket.SHUT_WR)
        assert read_request(server) is None
