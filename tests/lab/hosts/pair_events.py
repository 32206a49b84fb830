"""What can happen to the master of a ``Site``. Each event returns the counts of ``lab.traffic.losses`` by address.

``phase`` is the fraction of the advertisement interval that has passed when the fault begins. An event adds its own
figures to the counts, under ``sums`` and ``waits s``.
"""

import contextlib
import time
from functools import partial

from lab.hosts import short_faults
from lab.hosts.advert_clock import AdvertClock
from lab.hosts.namespace import wait_until
from lab.hosts.pair_programs import READY_S, VHID
from lab.hosts.pair_setups import promote
from lab.hosts.sidecar import VIP4
from lab.traffic import losses

_PROMOTION_S = 6.0
"""When the cluster manager of a database replaces a silent primary. That is well after the default ``reset_after``."""


@contextlib.contextmanager
def _under_traffic(site, phase):
    """Yield the master, the clients and the advert clock at the moment at which the fault has to begin."""
    master = site.master()
    with AdvertClock(site.lab.client, VHID) as clock, site.clients() as clients:
        time.sleep(0.5)
        clock.wait_phase(phase)
        yield master, clients, clock


def _add_scripts(site, found, began):
    """Count the calls of the script. It may point a route or a DNS record at its host when that becomes master."""
    if site.script:
        calls = site.script.calls(began)
        promoted = [call.host for call in calls if call.state == "MASTER"]
        is_misleading = bool(promoted) and promoted[-1:] != [host.name for host in site.holders()]
        found[VIP4]["sums"] = {"scripts run": len(calls), "last start on a backup": int(is_misleading)}
    return found


def interruption(site, phase, fault):
    """``fault`` takes the lab and the master."""
    with _under_traffic(site, phase) as (master, clients, _):
        began = time.monotonic()
        return _add_scripts(site, losses.interrupt(clients, partial(fault, site.lab, master)), began)


def pause(site, phase, length_s):
    return interruption(site, phase, partial(short_faults.pause, length_s=length_s))


def hung_daemon(site, phase, length_s):
    return interruption(site, phase, lambda _, master: short_faults.hang(site.daemons[master.name], length_s))


def flapping_carrier(site, phase, period_s, count):
    return interruption(site, phase, partial(short_faults.flap, period_s=period_s, count=count))


def death(site, phase):
    with _under_traffic(site, phase) as (master, clients, clock):
        died = short_faults.die(site.lab, master)
        found = losses.outlive(clients, master, died, master.namespace.kill_all)
        silent_s = died - clock.last_before(died)
    if len(found) == 1:
        waits = found[VIP4]["waits s"]
        ended = {name: wait_s for name, wait_s in waits.items() if wait_s not in (losses.DEATH_S, losses.CONNECT_S)}
        waits |= {f"{name} since the last advert": round(wait_s + silent_s, 3) for name, wait_s in ended.items()}
    return found


def pulled_cable(site, phase):
    """The master loses its carrier for good. Its script should stop the server before the successor's starts one."""
    with _under_traffic(site, phase) as (master, clients, _):
        began = time.monotonic()
        site.lab.unplug(master)
        found = _add_scripts(site, losses.outlive(clients, master, time.monotonic(), lambda: None), began)
    calls, end_s = site.script.calls(began), time.monotonic() - began
    stop_s = next((call.after_s for call in calls if call.host == master.name and call.state != "MASTER"), end_s)
    start_s = next((call.after_s for call in calls if call.host != master.name and call.state == "MASTER"), end_s)
    found[VIP4]["sums"]["stop came first"] = int(stop_s < start_s)
    found[VIP4]["waits s"]["service runs twice"] = round(max(0.0, stop_s - start_s), 3)
    return found


def former_primary_wakes(site, phase):
    """The primary a pauses until just after b has replaced it, and then still passes its check."""
    with _under_traffic(site, phase) as (master, clients, _):
        began = time.monotonic()
        with short_faults.paused(site.lab, master):
            time.sleep(_PROMOTION_S)
            promote(site.lab, "b")
            wait_until(lambda: site.lab["b"].held_addresses(VIP4), READY_S, "the new primary has the address", 0.1)
            time.sleep(1)
            woke = time.monotonic()
        time.sleep(5)
        connections = clients.finish(losses.RESET_S)
    later = [one.server for one in connections if one.server and one.accepted_at > woke]
    sums = {"accepted by the former primary": later.count("a"), "accepted by the new primary": later.count("b")}
    return {VIP4: losses.count(connections, VIP4, began) | {"sums": sums}}
