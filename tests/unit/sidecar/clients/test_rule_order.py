"""The policy rule of draining comes just before the first rule of another program."""

import pytest

from carp_common.family import Family
from carp_common.kernel.route_messages import RT_TABLE_LOCAL
from carp_protocol.settings.routes import RULE_PRIORITY
from carp_sidecar.clients.draining import routes, rule_order

LOCAL = (0, RT_TABLE_LOCAL)
MAIN = (32766, 254)


@pytest.mark.parametrize(
    "rules, priority",
    [
        ([LOCAL], RULE_PRIORITY),
        ([LOCAL, MAIN], RULE_PRIORITY),
        ([LOCAL, (100, 10), (200, 20), MAIN], 99),
        ([LOCAL, (99, routes.TABLE), (100, 10), MAIN], 99),
        ([LOCAL, (1, 0), MAIN], 0),
        ([LOCAL, (0, 10), MAIN], None),
    ],
)
def test_the_priority_precedes_all_rules_but_the_local_table_and_our_own(monkeypatch, rules, priority):
    monkeypatch.setattr(rule_order, "policy_rules", lambda _: rules)
    assert rule_order.leading_priority(Family.IPV4) == priority


@pytest.mark.parametrize("family, command", [(Family.IPV4, "`ip rule`"), (Family.IPV6, "`ip -6 rule`")])
def test_a_conflict_names_the_command_that_shows_the_rule(family, command):
    assert command in rule_order.describe_conflict(family)
