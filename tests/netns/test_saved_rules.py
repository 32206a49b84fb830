"""A rule set that was saved at any moment loads before any interface exists, and our tables in it do nothing.

Otherwise a host would boot without its firewall, or drop the packets of an address for good.
"""

import pytest

from lab.hosts import saved_rules
from lab.machines.debian_packages import nft_command

pytestmark = pytest.mark.needs("netns", "ip", "nft")

_OF_DEBIAN = [pytest.mark.acceptance, pytest.mark.needs("apt-get")]


@pytest.fixture(
    params=[
        pytest.param(None, id="this machine", marks=pytest.mark.slow),
        *(pytest.param(release, marks=_OF_DEBIAN) for release in (11, 12, 13)),
    ]
)
def nft(request):
    return nft_command(request.param) if request.param else ["nft"]


@pytest.mark.parametrize("virtual_mac", [True, False])
def test_the_fence_of_a_group_on_a_bridge(lab, nft, virtual_mac):
    saved_rules.check_fence(lab, nft, virtual_mac=virtual_mac)


@pytest.mark.slow
def test_the_fence_of_an_interface_with_a_quote_in_its_name(lab):
    saved_rules.check_fence(lab, interface='br"0', virtual_mac=False)


def test_the_tables_of_the_detour(lab, nft):
    if "v0.9" in lab["a"].namespace.run(*nft, "--version"):
        pytest.skip("this nft cannot parse any NAT map whose key has three parts")
    saved_rules.check_detour(lab, nft)


def test_the_tables_of_a_draining(lab, nft):
    saved_rules.check_draining(lab, nft)


def test_the_tables_of_a_hold_and_of_a_relay(lab, nft):
    saved_rules.check_relay(lab, nft)
