"""The setup of the benchmark of interruptions that has many addresses: both MACs, both families and both masters."""

from itertools import count, product

from lab.hosts.namespace import wait_until
from lab.hosts.pair_programs import READY_S, VHID, KeepalivedPair
from lab.hosts.pair_setups import Site
from lab.hosts.peers import Keepalived
from lab.hosts.sidecar import Sidecar, hand_over, wait_single_master
from lab.traffic.answering import serve
from lab.traffic.mixed_clients import LOW_RATES

_PROBE = {"detection": "Probe"}
_MACS = {"virtual MAC": "Virtual", "MAC of the interface": "Interface"}


def _addresses(number):
    return [f"10.77.0.{number}", f"fd77::{number}"]


def _start_kubecarp(lab, program, hosts, resets_at_once):
    """Return the name of each address. Only a handover makes a master an established one."""
    settings = {name: {"mac_address": mac} for name, mac in _MACS.items()}
    variants = [*product(settings.items(), (0, 1)), *[(("reset_after 0s", {"reset_after": "0s"}), 0)] * resets_at_once]
    names, groups, masters = {}, [], {}
    for ((name, fields), master), number in zip(variants, count(VHID, 2)):
        groups.append({"name": f"group-{number}", "vhid": number, "addresses": _addresses(number)} | _PROBE | fields)
        masters[f"group-{number}"] = master
        names |= dict.fromkeys(_addresses(number), name)
    sidecars = [program.launch(Sidecar(lab, host, groups)) for host in hosts]
    for name, master in masters.items():
        wanted, other = sidecars[master], sidecars[1 - master]
        if wait_single_master(sidecars, name) is wanted:
            hand_over(wanted, other, name)
            wanted.request("undemote", group=name)
        hand_over(other, wanted, name)
        other.request("undemote", group=name)
        other.wait_for(lambda one: one["client_list"]["state"] == "Copied", "has the client list", READY_S, name)
    return names


def _start_all(peers, state):
    for peer in peers:
        peer.start()
    wait_until(lambda: all(peer.count(state) >= 2 for peer in peers), READY_S, f"keepalived becomes {state}", 0.1)


def _start_keepalived(lab, hosts):
    """Return the name of each address. keepalived needs an instance for each address family."""
    names, masters, backups = {}, [], []
    for ((name, mac), master), number in zip(product(_MACS.items(), hosts), count(VHID, 2)):
        folder = lab.directory / f"instances-{number}"
        folder.mkdir()
        options = {"vrid": number, "virtual_mac": mac == "Virtual", "preempt": False}
        for host in hosts:
            peer = Keepalived(host, folder, *_addresses(number), priority=200 if host is master else 100, **options)
            (masters if host is master else backups).append(peer)
        names |= dict.fromkeys(_addresses(number), name)
    _start_all(masters, "MASTER")
    _start_all(backups, "BACKUP")
    return names


def variants(lab, program, resets_at_once=False):
    """``resets_at_once`` adds a group that gives up its connections in any interruption, and so suits only a death."""
    hosts = [lab["a"], lab["b"]]
    serve(lab, *hosts)
    if isinstance(program, KeepalivedPair):
        names = _start_keepalived(lab, hosts)
    else:
        names = _start_kubecarp(lab, program, hosts, resets_at_once)
    return Site(lab, {}, lab.client, names, rates=LOW_RATES)
