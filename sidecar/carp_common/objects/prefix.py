"""The part of a status that says which IPv6 prefix a CarpGroup or a CarpPool follows."""

from typing import Annotated

from carp_common.documents.schema import ATOMIC, Document, about, at_most

MAX_PREFIXES = 8

_Prefix = Annotated[str, at_most(64), about("An IPv6 prefix, such as 2001:db8:1::/64.")]


class PrefixStatus(Document):
    """The IPv6 prefix of the nodes, which completes the addresses that are written without one."""

    current: Annotated[str, at_most(64)] = ""
    """The prefix that is used. Absent until the nodes have had one."""
    former: Annotated[tuple[_Prefix, ...], at_most(MAX_PREFIXES), ATOMIC] = ()
    """The prefixes that were used before. Their addresses answer as long as a node has them, and
    those of Services for at most four minutes beside the new ones."""
    known: Annotated[tuple[_Prefix, ...], at_most(MAX_PREFIXES), ATOMIC] = ()
    """The prefixes that the nodes have, the newest first."""
    message: Annotated[str, at_most(1024)] = ""
    """Why this prefix is used, or why there is none."""


NO_PREFIX = PrefixStatus()
