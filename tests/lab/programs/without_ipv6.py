"""A failover with both kinds of MAC, for a kernel that was booted with ``ipv6.disable=1``.

``debian_kernel`` runs this.
"""

from pathlib import Path

from lab.hosts.network import Lab
from lab.hosts.sidecar import CALM, Sidecar, group

LIMIT_S = 60
ADDRESSES = {"virtual": "10.77.0.100", "interface": "10.77.0.101"}


def main() -> None:
    assert not Path("/proc/net/if_inet6").exists()
    groups = [
        group(name, vhid, addresses=[ADDRESSES[name]], virtual_mac=name == "virtual", **CALM)
        for vhid, name in enumerate(ADDRESSES, 1)
    ]
    groups.append(group("impossible", 3, addresses=["fd77::64"], **CALM))
    with Lab() as lab:
        segment, hosts = lab.segment("lan"), [lab.host("a"), lab.host("b")]
        for number, host in enumerate(hosts, 1):
            lab.plug_in(host, segment, "eth0", f"10.77.0.{number}/24")
        first, second = (Sidecar(lab, host, groups) for host in hosts)
        first.start()
        for name in ADDRESSES:
            first.wait_state("MASTER", LIMIT_S, name)
        second.start().wait_for(
            lambda entry: "IPv6" in str(entry["warnings"]), "says what it lacks", LIMIT_S, "impossible"
        )
        first.kill()
        for name, address in ADDRESSES.items():
            second.wait_state("MASTER", LIMIT_S, name)
            first.host.namespace.run("ping", "-c3", "-i0.2", "-W1", address)
            print(f"{name} answers", flush=True)


if __name__ == "__main__":
    main()
