"""Count the moves of an address whose health check times out on whichever host has it, beside keepalived.

Run it with ``make bench-overload``. Each program has two hosts and an address in the same network, at the same time.
"""

import argparse
import sys
import time
from dataclasses import asdict, dataclass, field

from bench import results
from lab.hosts.network import Lab
from lab.hosts.peers import Keepalived
from lab.hosts.sidecar import VIP4, Sidecar, group

MAX_MOVES = 10
KEEPALIVED_VIP = "10.77.0.101"
KEEPALIVED = """
vrrp_script load {{
  script "{check} {address}"
  user root
  interval 1
  timeout 1
  fall 3
  rise 1
}}
vrrp_instance web {{
  interface eth0
  virtual_router_id 200
  priority {priority}
  nopreempt
  virtual_ipaddress {{
    {address}
  }}
  track_script {{
    load
  }}
}}
"""


@dataclass
class History:
    """Where one address has been."""

    moves_at_s: list[int] = field(default_factory=list)
    samples: int = 0
    samples_without_master: int = 0
    master: str = ""

    def sample(self, hosts, address, now):
        masters = [host.name for host in hosts if host.held_addresses(address)]
        if self.master:
            self.samples += 1
            self.samples_without_master += not masters
        if len(masters) == 1 and masters != [self.master]:
            if self.master:
                self.moves_at_s.append(round(now))
            self.master = masters[0]


def measure(lab, seconds):
    check = lab.directory / "check"
    check.write_text('#!/bin/sh\nif ip -o addr | grep -qF " $1/"; then exec sleep 5; fi\n')
    check.chmod(0o700)
    checks = [{"name": "load", "period": "1s", "exec": {"command": [str(check), VIP4]}}]
    ours = [lab["a"], lab["b"]]
    theirs = [lab["c"], lab["d"]]
    for host in ours:
        Sidecar(lab, host, [group(advertisement_interval="1s", health_checks=checks)]).start()
    for host, priority in zip(theirs, (200, 100), strict=True):
        peer = Keepalived(host, lab.directory, KEEPALIVED_VIP)
        peer.configure(KEEPALIVED.format(check=check, address=KEEPALIVED_VIP, priority=priority))
        peer.start()
    histories = {"kubecarp": History(), "keepalived": History()}
    began = time.monotonic()
    while (now := time.monotonic() - began) < seconds:
        histories["kubecarp"].sample(ours, VIP4, now)
        histories["keepalived"].sample(theirs, KEEPALIVED_VIP, now)
        time.sleep(0.5)
    return {name: asdict(history) for name, history in histories.items()}


def table(document):
    rows = [
        [name, len(one["moves_at_s"]), f"{one['samples_without_master']} of {one['samples']}"]
        for name, one in document.items()
    ]
    return results.markdown(["program", "moves", "samples in which no host had the address"], rows)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=10, help="how long to watch (default 10)")
    minutes = parser.parse_args().minutes
    with Lab.simple(4) as lab:
        document = measure(lab, 60 * minutes)
    results.save("overload", document, table)
    print(table(document))
    early_moves = sum(at <= 600 for at in document["kubecarp"]["moves_at_s"])
    if not 0 < early_moves <= MAX_MOVES:
        sys.exit(f"kubecarp moved the address {early_moves} times in ten minutes, and the goal is 1 to {MAX_MOVES}")


if __name__ == "__main__":
    main()
