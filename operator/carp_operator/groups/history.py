"""The state that the planner carries from one plan to the next, and cannot read from the cluster.

The history exists only in memory, so a restarted operator or a new leader begins without it. Each
field says what is lost then. State that must survive belongs in the cluster's objects, and state
that only saves time belongs in ``planner_cache``.
"""

from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field

from carp_operator.groups.plan.decision import Decision
from carp_operator.groups.plan.ranks import RankBalancer
from carp_operator.groups.status.avoided_hosts import Avoidance
from carp_operator.groups.status.masters import MasterClaims
from carp_operator.groups.status.member_status import WarningKey
from carp_operator.groups.status.restarts import Restarts
from carp_operator.groups.status.silent_agents import SilentAgents
from carp_operator.groups.status.unserved import OutageDebouncer


@dataclass(slots=True)
class GroupHistory:
    """The planner's in-memory state of one group, such as its last ranks and master claims."""

    decision: Decision | None = None
    """The members, ranks and keys that were last chosen for the group.

    They restore ranks that someone has edited, and a Secret with keys that someone has deleted.
    After a restart of the operator, the ranks in the CarpNodes count, and a group without its
    Secret gets a new key. If the preferred nodes have changed while no operator ran, they get the
    best ranks, but those are not balanced across groups.
    """
    masters: MasterClaims | None = None
    """Which members have claimed to be master, and in which order.

    After a restart of the operator, the claims are read from the group's status, and conflicting
    ones may need another roll call.
    """
    outages: OutageDebouncer = field(default_factory=OutageDebouncer)
    """How long each outage has lasted, for debouncing.

    After a restart of the operator, an outage that is not in the status yet waits for its whole
    delay again.
    """
    warnings: Mapping[WarningKey, str] | None = None
    """The members' warnings at the last plan, so that only new warnings get an Event.

    After a restart of the operator, no existing warning counts as new. So a warning that appeared
    while no operator ran gets no Event.
    """
    spec_warnings: tuple[str, ...] | None = None
    """The warnings about the spec at the last plan, so that only new warnings get an Event.

    After a restart of the operator, all count as new if the spec has changed, and otherwise none.
    """
    handover_errors: Mapping[str, str] | None = None
    """Why each node refused the handover, or None before the first plan.

    After a restart of the operator, an error that already exists gets no Event.
    """
    handover_request: tuple[str, float] = ("", 0.0)
    """The ID of the last handover request, and its time by the operator's clock.

    After a restart of the operator, the request expires by its own timestamp, which comes from the
    user's clock.
    """
    handover_master: str = ""
    """The master to which the last handover request was forwarded, if any.

    If the operator restarts after the successor has reported and before the former master has, the
    successor gets the request too, and may hand the addresses back.
    """


@dataclass(slots=True)
class History:
    """The planner's in-memory state between plans: each group's history, and that of the nodes."""

    groups: defaultdict[str, GroupHistory] = field(
        default_factory=lambda: defaultdict(GroupHistory)
    )
    balancer: RankBalancer = field(default_factory=RankBalancer)
    """In how many groups each node ranks first or second.

    The first plan after a restart of the operator counts again, and balances a free rank only
    against the groups that it has already decided.
    """
    avoided: dict[str, Avoidance] = field(default_factory=dict)
    """The hosts that other nodes avoided at the last plan, because they did not answer pings.

    After a restart of the operator, their Events are written again under the same names, because
    the previous operator may have died with such a host. A host that came back while no operator
    ran gets no Event.
    """
    silent_agents: SilentAgents = field(default_factory=SilentAgents)
    """For how long each agent has not confirmed the last change of its CarpNode.

    After a restart of the operator, these timers begin again.
    """
    restarts: Restarts = field(default_factory=Restarts)
    """The nodes whose sidecar has just stopped, and which the statuses still show as running.

    After a restart of the operator, the statuses show them as stopped at once.
    """

    def forget(self, name: str) -> None:
        """Drop the history of a deleted group, and stop counting it in the balancing of ranks."""
        del self.groups[name]
        self.balancer.forget(name)
