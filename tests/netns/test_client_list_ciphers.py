"""What real sidecars do with the cipher of 0.4.0, and without the library for their own."""

import socket

import pytest

from carp_sidecar.clients import stream
from lab.hosts.sidecar import ENVIRONMENT, STEADY, Sidecar, group, wait_master

pytestmark = pytest.mark.needs("netns", "nft")


@pytest.mark.slow
def test_a_backup_sends_nothing_after_an_old_greeting(lab):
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
