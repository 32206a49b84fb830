"""``import`` turns a lookup into a ``dns`` check, but only if the check passes when the command would."""

import shlex

import pytest

from carp_protocol.settings.config import DNS_RESPONSE_CODES
from carp_sidecar.importer.keepalived.lookups import lookup
from unit.sidecar.importer.translation import INSTANCE, translate

ANY_CODE = {"response_codes": list(DNS_RESPONSE_CODES)}


@pytest.mark.parametrize(
    "command, dns, timeout_s",
    [
        ("/usr/bin/dig @127.0.0.1 example.com", {"name": "example.com"} | ANY_CODE, 15),
        (
            "dig +short +time=1 +tries=2 pi.hole aaaa @::1",
            {"name": "pi.hole", "type": "AAAA", "host": "::1"} | ANY_CODE,
            2,
        ),
        ("dig -p 5335 +tcp +retry=0 @127.0.0.1 lan", {"name": "lan", "protocol": "TCP", "port": 5335} | ANY_CODE, 5),
        ("host -t SOA -W 2 example.com. 127.0.0.1", {"name": "example.com.", "type": "SOA"}, 4),
        ("host -t a localhost 192.0.2.1", {"name": "localhost", "host": "192.0.2.1"}, 10),
        ("nslookup -type=mx -timeout=1 example.com 127.0.0.1", {"name": "example.com", "type": "MX"}, 3),
        ("/bin/sh -c 'nslookup -q=A pi.hole 127.0.0.1 >/dev/null 2>&1'", {"name": "pi.hole"}, 15),
    ],
)
def test_a_plain_lookup_is_translated(command, dns, timeout_s):
    assert lookup(shlex.split(command)) == (dns, timeout_s)


@pytest.mark.parametrize(
    "command",
    [
        "dig example.com",
        "dig example.com example.org",
        "dig @127.0.0.1",
        "dig @127.0.0.1 @::1 example.com",
        "dig @127.0.0.1 example.com example.org",
        "dig @127.0.0.1 +dnssec",
        "dig @127.0.0.1 +dnssec example.com",
        "dig @127.0.0.1 -x 192.0.2.1",
        "dig @127.0.0.1 version.bind CH TXT",
        "dig @127.0.0.1 -p 99999 example.com",
        "dig @127.0.0.1 example.com > /dev/null",
        "host -t A example.com",
        "host -t A example.com -4",
        "host example.com 127.0.0.1",
        "nslookup example.com 127.0.0.1",
        "host -t A printer 127.0.0.1",
        "host -t A 192.0.2.1 127.0.0.1",
        "host 'example.com 127.0.0.1'",
        "sh -c 'dig +short @127.0.0.1 example.com | grep -q .'",
        "sh -c 'host -t A example.com $SERVER'",
        "sh -c ''",
        "digest @127.0.0.1 example.com",
    ],
)
def test_a_command_with_another_meaning_stays(command):
    assert lookup(shlex.split(command)) is None


@pytest.mark.parametrize("interval, timeout", [(2, "2s"), (30, "4s")])
def test_the_check_gives_up_when_the_command_or_keepalived_would(interval, timeout):
    script = f'vrrp_script dns {{\nscript "/usr/bin/host -t A -W 2 pi.hole 127.0.0.1"\ninterval {interval}\n}}\n'
    (group,), _ = translate(script + INSTANCE + "track_script {\ndns\n}\n}\n")
    (check,) = group["health_checks"]
    assert (check["dns"], check["timeout"]) == ({"name": "pi.hole"}, timeout)
