"""The rules by which one Service may get, join or keep one address."""

from dataclasses import replace
from ipaddress import ip_address

import pytest

from carp_common.objects import k8s
from carp_operator.api.names import ASSIGNED_CONDITION
from carp_operator.api.reasons import ServiceReason
from carp_operator.services.allocator import Basis
from carp_operator.services.records import AddressRecord, AddressRecords
from carp_operator.services.requests import AddressProblem
from unit.operator.services.allocators import ADDRESS, LONER, MAIL, NEXT, OF_A_NODE, WEB, allocator, pool

SHOP = replace(WEB, name="shop")
REASSIGNED = replace(WEB, condition=k8s.Condition(ASSIGNED_CONDITION, reason=ServiceReason.REASSIGN))

FOR_MAIL = {"serviceSelector": {"matchLabels": {"app": "mail"}}}
FOR_OTHER_TEAM = {"namespaceSelector": {"matchLabels": {"team": "other"}}}
FOR_OUR_TEAM = {"namespaceSelector": {"matchLabels": {"team": "ours"}}}


def kept_for_mail():
    records = AddressRecords()
    records.kept.append(AddressRecord(ADDRESS, MAIL.key, kept_until=3600))
    return records


def taken(message):
    return AddressProblem(ServiceReason.ADDRESS_TAKEN, message)


NOT_FOR_THESE_LABELS = AddressProblem(
    ServiceReason.NOT_ALLOWED,
    "CarpPool lan is not for Services with these labels (serviceSelector); label the Service, or change the selector",
)
NO_ROOM = taken(
    "Service default/loner has 10.77.0.200, and the two cannot share it, because they do not both have the annotation "
    "kubecarp.io/share; change that, or ask for another address"
)
PORT_CLASH = "10.77.0.200 is in the externalIPs of Service default/shop, which has port 80/TCP too"


def cases(names, table):
    return pytest.mark.parametrize(names, table.values(), ids=table)


def assert_outcome(allocator, basis, problem):
    assert allocator.give(WEB, ADDRESS, basis) == problem
    assert allocator.given(WEB) == ({} if problem else {4: ADDRESS})


@pytest.mark.parametrize("basis", [Basis.NEW, Basis.EXCHANGE])
@cases(
    "facts, problem",
    {
        "free": ({}, None),
        "of a node": ({"reserved": OF_A_NODE}, taken("10.77.0.200 is an address of node a; ask for another address")),
        "of another load balancer": (
            {"others": {ADDRESS: "served by MetalLB"}},
            taken("10.77.0.200 is served by MetalLB; ask for another address"),
        ),
        "for the Service of the API": (
            {"for_api": {ADDRESS: MAIL.key}},
            taken("10.77.0.200 is the address of the control plane; ask for another address"),
        ),
        "shared by the Service of the API": ({"for_api": {ADDRESS: MAIL.key}, "users": [MAIL]}, None),
        "for this Service of the API": ({"for_api": {ADDRESS: WEB.key}}, None),
        "in no pool": (
            {"pools": [pool(addresses="10.77.0.201")]},
            AddressProblem(
                ServiceReason.NOT_IN_POOL, "10.77.0.200 is in no CarpPool; ask for another address, or add it to a pool"
            ),
        ),
        "for this namespace": ({"pools": [pool(**FOR_OUR_TEAM)]}, None),
        "for other namespaces": (
            {"pools": [pool(**FOR_OTHER_TEAM)]},
            AddressProblem(
                ServiceReason.NOT_ALLOWED,
                "CarpPool lan is not for the namespace default (namespaceSelector); label the namespace, or "
                "change the selector",
            ),
        ),
        "for other labels": ({"pools": [pool(**FOR_MAIL)]}, NOT_FOR_THESE_LABELS),
        "external with the same port": ({"external": [MAIL, SHOP]}, taken(f"{PORT_CLASH}; ask for another address")),
        "external without a clash": ({"external": [MAIL, WEB]}, None),
        "kept for a restore": (
            {"records": kept_for_mail()},
            taken(
                "10.77.0.200 is kept for Service default/mail of a backup until 1970-01-01T01:00:00Z; "
                "ask for another address, or delete the CarpGroup that has it"
            ),
        ),
        "shared after a restore": ({"records": kept_for_mail(), "users": [MAIL]}, None),
    },
)
def test_a_service_gets_the_address_that_it_requests_or_is_told_why_not(basis, facts, problem):
    assert_outcome(allocator(**facts), basis, problem)


def test_an_address_outside_the_subnets_of_the_nodes_is_refused():
    assert allocator(pools=[pool(addresses="192.0.2.7")]).give(WEB, ip_address("192.0.2.7")) == AddressProblem(
        ServiceReason.NO_NETWORK,
        "no node has an interface in the subnet of 192.0.2.7, but only in 10.77.0.0/24; ask for another address, "
        "or name the interface in spec.group.interface of the pool",
    )


@cases(
    "basis, user, problem",
    {
        "request to share": (Basis.NEW, MAIL, None),
        "request": (Basis.NEW, LONER, NO_ROOM),
        "request for its own": (Basis.NEW, WEB, None),
        "exchange": (Basis.EXCHANGE, LONER, None),
        "join": (Basis.JOIN, MAIL, None),
        "join another namespace": (
            Basis.JOIN,
            replace(MAIL, namespace="far"),
            taken(
                "Service far/mail has 10.77.0.200, and the two cannot share it, because they are in different "
                "namespaces, and their CarpPool lacks shareAcrossNamespaces: true; change that, or ask for another "
                "address"
            ),
        ),
        "keep during an edit": (Basis.KEEP, SHOP, None),
        "keep without a key": (Basis.KEEP, LONER, taken("Service default/loner has 10.77.0.200")),
    },
)
def test_an_address_in_use_is_given_only_if_it_can_be_shared_or_exchanged(basis, user, problem):
    assert_outcome(allocator(users=[user]), basis, problem)


@cases(
    "facts, problem",
    {
        "without its pool": ({"pools": [pool(addresses="10.77.0.201")]}, None),
        "of a pool for others": ({"pools": [pool(**FOR_MAIL)]}, None),
        "withdrawn": ({"withdrawn": {ADDRESS}}, taken("10.77.0.200 is the address of the control plane")),
    },
)
def test_a_service_keeps_its_address_unless_the_control_plane_has_it(facts, problem):
    assert_outcome(allocator(**facts), Basis.KEEP, problem)


def test_a_service_does_not_join_an_address_of_a_pool_for_others_or_of_another_than_it_names():
    assert_outcome(allocator(pools=[pool(**FOR_MAIL)]), Basis.JOIN, NOT_FOR_THESE_LABELS)
    assert allocator().give(replace(WEB, pool="lan"), ADDRESS, Basis.JOIN) is None
    assert allocator().give(replace(WEB, pool="dmz"), ADDRESS, Basis.JOIN) == AddressProblem(
        ServiceReason.NOT_ALLOWED,
        "10.77.0.200 is an address of CarpPool lan, but kubecarp.io/pool asks for dmz",
    )


@cases(
    "facts, reason, words",
    {
        "of a node": (
            {"of_hosts": OF_A_NODE},
            ServiceReason.ADDRESS_IN_USE,
            (
                "10.77.0.200 is also an address of node a; "
                "change the address of that host and keep DHCP out of the pool, or"
            ),
        ),
        "shared": (
            {"users": [MAIL, SHOP]},
            ServiceReason.SHARING_CONFLICT,
            "Service default/shop has 10.77.0.200 too, but both have port 80/TCP; edit one of them, or",
        ),
        "external": ({"external": [SHOP]}, ServiceReason.SHARING_CONFLICT, f"{PORT_CLASH}; remove it there, or"),
        "control plane": (
            {"control_plane": {ADDRESS}},
            ServiceReason.CONTROL_PLANE_ADDRESS,
            (
                "the certificate or a DNS name of the API server has this address too; "
                "if it is the address of the control plane,"
            ),
        ),
    },
)
def test_an_address_with_a_fault_is_not_joined_and_its_user_learns_how_to_leave_it(facts, reason, words):
    faulty = allocator(**facts)
    problem = AddressProblem(reason, f"{words} run `kubectl carp reassign default/web` for another address")
    assert faulty.find_fault(ADDRESS, WEB) == faulty.refuse(ADDRESS, WEB, Basis.JOIN) == problem
    requesting = replace(WEB, requests=(str(ADDRESS),))
    assert faulty.find_fault(ADDRESS, requesting) == AddressProblem(reason, f"{words} ask for another address")


def test_a_service_that_moves_away_still_occupies_its_address_but_is_no_fault_there():
    moving = allocator(users=[WEB, SHOP])
    assert moving.give(SHOP, NEXT) is None
    assert (moving.users[ADDRESS], moving.holders(ADDRESS)) == ([WEB, SHOP], [WEB])
    assert moving.find_fault(ADDRESS, WEB) is None


@cases(
    "facts, is_taken, is_free",
    {
        "unused": ({}, False, True),
        "used": ({"users": [MAIL]}, True, False),
        "reserved": ({"reserved": OF_A_NODE}, True, False),
        "for the API": ({"for_api": {ADDRESS: MAIL.key}}, True, False),
        "kept": ({"records": kept_for_mail()}, True, False),
        "external": ({"external": [MAIL]}, False, False),
    },
)
def test_an_address_is_free_only_if_nothing_uses_reserves_or_lists_it(facts, is_taken, is_free):
    assert (allocator(**facts).is_taken(ADDRESS), allocator(**facts).is_free(ADDRESS)) == (is_taken, is_free)


def test_only_services_with_a_sharing_key_and_an_address_invite_others_and_each_does_so_once():
    inviting = allocator(users=[WEB, MAIL])
    assert inviting.give(LONER, NEXT) is None
    for service in (MAIL, SHOP, LONER, WEB, MAIL):
        inviting.invite(service)
    assert inviting.sharers(SHOP) == [MAIL, WEB]
    assert inviting.sharers(LONER) == inviting.sharers(replace(WEB, namespace="far")) == []


def test_the_open_pools_are_tried_by_priority_and_name_and_a_named_pool_alone():
    a, b, best, manual = pool("a"), pool("b"), pool("c", priority=1), pool("manual", autoAssign=False)
    choosing = allocator(pools=[b, a, best, manual, pool(**FOR_MAIL)])
    assert choosing.candidates(WEB) == [best, a, b]
    assert choosing.candidates(replace(WEB, pool="manual")) == [manual]


@cases(
    "name, problem",
    {
        "for others": ("lan", NOT_FOR_THESE_LABELS),
        "unknown": (
            "dmz",
            AddressProblem(
                ServiceReason.NO_POOL, "there is no CarpPool dmz; create it, or correct the annotation kubecarp.io/pool"
            ),
        ),
        "none named": (
            "",
            AddressProblem(
                ServiceReason.NO_POOL,
                "no CarpPool is for this Service; make one, or name one in the annotation kubecarp.io/pool, "
                "which a pool with autoAssign: false needs",
            ),
        ),
    },
)
def test_a_service_without_a_pool_is_told_why(name, problem):
    assert allocator(pools=[pool(**FOR_MAIL)]).candidates(replace(WEB, pool=name)) == problem


def test_a_namespace_that_is_not_known_yet_has_no_labels():
    newcomer = replace(WEB, namespace="new")
    assert allocator(pools=[pool(**FOR_OUR_TEAM)]).give(newcomer, ADDRESS).reason is ServiceReason.NOT_ALLOWED


@cases(
    "facts, leaves",
    {
        "sound": ({}, False),
        "faulty": ({"of_hosts": OF_A_NODE}, True),
        "in no pool": ({"pools": [pool(addresses="10.77.0.201")]}, True),
        "of a pool without autoAssign": ({"pools": [pool(autoAssign=False)]}, True),
    },
)
def test_an_address_is_left_only_if_it_is_faulty_or_unsuitable_and_the_user_asks(facts, leaves):
    assert allocator(**facts).has_to_leave(ADDRESS, REASSIGNED) is leaves
    assert not allocator(**facts).has_to_leave(ADDRESS, WEB)
