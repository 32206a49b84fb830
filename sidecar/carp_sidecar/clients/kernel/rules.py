"""The nftables rules that report the TCP connections of the virtual addresses, as netlink bytes.

The master uses these reports to keep a list of its clients. This module does no IO.

The rules send the header of a segment to NFLOG when a connection has opened, every 10 s while the
client uses it, and when it ends. The set ``reported`` keeps the other segments from being reported.
A SYN is never reported, so a SYN flood costs the daemon nothing. A SYN-ACK is, because it shows a
connection that was opened from the virtual address.

The rules need no connection tracking, and see local servers and pods alike. They are the same on a
master and on a backup, so a takeover does not have to change them.

The comment above each rule is what ``nft list`` prints for IPv4. CLIENT stands for ``ip saddr . tcp
sport . ip daddr . tcp dport``, and TO_CLIENT for the same with both ends exchanged.
"""

import hashlib
import socket
from collections.abc import Collection, Iterator

from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel import priorities
from carp_sidecar.clients.table import MAX_CONNECTIONS

REPORTED_BYTES = {4: 20 + 16, 16: 40 + 16}
"""How many bytes of a packet are reported, by family.

They cover the IP header, and the TCP header up to its flags.
"""

_REVISION = b"4"
"""Change this with the rules, so that the table of another version is replaced."""
_REPEAT_S = 10
_CLOSING_S = 1
"""How long a closed connection stays in the set ``reported``.

Otherwise its last acknowledgement would be reported, and bring it back into the list.
"""
_TCP_SEQUENCE_AT = 4

# linux/netfilter/nf_tables.h
_LOG_GROUP = 1
_LOG_SNAPLEN = 3


class Rules:
    """Encodes the nftables table of one daemon. ``owner`` tells the daemons of a host apart."""

    def __init__(self, owner: str) -> None:
        digest = hashlib.sha256(owner.encode()).hexdigest()[:8]
        self._table = nft.Table(nft.INET, f"kubecarp-clients-{digest}")
        self.draining_tables = {
            family: nft.Table(version.nft_family, f"kubecarp-draining-{digest}")
            for family, version in ip.VERSIONS.items()
        }
        """The tables of ``draining``, by family."""
        self.obsolete = list(self.draining_tables.values())
        """The tables that an earlier run may have left, and that nothing in this one replaces."""

    @property
    def name(self) -> str:
        """The name of the table."""
        return self._table.name

    def removal(self) -> list[bytes]:
        """Return the messages that remove the table, whether it exists or not."""
        return self._table.remove()

    def find_any(self) -> bytes:
        """Return a query that fails if there is no table. Other transactions do not block it."""
        return self._table.find()

    def find(self, addresses: Collection[bytes], log_group: int) -> list[bytes]:
        """Return queries that fail unless the kernel has the table that ``build`` would create.

        An administrator may have restored a copy of the table.
        """
        table = self._table
        return [table.find_chain(_version_chain(addresses, log_group)), table.find_genuine()]

    def build(self, addresses: Collection[bytes], log_group: int) -> list[bytes]:
        """Return the messages that replace the table."""
        table = self._table
        messages = [
            *table.remove(),
            table.create(),
            table.chain(_version_chain(addresses, log_group)),
        ]
        messages.append(table.base_chain("received", nft.PRE_ROUTING, priorities.CLIENTS_RECEIVED))
        messages.append(table.base_chain("sent", nft.POST_ROUTING, priorities.CLIENTS_SENT))
        messages.append(table.base_chain("tickles", nft.LOCAL_OUT, priorities.OWN_SEGMENTS))
        for version in ip.VERSIONS.values():
            if addresses_of_version := sorted(version.select(addresses)):
                messages += self._rules(version, addresses_of_version, log_group)
        return messages

    def _rules(
        self, version: ip.Version, addresses: list[bytes], log_group: int
    ) -> Iterator[bytes]:
        table = self._table
        virtual = f"addresses{version.number}"
        reported = f"reported{version.number}"
        chain = f"client{version.number}"
        yield table.set(virtual, version.address)
        yield from table.elements(virtual, [nft.element(address) for address in addresses])
        connection = version.connection_type
        yield table.set(reported, connection, flags=nft.TIMEOUT | nft.DYNAMIC, size=MAX_CONNECTIONS)
        yield table.chain(chain)

        is_tcp = version.matches() + ip.is_protocol(socket.IPPROTO_TCP)
        client = version.connection()
        to_client = version.connection(is_reversed=True)
        report = _log(log_group, REPORTED_BYTES[version.family])
        note_end = ip.add_to_set(reported, _CLOSING_S)
        is_end = ip.has_tcp_flags(ip.FIN | ip.RST)

        is_to_virtual = version.destination() + nft.lookup(virtual)
        is_from_outside = ip.arrives_on(ip.LOOPBACK_INDEX, nft.NOT_EQUAL)
        # nft: meta l4proto tcp ip daddr @addresses4 iif != "lo" goto client4
        yield table.rule("received", is_tcp, is_to_virtual, is_from_outside, nft.goto(chain))
        is_midway = ip.has_tcp_flags(ip.SYN | ip.FIN | ip.RST, any_of_them=False)
        # nft: tcp flags ! fin,syn,rst CLIENT @reported4 accept
        yield table.rule(chain, is_tcp, is_midway, client, nft.lookup(reported), ip.ACCEPT)
        # A SYN begins a new connection, which may reuse the port of one that was just reported.
        # nft: tcp flags syn delete @reported4 { CLIENT } tcp flags ! ack accept
        forget = ip.delete_from_set(reported)
        lacks_ack = ip.has_tcp_flags(ip.ACK, any_of_them=False)
        yield table.rule(
            chain, is_tcp, ip.has_tcp_flags(ip.SYN), client, forget, lacks_ack, ip.ACCEPT
        )
        # nft: tcp flags fin,rst log group 9112 snaplen 36
        # nft:     update @reported4 { CLIENT timeout 1s } accept
        yield table.rule(chain, is_tcp, is_end, report, client, note_end, ip.ACCEPT)
        # If the set is full, ``add`` fails and the packet is not reported.
        # nft: add @reported4 { CLIENT timeout 10s } log group 9112 snaplen 36
        note_report = ip.add_to_set(reported, _REPEAT_S, restart=False)
        yield table.rule(chain, is_tcp, client, note_report, report)

        is_from_virtual = version.source() + nft.lookup(virtual)
        # Do not report the reset that refuses a SYN. It has the sequence number 0.
        is_no_refusal = nft.match(
            nft.payload(nft.TRANSPORT_HEADER, _TCP_SEQUENCE_AT, 4), bytes(4), nft.NOT_EQUAL
        )
        # nft: tcp flags fin,rst tcp sequence != 0 ip saddr @addresses4 log group 9112 snaplen 36
        # nft:     update @reported4 { TO_CLIENT timeout 1s }
        yield table.rule(
            "sent", is_tcp, is_end, is_no_refusal, is_from_virtual, report, to_client, note_end
        )

        # Connection tracking would take a tickle for a new connection, and then the detour would
        # not pass the reply on.
        # The reply has to be reported, because it shows that the client is awake.
        is_tickle = ip.has_priority(priorities.TICKLE_PRIORITY)
        # nft: meta priority ca7b:0 notrack delete @reported4 { TO_CLIENT }
        yield table.rule("tickles", is_tickle, is_tcp, nft.expression("notrack"), to_client, forget)
        is_tracked = ip.has_priority(priorities.TRACKED_PRIORITY)
        # nft: meta priority ca7c:0 delete @reported4 { TO_CLIENT }
        yield table.rule("tickles", is_tracked, is_tcp, to_client, forget)


def _version_chain(addresses: Collection[bytes], log_group: int) -> str:
    """Return the name of an empty chain that identifies the table's content by a hash."""
    digest = hashlib.sha256(_REVISION + log_group.to_bytes(2) + b"".join(sorted(addresses)))
    return f"edition-{digest.hexdigest()[:8]}"


def _log(group: int, size: int) -> bytes:
    return nft.expression(
        "log", nft.attribute(_LOG_GROUP, group.to_bytes(2)), nft.number(_LOG_SNAPLEN, size)
    )
