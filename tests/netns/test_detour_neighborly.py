"""The detour does not disturb other programs that use the firewall."""

import time

import pytest

from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.netlink import attributes
from carp_detour.avoid import translation_rules
from lab.hosts.detour_nodes import ask
from lab.hosts.detour_setups import Setup, running
from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import VIP4

pytestmark = pytest.mark.needs("netns", "nft")

GETGEN, GEN_ID = 16, 1


def transactions(namespace):
    """The generation of the ruleset, which grows with each transaction."""
    netfilter = Netfilter()
    (answer,) = namespace.call(netfilter.ask, nft.message(GETGEN, nft.ACK, 0))
    netfilter.close()
    return int.from_bytes(dict(attributes(answer))[GEN_ID])


def wait_quiet(namespace):
    """Until a whole lease has passed without a transaction."""

    def is_quiet():
        before = transactions(namespace)
        time.sleep(translation_rules.LEASE_S + 1.5)
        return transactions(namespace) == before

    wait_until(is_quiet, 30, "the detour commits no more transactions")


@pytest.mark.slow
def test_leases_outlast_their_time_without_a_transaction():
    """iptables-nft reads its rules again after each transaction, so a large kube-proxy would never finish."""
    with running(Setup(2, "Cluster"), flags=["--reset-after=1s"]) as service:
        idle = next(one for one in (service.connect(VIP4) for _ in range(200)) if ask(one) == "b")
        asleep = "table ip asleep { chain input { type filter hook input priority 0; meta l4proto tcp drop; }; }"
        service.lab.client.namespace.run("nft", asleep)  # Its reset has to wait for the end of the test.
        service.lab.cut(service.lab["b"])
        service.detours["a"].wait_avoided(b="Dead")
        wait_quiet(service.lab["a"].namespace)
        service.lab.client.namespace.run("nft", "delete table ip asleep")
        assert {ask(service.connect(VIP4)) for _ in range(4)} == {"a"}
        with pytest.raises(ConnectionResetError):
            ask(idle)


@pytest.mark.acceptance
def test_an_address_is_awaited_without_a_transaction():
    with running(Setup(2, "spread"), flags=["--reset-after=1m"]) as service:
        connection = next(one for one in (service.connect(VIP4) for _ in range(200)) if ask(one) == "b")
        service.lab.cut(service.lab["b"])
        service.detours["a"].wait_avoided(b="Silent")
        wait_quiet(service.lab["a"].namespace)
        connection.send(b"?")
        service.lab.heal(service.lab["b"])
        assert connection.recv(1) == b"b"


@pytest.mark.acceptance
def test_rules_from_a_saved_ruleset_are_written_again():
    with running(Setup(2, "Cluster")) as service:
        saved = service.rules("b")
        assert "dup to 10.77.0.1 " in saved
        service.give_address("b")
        wait_until(lambda: "dup to 10.77.0.1 " not in service.rules("b"), 30, "a has no claim", 0.2)
        service.lab["b"].namespace.run("nft", "-f", "-", stdin=f"flush ruleset\n{saved}")
        wait_until(lambda: "dup to 10.77.0.1 " not in service.rules("b"), 30, "the old rules are gone", 0.2)
