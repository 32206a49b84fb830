"""What the list of clients must not contain, and who must not get it."""

import contextlib
import socket
import time

import pytest

from lab.hosts.sidecar import STEADY, VIP4, Sidecar, group, start_cluster, wait_master
from lab.traffic.silent_clients import LIMIT_S, Clients, serve, wait_copied, wait_rules

pytestmark = [pytest.mark.needs("netns", "nft"), pytest.mark.slow]


def test_a_group_without_a_password_keeps_no_list_and_opens_no_port(lab):
    """The key file is what `import` writes for a VHID without a password."""
    key = lab.directory / "no-password"
    key.touch(mode=0o600)
    key.write_bytes(b"\0")
    member = Sidecar(
        lab, lab["a"], [group(**STEADY, authentication={"mode": "Compatible", "key_file": str(key)})]
    ).start()
    shown = member.wait_state("BACKUP")["client_list"]
    assert (shown["state"], "no password" in shown["reason"]) == ("Off", True)
    with pytest.raises(ConnectionRefusedError):
        lab.client.namespace.call(socket.create_connection, (lab["a"].address(), 9112), LIMIT_S)


def test_a_refused_syn_is_not_reported(lab):
    (member,) = start_cluster(lab, 1, **STEADY)
    table = wait_rules(member)
    for _ in range(3):
        with contextlib.suppress(ConnectionRefusedError):
            lab.client.namespace.call(socket.create_connection, (VIP4, 81), LIMIT_S)
        assert "elements" not in member.host.namespace.run("nft", "list", "set", "inet", table, "reported4")


def test_an_address_that_changes_its_group_takes_its_clients_along(lab):
    def groups(advskew, one, two):
        common = {"advskew": advskew, "virtual_mac": False, **STEADY}
        return [
            group("one", 1, addresses=["10.77.0.101", *one], **common),
            group("two", 2, addresses=["10.77.0.102", *two], **common),
        ]

    master = Sidecar(lab, lab["a"], groups(0, [VIP4], [])).start()
    for name in ("one", "two"):
        wait_master(master, name=name)
    backup = Sidecar(lab, lab["b"], groups(50, [VIP4], [])).start()
    wait_rules(master)
    with serve(master.host.namespace, "a"), Clients(lab.client.namespace) as clients:
        clients.open(VIP4, ("listens",))
        wait_copied(backup, 1, "one")
        for member, advskew in ((master, 0), (backup, 50)):
            member.configure(groups(advskew, [], [VIP4]))
            member.request("reload")
        wait_copied(backup, 1, "two")
        wait_copied(backup, 0, "one")


def test_the_port_of_another_program_is_left_to_it_until_a_reload(lab):
    def listen():
        return lab["a"].namespace.call(socket.create_server, ("0.0.0.0", 9112))

    with listen():
        (member,) = start_cluster(lab, 1, **STEADY)
        member.wait_for(lambda one: "cannot be opened" in one["client_list"]["reason"], "finds the port in use")
    time.sleep(3.5)  # longer than the interval of retries
    listen().close()
    member.request("reload")
    member.wait_for(lambda one: "cannot be opened" not in one["client_list"]["reason"], "opens the port")
