"""Routes and rules in the words of ip(8)."""

import re
from collections.abc import Callable

import pytest

from carp_protocol.settings.routes import parse_route, parse_rule


@pytest.mark.parametrize(
    "text",
    [
        "default via 198.51.100.9",
        "10.9.0.0/16 via 198.51.100.9 dev eth1 src 198.51.100.10 metric 50 table 100",
        "2001:db8::/64 dev eth1",
        "default via fe80::1 dev eth1",
        "0.0.0.0/0 dev wg0",
        "default via 203.0.113.1 onlink",
    ],
)
def test_a_route_is_written_as_it_was_read(text: str) -> None:
    assert str(parse_route(text)) == text


@pytest.mark.parametrize(
    "text", ["from 198.51.100.10/32 table 100", "from 10.0.0.0/8 to 10.9.0.0/16 iif eth0 fwmark 7 table 100 priority 5"]
)
def test_a_rule_is_written_as_it_was_read(text: str) -> None:
    assert str(parse_rule(text)) == text


@pytest.mark.parametrize(
    "parse, text, message",
    [
        (parse_route, "", "'' is not a network; write it as 10.9.0.0/16, with all host bits zero"),
        (
            parse_route,
            "10.9.0.1/16 via 10.0.0.1",
            "'10.9.0.1/16' is not a network; write it as 10.9.0.0/16, with all host bits zero",
        ),
        (parse_route, "default via", "'via' needs a value after it"),
        (parse_route, "default gw 10.0.0.1", "'gw' is not understood here; the supported options of ip route are"),
        (parse_route, "default via x", "'x' does not appear to be an IPv4 or IPv6 address"),
        (parse_route, "10.0.0.0/8 via fe80::1", "mixes IPv4 and IPv6; write a route for each"),
        (parse_route, "default via 10.0.0.1 table lan", "table 'lan' is not a number from 0 to 4294967295"),
        (parse_rule, "from 10.0.0.1", "names no table; write for example from 198.51.100.10 table 100"),
    ],
)
def test_an_invalid_route_or_rule_gets_a_message(parse: Callable[[str], object], text: str, message: str) -> None:
    with pytest.raises(ValueError, match=re.escape(message)):
        parse(text)
