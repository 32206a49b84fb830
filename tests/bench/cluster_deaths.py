"""Measures how long open connections wait when a node loses power, and how many new ones fail."""

import random
import time

from bench.cluster_table import another, failures
from lab.clusters import survival
from lab.clusters.real_cluster import VIP
from lab.traffic.connections import NewConnections
from lab.traffic.keep_alive import KeepAliveClients

WAITS_S = 1.0
"""A client that has had no answer for a second is not back yet."""
CALM_S = 5.0
"""A run ends when no client has waited, and no new connection has failed, for so long."""
LIMIT_S = 100.0
"""Kubernetes drops dead pods after about a minute, and a client may need its timeout of 30 s after that."""
LIMIT_WITHOUT_API_S = 40.0
"""Kubernetes cannot drop those pods then, so a run only lets each client reach its timeout once."""


class _WatchedConnections(NewConnections):
    def failed_at(self):
        """When each failure so far became known."""
        calls = [future.result() for future in self._begun if future.done()]
        return [call.began + call.took_s for call in calls if not call.answered]


def _watch(clients, new, died, least_s, limit_s):
    """Returns the silences of each client."""
    while True:
        time.sleep(0.5)
        silences, now = clients.silences(died), time.monotonic()
        waited_until = [silence.ended for own in silences for silence in own if silence.length_s > WAITS_S]
        calm_since = max([died, *waited_until, *new.failed_at()])
        is_over = now > calm_since + CALM_S and now > died + least_s
        if is_over or now > died + limit_s:
            return silences


def death(cluster, _contender, master, *, of_master, with_api=True, least_s=0.0, address=VIP):
    """If a client is still waiting at the end, the figure of the slowest one is only a lower bound."""
    dying = master if of_master else another(cluster, master)
    with KeepAliveClients(cluster, address) as clients:
        if not with_api:
            cluster.plane.stop_api()
        with _WatchedConnections(cluster.client.namespace, address) as new:
            time.sleep(
                0.5 + random.random()
            )  # The node dies at any moment between two adverts, or renewals of a Lease.
            of_dead_pod = clients.served_by(dying)
            died = survival.power_off(cluster, dying)
            silences = _watch(clients, new, died, least_s, LIMIT_S if with_api else LIMIT_WITHOUT_API_S)
            watched_s = time.monotonic() - died
    longest = max((silence for own in silences for silence in own), key=lambda silence: silence.length_s)
    counts = {
        "slowest client s": round(longest.length_s, 2),
        "its wait began after s": round(longest.began - died, 1),
        "still waiting": sum(own[-1].length_s > WAITS_S for own in silences),
        "clients of the dead pod": of_dead_pod,
        "failed requests": clients.errors,
        "watched s": round(watched_s),
    }
    return counts | failures(new.calls, died)
