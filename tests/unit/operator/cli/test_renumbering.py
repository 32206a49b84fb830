"""After a change of a pool, the plugin lists the Services outside it, and predicts what `reassign` does."""

import copy
import json

import pytest

from carp_operator.controller.cache import Kind
from carp_operator.kube import paths
from lab.fakes.service_world import ServiceWorld
from unit.operator.fake_cluster import NOW, FakeApi, lease, run

OLD, NEW = "10.77.0.100-10.77.0.149", "10.77.0.200-10.77.0.219"


def renumbered(count, new=NEW):
    cluster = ServiceWorld()
    cluster.now = NOW - 300
    cluster.pool("lan", OLD)
    for number in range(count):
        cluster.service(f"web-{number}")
    cluster.rest()
    cluster.pool("lan", new)
    cluster.rest()
    return cluster


def api_of(cluster):
    kinds = Kind.NODE, Kind.CARP_NODE, Kind.GROUP, Kind.POOL, Kind.SERVICE, Kind.NAMESPACE
    return FakeApi(
        lease(),
        *({"kind": kind.value} | copy.deepcopy(body) for kind in kinds for body in cluster.objects[kind].values()),
    )


@pytest.mark.parametrize("count", [5, 40])
def test_status_and_describe_list_each_service_outside_its_pool(count):
    cluster = renumbered(count)
    api = api_of(cluster)
    code, status, _ = run(api, "status", "--check")
    assert code == 0
    assert status.splitlines()[0].endswith(f"; {count} Services are outside their pool")
    described = run(api, "describe", "lan")[1]
    assert f"0 of 20, and {count} Services are outside the pool" in described
    assert "`kubectl carp reassign --all --dry-run`" in described
    document = json.loads(run(api, "describe", "lan", "-o", "json")[1])
    expected = {f"default/web-{number}": cluster.addresses(f"web-{number}")[0] for number in range(count)}
    assert {one["name"]: one["address"] for one in document["outside"]} == expected
    for key, address in expected.items():
        assert f"{address} is in no CarpPool; for a new address, run `kubectl carp reassign {key}`" in status
        assert [address, key] in [line.split()[:2] for line in described.splitlines()]


def test_the_services_of_a_deleted_pool_are_outside():
    cluster = renumbered(1)
    api = api_of(cluster)
    del api.objects[f"{paths.carp_pools()}/lan"]
    out = run(api, "status")[1]
    assert "1 Service is outside its pool" in out
    assert "is in no CarpPool; create one, and run `kubectl carp reassign default/web-0`" in out


def test_a_user_who_may_not_list_pools_sees_no_service_as_outside():
    api = api_of(renumbered(1, OLD))
    api.forbidden.add(paths.carp_pools())
    assert "outside" not in run(api, "status")[1]


def test_a_service_that_asks_for_its_old_address_has_to_ask_for_another():
    cluster = renumbered(1, OLD)
    (address,) = cluster.addresses("web-0")
    cluster.service("web-0", loadBalancerIP=address)
    cluster.pool("lan", NEW)
    cluster.rest()
    assert f"{address} is in no CarpPool; let the Service ask for another" in run(api_of(cluster), "status")[1]


@pytest.mark.parametrize("new, moved, code", [(NEW, 5, 0), ("10.77.0.200-10.77.0.202", 3, 1)])
def test_a_dry_run_writes_nothing_and_predicts_the_operator(new, moved, code):
    cluster = renumbered(5, new)
    before = {name: cluster.addresses(name)[0] for name in cluster.objects[Kind.SERVICE]}
    api = api_of(cluster)
    written = []
    api.changed = lambda path, _body: written.append(path)
    result = run(api, "reassign", "--all", "--dry-run")
    assert written == []

    run(api, "reassign", "--all", "--no-wait")
    for path in written:
        cluster.reassign(path.split("/")[-2])
        cluster.rest()
    lines = []
    for name, old in before.items():
        (now,) = cluster.addresses(name)
        outcome = cluster.said(name)[1] if now == old else f"{now} (was {old})"
        lines.append(f"default/{name}: {outcome} (dry run)\n")
    assert result == (code, "".join(lines), "")
    assert result[1].count("(was ") == moved


def test_a_dry_run_fails_if_it_may_not_read_what_the_operator_reads():
    api = api_of(renumbered(1))
    api.forbidden.add(paths.namespaces())
    code, out, err = run(api, "reassign", "--all", "--dry-run")
    assert (code, out) == (1, "")
    assert "namespaces" in err


def test_an_address_that_follows_the_prefix_is_not_outside_and_stays_in_a_dry_run():
    def advertise(prefix, *deprecated):
        for agent in cluster.agents.values():
            agent.use_prefixes(prefix, deprecated=deprecated)
        cluster.settle()
        cluster.rest()

    cluster = ServiceWorld()
    advertise("2001:db8:a::")
    cluster.pool("lan", "::1000-::10ff")
    cluster.service("web", annotations={"kubecarp.io/addresses": "::1053"}, ipFamilies=["IPv6"])
    cluster.rest()
    result = "default/web: 2001:db8:a::1053, as before, because it asks for this address (dry run)\n"
    assert run(api_of(cluster), "reassign", "default/web", "--dry-run") == (0, result, "")
    advertise("2001:db8:b::", "2001:db8:a::")
    assert cluster.addresses("web") == ["2001:db8:b::1053", "2001:db8:a::1053"]
    assert "outside" not in run(api_of(cluster), "status")[1]


def with_suffixes(*prefixes):
    cluster = ServiceWorld()
    cluster.now = NOW - 300
    for agent in cluster.agents.values():
        agent.use_prefixes(*prefixes)
    cluster.pool("lan", NEW, "::1000-::10ff")
    cluster.apply_group("dns", "10.77.0.53", "::53")
    cluster.settle()
    cluster.rest()
    return api_of(cluster)


def test_addresses_that_wait_for_a_prefix_are_shown():
    api = with_suffixes()
    assert "::1000/120 (waits for a prefix)" in run(api, "describe", "lan")[1]
    code, status, _ = run(api, "status", "--check")
    assert code == 1
    assert "its IPv6 addresses wait, because no IPv6 prefix" in status


@pytest.mark.parametrize("name", ["lan", "dns"])
def test_describe_says_which_prefix_is_used(name):
    api = with_suffixes("2001:db8:a::")
    described = " ".join(run(api, "describe", name)[1].split())
    assert "Prefix: 2001:db8:a::/64 is used, which 3 of 3 nodes prefer" in described
    assert run(api, "status", "--check")[0] == 0
