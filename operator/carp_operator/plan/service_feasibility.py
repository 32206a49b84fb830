"""Whether a group for Services can serve an address: asked before the group is written, and read from its status afterwards."""

__all__ = ["FeasibilityCheck", "accepted_condition", "settings_of"]

import json
from collections.abc import Iterable, Mapping
from dataclasses import replace
from ipaddress import IPv4Address
from typing import Any

from carp_operator.api.conditions import find_condition
from carp_operator.api.errors import BadObject
from carp_operator.api.group import CarpGroup, read_group, unreadable_group
from carp_operator.api.names import ENDPOINT_CHECK, KUBE_PROXY_CHECK
from carp_operator.api.reasons import ConditionType, Reason

from .continuity import refuse_unservable, working_nodes
from .entries import refuse_invalid
from .membership import select_members
from .networks import why_node_address_is_needed
from .service_addresses import Address
from .subnets import Subnets
from .world import World

_CHECKS_OF_THE_OPERATOR = (ENDPOINT_CHECK, KUBE_PROXY_CHECK)


class FeasibilityCheck:
    """Lasts for one plan. It looks at the nodes once for all addresses that have the same settings and subnet."""

    def __init__(self, world: World, subnets: Subnets) -> None:
        self._world = world
        self._subnets = subnets
        self._models: dict[tuple[object, ...], CarpGroup] = {}
        self._objections: dict[tuple[object, ...], str] = {}
        self._refusals: dict[str, str] = {}

    def objection(self, settings: Mapping[str, Any], addresses: Iterable[Address]) -> str:
        """Why no node could serve one of the addresses in a group with these settings; empty if there is no reason."""
        text = json.dumps(settings, sort_keys=True)
        for address in addresses:
            if objection := self._objection_to(address, settings, text):
                return objection
        return ""

    def _objection_to(self, address: Address, settings: Mapping[str, Any], text: str) -> str:
        """``text``: the settings as JSON."""
        # An address that makes a group invalid must not speak for others, nor they for it.
        # A route in the settings names its router after "via", so this search finds every address that might be one.
        may_be_router = "via" in text and str(address) in text
        is_odd = (
            address.is_multicast or address.is_loopback or address.is_unspecified or may_be_router
        )
        kind = text, address if is_odd else address.version
        if kind not in self._models:
            self._models[kind] = _model(settings, address)
        model = self._models[kind]
        need = (
            why_node_address_is_needed(replace(model, addresses=(address,)))
            if model.config.network
            else ""
        )
        # Addresses that agree in these three have the same members, so we look at the nodes once for all of them.
        case = kind, self._subnets.holding(address), need
        if case not in self._objections:
            group = replace(model, addresses=(address,))
            refusal = refuse_invalid(group) or refuse_unservable(
                self._world, group, select_members(group, self._world)
            )
            self._objections[case] = refusal.message if refusal else ""
        return self._objections[case]

    def waits_for_nodes(self, settings: Mapping[str, Any]) -> bool:
        """Whether an objection may end without a user: a selected node has not reported yet, or none of them works."""
        world = self._world
        selector = _model(settings, IPv4Address("192.0.2.1")).node_selector  # Any address will do.
        selected = {name for name, node in world.nodes.items() if selector.matches(node.labels)}
        reported = {name for name, carp_node in world.carp_nodes.items() if carp_node.interfaces}
        return bool(selected) and (
            not selected <= reported or selected.isdisjoint(working_nodes(world))
        )

    def refusal(self, group: CarpGroup) -> str:
        """Why a stored group cannot take an address. That the former group still has the address is no reason."""
        if group.name not in self._refusals:
            accepted = accepted_condition(group)
            if (
                accepted.get("status") == "False"
                and accepted.get("reason") != Reason.ADDRESS_CONFLICT
            ):
                self._refusals[group.name] = accepted["message"]
            else:
                self._refusals[group.name] = self.objection(settings_of(group), group.addresses)
        return self._refusals[group.name]

    def can_take(self, group: CarpGroup, address: Address) -> bool:
        """Whether the group will run with the address as soon as no other group has it."""
        return (
            address in group.addresses
            and bool(accepted_condition(group))
            and not self.refusal(group)
        )


def accepted_condition(group: CarpGroup) -> Mapping[str, Any]:
    """The planner's answer to the newest version of the group; empty while there is none."""
    status = group.status.raw
    if status.get("observedGeneration") != group.generation:
        return {}
    return find_condition(status, ConditionType.ACCEPTED)


def settings_of(group: CarpGroup) -> dict[str, Any]:
    """What a group that was made for Services has got from its pool."""
    assert group.made is not None
    settings = dict(group.made.spec)
    settings.pop("addresses", None)
    checks = settings.pop("healthChecks", None) or ()
    own_checks = [check for check in checks if check["name"] not in _CHECKS_OF_THE_OPERATOR]
    return settings | {"healthChecks": own_checks} if own_checks else settings


def _model(settings: Mapping[str, Any], address: Address) -> CarpGroup:
    body = {
        "metadata": {"name": "of-the-pool", "uid": "none"},
        "spec": {**settings, "addresses": [str(address)]},
    }
    try:
        return read_group(body)
    except BadObject as error:
        return unreadable_group(body, str(error))
