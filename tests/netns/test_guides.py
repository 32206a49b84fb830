"""The settings and scripts that the guides for plain hosts give to copy, with real sidecars."""

import re
import socket
import sys
import tomllib

import pytest

from lab.documentation import code_blocks
from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import STEADY, VIP4, VIP6, Sidecar, group, hand_over, start_cluster, wait_master

pytestmark = pytest.mark.needs("netns")

KEEPALIVED = "docs/how-to/migrate-from-keepalived.md"
PATRONI = """
import http.server, pathlib, socketserver, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        is_primary = pathlib.Path(sys.argv[1]).read_text() == sys.argv[2]
        self.send_response(200 if {"/primary": is_primary, "/health": True}.get(self.path) else 503)
        self.end_headers()
socketserver.TCPServer(("127.0.0.1", 8008), Handler).serve_forever()
"""


@pytest.mark.slow
def test_ipv4_ipv6_and_link_local_addresses_move_together(lab):
    (shown,) = code_blocks("docs/how-to/hosts.md", "Use IPv6")
    settings = tomllib.loads(shown.replace("192.0.2.10", VIP4).replace("2001:db8::10", VIP6))
    a, b = start_cluster(lab, **STEADY, **settings, mac_address="Auto")
    hand_over(a, b)
    for address in (VIP4, VIP6, "fe80::10%eth0"):
        assert f"ttl={b.host.ttl} " in lab.client.namespace.run("ping", "-n", "-c1", "-w10", address)


@pytest.fixture
def database(lab):
    """A file that names the primary, at first nobody, and two members with the group of the guide."""
    shown, *_ = code_blocks("docs/how-to/databases.md", "Set up the group")
    checks, _ = code_blocks("docs/how-to/databases.md", "PostgreSQL with Patroni")
    (settings,) = tomllib.loads(shown.replace("192.0.2.10", VIP4) + checks)["group"]
    del settings["authentication"]
    primary = lab.directory / "primary"
    primary.touch()
    for name in "ab":
        lab[name].namespace.start([sys.executable, "-c", PATRONI, str(primary), name], lab.directory / f"{name}.log")
    return primary, *(Sidecar(lab, lab[name], [settings | STEADY]).start() for name in "ab")


@pytest.mark.acceptance
def test_the_address_follows_the_primary_and_no_replica_has_it(database):
    primary, a, b = database
    for member in (a, b):
        status = member.wait_for(lambda status: status["health_checks"][0]["http_status"] == 503, "is a replica")
        assert status["takeover_s"] is None
    primary.write_text("a")
    wait_master(a, b)
    primary.write_text("b")
    wait_master(b, a)
    a.wait_for(lambda status: status["health_checks"][0]["standby"], "counts as a replica")
    assert b.cli("handover", "database").returncode == 1
    primary.write_text("")
    wait_until(lambda: not a.host.held_addresses(VIP4) + b.host.held_addresses(VIP4), 15, "no host has the address")


@pytest.mark.acceptance
def test_a_waiting_client_of_a_dead_primary_is_reset_after_the_promotion(lab, database):
    primary, a, b = database
    primary.write_text("a")
    wait_master(a, b)
    with (
        a.host.namespace.call(socket.create_server, ("", 5432)),
        lab.client.namespace.call(socket.create_connection, (VIP4, 5432), 30) as client,
    ):
        client.sendall(b"a slow query")
        b.wait_for(lambda status: status["client_list"]["connections"], "knows the client")
        lab.kill(a.host)
        b.wait_for(lambda status: not status["master"], "misses the master", 30)
        primary.write_text("b")
        with pytest.raises(ConnectionResetError):
            client.recv(1)


@pytest.mark.acceptance
def test_a_tracked_file_moves_the_address(lab):
    (shown,) = code_blocks(KEEPALIVED, "track_file")
    members = []
    for name in "ab":
        (lab.directory / name).write_text("0\n")
        settings = tomllib.loads(shown.replace("/etc/kubecarp/offline", str(lab.directory / name)))
        members.append(Sidecar(lab, lab[name], [group(**STEADY, **settings)]))
    a, b = members
    a.start().wait_for(lambda status: status["health_checks"][0]["passing"], "passes its check")
    a.wait_state("MASTER")
    wait_master(a, b.start())
    (lab.directory / "a").write_text("1\n")
    wait_master(b, a)


def receive_mail(server):
    """Accept one message by SMTP, and return its text."""
    connection, _ = server.accept()
    connection.settimeout(30)
    with connection, connection.makefile("rb") as lines:
        connection.sendall(b"220 ready\r\n")
        while next(lines) != b"DATA\r\n":
            connection.sendall(b"250 ok\r\n")
        connection.sendall(b"354 go on\r\n")
        message = b"".join(iter(lambda: next(lines), b".\r\n"))
        connection.sendall(b"250 ok\r\n")
    return message.decode()


@pytest.mark.acceptance
def test_a_hook_sends_a_mail_about_a_new_master(lab):
    (shown,) = code_blocks(KEEPALIVED, "Mail and SNMP")
    hook = lab.directory / "hook"
    hook.write_text(shown.replace("mail.example.com", lab.client.address()))
    with lab.client.namespace.call(socket.create_server, ("", 25)) as server:
        server.settimeout(30)
        Sidecar(lab, lab["a"], [group(**STEADY, hook=["/bin/sh", str(hook)])]).start()
        assert "Subject: a is master of web" in receive_mail(server)


@pytest.mark.acceptance
def test_a_reload_turns_on_debug_logs_of_rejected_packets(lab):
    (shown,) = code_blocks("docs/how-to/troubleshooting.md", "Turn on debug logs")
    a = Sidecar(lab, lab["a"], [group(**STEADY)]).start()
    a.wait_state("MASTER")
    a.config_path.write_text(shown + a.config_path.read_text())
    assert a.cli("reload").returncode == 0
    lab.reflect(a.host)
    a.wait_logged("rejected: echo")


@pytest.mark.slow
def test_the_commands_for_a_failing_check_show_the_cause(lab):
    (check,) = code_blocks("docs/how-to/health-checks.md", "On Linux hosts")
    status, shown = code_blocks("docs/how-to/troubleshooting.md", "Read the result of the check")
    (try_checks,) = code_blocks("docs/how-to/troubleshooting.md", "Repeat the check by hand")
    a = Sidecar(lab, lab["a"], [group(**STEADY, **tomllib.loads(check)["group"])]).start()
    a.wait_for(lambda status: status["health_checks"][0]["passing"] is False, "fails its check")

    def words(text):
        return " ".join(re.sub(r"\d+ in a row", "N in a row", text).split())

    assert words(shown) in words(a.cli(*status.split()[1:]).stdout)
    tried = a.cli(*try_checks.split()[1:], str(a.config_path))
    assert tried.returncode == 1
    assert "Connection refused" in tried.stdout + tried.stderr
