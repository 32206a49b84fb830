"""A pair without ``drain_for``, whose backup accepts connections while the master is paused."""

import contextlib
from pathlib import Path

from lab.hosts.draining import ADDRESSES, ruleset
from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import STEADY, start_cluster, wait_master
from lab.traffic.silent_clients import LIMIT_S, ask, wait_rules


def start(lab, **fields):
    """The hold is long, so that a busy machine changes nothing."""
    members = start_cluster(lab, **{"addresses": ADDRESSES, "reset_after": "2m"} | STEADY | fields)
    for member in members:
        wait_rules(member)
    return members


@contextlib.contextmanager
def paused(lab, master, backup):
    """The body runs while the backup is the interim master."""
    lab.cut(master.host)
    master.freeze()
    backup.wait_state("MASTER", LIMIT_S)
    yield
    lab.heal(master.host)
    master.thaw()
    wait_master(master, backup)


def wait_relayed(*members):
    for member in members:
        wait_until(lambda: ruleset(member.host).count("chain relayed") == 2, LIMIT_S, "both families are relayed", 0.1)  # noqa: B023


def wait_ended(*members):
    for member in members:
        wait_until(lambda: "kubecarp-draining" not in ruleset(member.host), LIMIT_S, "the relay has ended", 0.1)  # noqa: B023


def conntrack_entries(host):
    return int(host.namespace.call(Path("/proc/sys/net/netfilter/nf_conntrack_count").read_text))


def check_pause(lab, clients, a, b, addresses=ADDRESSES):
    """Return the connections that b has accepted in a pause of a, which still work."""
    old = [clients.connect(address) for address in addresses]
    with paused(lab, a, b):
        interim = [clients.connect(address) for address in addresses]
    wait_relayed(a, b)
    new = [clients.connect(address) for address in addresses]
    answers = ["".join(map(ask, connections)).lower() for connections in (old, interim, new)]
    assert answers == [name * len(addresses) for name in "aba"]
    return interim
