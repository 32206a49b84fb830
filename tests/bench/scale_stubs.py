"""Makes up what the sidecar and the detour of a node tell its agent. It does no I/O.

Both follow from the *orders*, a dict that describes the whole cluster. ``first_orders`` explains its fields.
"""

import zlib
from collections import Counter

from bench.scale_layout import INTERFACE, PREFIX_LENGTH, node_address, node_name
from carp_agent import __version__
from unit.fake_daemon import group_status, status_document

SLOTS = 512
SILENT_SINCE = "2026-03-01T12:00:00Z"


def first_orders(members, pods):
    return {
        "members": members,  # The groups run on this many nodes.
        "pods": pods,  # The nodes with a pod, by address.
        "on_real_node": [],  # The addresses of which node 0 is master.
        "moved": [],  # The groups that their first master has handed over.
        "former_masters": [],  # The nodes that have lost all their groups.
        "stopped": [],  # The nodes whose sidecar does not run.
        "dead": [],  # The nodes that neither hear nor write anything.
        "avoided": {},  # The state of each host that the detours avoid, by name.
        "translated": 0,  # The number of Services with pods on those hosts.
        "has_client_lists": False,
    }


def master_of(entry, orders):
    """Return the number of the node that is master of a group. Only the real node 0 holds real elections."""
    address = _addresses(entry)[0]
    if address in orders["on_real_node"]:
        return 0
    if _is_local(entry):
        candidates = orders["pods"][address][1:]
    else:
        first = zlib.crc32(entry["name"].encode()) % (orders["members"] - 1)
        others = list(range(1, orders["members"]))
        candidates = others[first:] + others[:first]
    candidates = [node for node in candidates if node not in orders["former_masters"]]
    return candidates[entry["name"] in orders["moved"]]


def sidecar_status(node, entries, generation, orders):
    """Return None if the sidecar does not run."""
    if node in orders["stopped"]:
        return None
    interface = {"name": INTERFACE, "state": "up", "addresses": [f"{node_address(node)}/{PREFIX_LENGTH}"]}
    config = {"generation": generation, "problems": []}
    groups = (_group(node, entry, orders) for entry in entries)
    return status_document(*groups, version=__version__, config=config, interfaces=[interface])


def detour_status(node, entries, orders):
    status = {"active": True, "probing": True}
    own = [entry for entry in entries if master_of(entry, orders) == node]
    if own:
        status["spread"] = [_shares(entry, address, orders) for entry in own for address in _addresses(entry)]
    avoided = {name: state for name, state in orders["avoided"].items() if name != node_name(node)}
    if avoided:
        hosts = [{"name": name, "state": state, "since": SILENT_SINCE} for name, state in avoided.items()]
        status |= {"avoidedHosts": hosts, "translatedServices": orders["translated"]}
    return status


def _group(node, entry, orders):
    master = master_of(entry, orders)
    is_master = master == node
    status = group_status(
        entry["name"],
        version=entry["version"],
        vhid=entry["vhid"],
        advskew=entry["advskew"],
        interface=INTERFACE,
        source=node_address(node),
        state="MASTER" if is_master else "BACKUP",
        reason="nobody-there" if is_master else "started",
        master={"source": node_address(master), "local": is_master},
        addresses=[{"address": address, "held": is_master} for address in entry["addresses"]],
        health_checks=[{"name": check["name"], "passing": True} for check in entry.get("healthChecks", ())],
        confirmed_client_list={"state": "Working"} if orders["has_client_lists"] else None,
    )
    if _is_local(entry) and node not in orders["pods"][_addresses(entry)[0]]:
        demotion = {"total": 254, "excluded": False, "reasons": [{"name": "health:endpoint", "amount": 254}]}
        check = {"name": "endpoint", "passing": False, "message": "HTTP status 503", "http_status": 503}
        status |= {"fitness": "failing", "demotion": demotion, "health_checks": [check]}
    return status


def _shares(entry, address, orders):
    pods = Counter(orders["pods"][address])
    candidates = pods if _is_local(entry) else range(orders["members"])
    candidates = [node for node in candidates if node not in orders["stopped"]]
    avoided = [node for node in candidates if node_name(node) in orders["avoided"]]
    serving = Counter({node: pods[node] for node in candidates if node in pods and node not in avoided})
    nodes = [{"name": node_name(node), "slots": SLOTS * count // serving.total()} for node, count in serving.items()]
    nodes += [
        {"name": node_name(node), "slots": 0, "reason": "Avoided" if node in avoided else "NoPod"}
        for node in candidates
        if node not in serving
    ]
    return {"addresses": [address], "nodes": nodes}


def _is_local(entry):
    return any(check["name"] == "endpoint" for check in entry.get("healthChecks", ()))


def _addresses(entry):
    return [address.partition("/")[0] for address in entry["addresses"]]
