"""Which cipher real sidecars use for the client list, and what they do without the library."""

import socket

import pytest

from carp_sidecar.clients import stream
from lab.released import unpack
from lab.sidecar import ENVIRONMENT, STEADY, VIP4, Sidecar, group, wait_master
from lab.silent_clients import Clients, serve, wait_copied, wait_outcome, wait_rules

pytestmark = pytest.mark.needs("netns", "nft")


@pytest.mark.acceptance
@pytest.mark.parametrize("old", ["a", "b", "neither"])
def test_clients_are_woken_with_either_cipher_and_the_status_names_a_member_of_0_4_0(lab, tmp_path, old):
    under = {old: ["env", f"PYTHONPATH={unpack('5f5ab707', tmp_path)}/sidecar"]}
    a = Sidecar(lab, lab["a"], [group(**STEADY)]).start(under=under.get("a", []))
    wait_master(a)
    wait_rules(a)
    b = Sidecar(lab, lab["b"], [group(advskew=50, **STEADY)]).start(under=under.get("b", []))
    with serve(a.host.namespace, "a"), Clients(lab.client.namespace) as clients:
        silent = clients.open(VIP4, ("listens", "waits"))
        wait_copied(b, len(silent))
        expected = {"a": [None, [a.host.address()]], "b": [[b.host.address()], None], "neither": [[], []]}
        assert [one.group()["client_list"].get("old_cipher") for one in (a, b)] == expected[old]
        lab.kill(a.host)
        wait_outcome(silent, "reset")


def test_a_backup_sends_nothing_after_an_old_greeting_from_a_master_with_new_adverts(lab):
    """The master's list is off, and the test answers at its port with a greeting that has lost the marker."""
    wait_master(Sidecar(lab, lab["a"], [group(reset_after="Never", **STEADY)]).start())
    with lab["a"].namespace.call(socket.create_server, ("", 9112)) as listener:
        backup = Sidecar(lab, lab["b"], [group(advskew=50, **STEADY)]).start()
        listener.settimeout(30)
        with listener.accept()[0] as connection, connection.makefile("rb") as received:
            connection.settimeout(30)
            connection.sendall(stream.greeting(bytes(16)))
            connection.shutdown(socket.SHUT_WR)
            assert len(received.read()) == stream.GREETING_SIZE
        assert "offers only the cipher of 0.4.0" in backup.group()["client_list"]["reason"]


def test_without_cryptography_the_list_is_off_and_the_election_runs(lab, tmp_path):
    (tmp_path / "cryptography.py").write_text("raise ImportError('it is damaged')")
    under = ["env", f"PYTHONPATH={tmp_path}:{ENVIRONMENT['PYTHONPATH']}"]
    member = Sidecar(lab, lab["a"], [group()]).start(under=under)
    member.wait_state("MASTER")
    shown = member.wait_for(lambda one: "it is damaged" in one["client_list"]["reason"], "names the library")
    assert shown["client_list"]["state"] == "Off"
    assert "Traceback" not in member.log()
