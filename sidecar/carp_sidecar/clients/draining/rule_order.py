"""Finds the priority at which our policy rules precede those of all other programs.

On a former master, our routing table stands in for the table ``local``. A rule that comes earlier,
such as one for source-based routing, would send the packets of its clients away.

A fixed low number would be simpler. But if a program adds a rule without a priority, the kernel
gives it the number just below that of the first rule after ``local``. With our rule in that place,
such rules would soon all get 0, and so lose their order.
"""

import contextlib

from carp_common.family import Family
from carp_common.kernel import route_messages as rt
from carp_common.kernel.routes import policy_rules
from carp_protocol.settings.routes import RULE_PRIORITY
from carp_sidecar.clients.draining import routes


def leading_priority(family: Family) -> int | None:
    """Return a priority before all other rules of one family. This blocks.

    None means that another rule has the priority 0, which no rule can precede.
    """
    # A kernel without policy routing refuses our rules too, which is reported then.
    with contextlib.suppress(OSError):
        for priority, table in policy_rules(family.af):
            if table not in (rt.RT_TABLE_LOCAL, routes.TABLE):
                return min(RULE_PRIORITY, priority - 1) if priority else None
    return RULE_PRIORITY


def describe_conflict(family: Family) -> str:
    """Return the warning that another policy rule has the priority 0, and prevents draining."""
    command = "ip rule" if family is Family.IPV4 else "ip -6 rule"
    return (
        f"a policy rule of this host has the priority 0 (`{command}`), so that of connection "
        "draining cannot come first; give it a priority of 1 or more"
    )
