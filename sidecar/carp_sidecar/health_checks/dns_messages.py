"""Encodes the query of a DNS health check, and evaluates the reply. This module does no IO.

Only ``dns_query.py`` imports it, on first use, because dnspython costs several megabytes.

No name is known to every server: an authoritative one refuses ``localhost``, and a forwarder passes
it on to the internet. So a check without a name asks for ``localhost`` with a version of EDNS that
does not exist. BIND, Unbound and CoreDNS reject that themselves with BADVERS (RFC 6891, 6.1.3).
dnsmasq ignores the version, and knows the name.
"""

import dns.message
import dns.rcode

from carp_protocol.errors import BadPacket
from carp_protocol.settings.config import Dns

_UNKNOWN_EDNS_VERSION = 1


class Query:
    """One query with a random ID, and the response codes with which it passes."""

    def __init__(self, action: Dns) -> None:
        self._message = dns.message.make_query(action.name or "localhost", action.type)
        self.passing = action.response_codes or ("NOERROR",)
        if not (action.name or action.response_codes):
            self._message.use_edns(_UNKNOWN_EDNS_VERSION)
            self.passing = "NOERROR", "NXDOMAIN", "BADVERS"
        self.wire = self._message.to_wire()

    def response_code_untrusted(self, data: bytes) -> str:
        """Return the response code of a reply, such as ``NXDOMAIN``. Raises BadPacket."""
        try:
            reply = dns.message.from_wire(data)
        except Exception as error:  # dnspython raises more than its own exceptions.
            raise BadPacket("not-dns", "the reply is not a valid DNS message") from error
        if reply.rcode() == dns.rcode.BADVERS and not reply.question:  # as CoreDNS 1.8 sends it
            reply.question = self._message.question
        if not self._message.is_response(reply):
            raise BadPacket("not-dns", "the reply does not belong to the query")
        return dns.rcode.to_text(reply.rcode())
