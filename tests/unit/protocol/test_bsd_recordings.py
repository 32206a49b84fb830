"""We accept the recorded adverts of the BSD kernels (tests/vectors/bsd).

Our codec and the simulated members send the same bytes.
"""

import random
from ipaddress import ip_address

import pytest

from carp_common.kernel.frames import ArpDefense, decode_frame_untrusted
from carp_protocol.packets.compatible import CompatibleCodec
from carp_protocol.packets.header import decode_untrusted
from carp_protocol.packets.messages import Origin
from carp_protocol.rank import Rank
from carp_protocol.settings.config import Authentication, Dialect, Mode
from simulation.bsd_members import FreeBsd, OpenBsd
from simulation.members import PASSWORD, make_config
from vectors.pcap import VECTORS, frames, ip_payloads

IPV4, IPV6 = ["10.77.0.100"], ["fd77::64"]
ADDRESSES = {
    "ipv4": IPV4,
    "ipv6": IPV6,
    "dual-stack": IPV4 + IPV6,
    "six-addresses": ["10.77.0.130", "fd77::100:1", "10.77.0.100", "10.77.0.9", "fd77::64", "10.77.0.20"],
    "link-local": [*IPV6, "fe80::1"],
    "demoted": IPV4,
    "unicast": IPV4,
    "unicast-dual-stack": IPV4 + IPV6,
    "bow-out": IPV4,
    "bow-out-dual-stack": IPV4 + IPV6,
    "backup-and-kubecarp": IPV4,
}
RECORDINGS = sorted(path.stem for path in (VECTORS / "bsd").glob("*.pcap"))
ORIGIN = Origin("10.77.0.1", "224.0.0.18", 255)


def recorded(name, **fields):
    system, _, scenario = name.partition("-")
    dialect = Dialect.OPENBSD if system == "openbsd" else Dialect.COMMON
    authentication = Authentication(mode=Mode.COMPATIBLE, key=PASSWORD, dialect=dialect)
    addresses = tuple(map(ip_address, ADDRESSES[scenario]))
    config = make_config(authentication=authentication, addresses=addresses, advertisement_interval_s=1.0, **fields)
    adverts = list(ip_payloads(VECTORS / "bsd" / f"{name}.pcap"))
    assert adverts
    return config, adverts


@pytest.mark.parametrize("name", RECORDINGS)
def test_we_accept_every_advert_and_would_send_the_same_bytes(name):
    config, adverts = recorded(name)
    for advert in adverts:
        rank = CompatibleCodec(config, random.Random(1).getrandbits).receive_untrusted(advert, ORIGIN, 0).rank
        counter = decode_untrusted(advert).counter
        assert CompatibleCodec(config, lambda _bits, counter=counter: counter).advert(rank, 0, 0) == advert


@pytest.mark.parametrize("name", [name for name in RECORDINGS if name.endswith(("link-local", "demoted"))])
def test_a_simulated_member_sends_what_the_kernel_sent(name):
    config, adverts = recorded(name, advskew=100)
    kernel, demotion = (FreeBsd, 240) if name.startswith("freebsd") else (OpenBsd, 50)
    member = kernel(config, lambda _bits: decode_untrusted(adverts[-1]).counter)
    member.demote(demotion if name.endswith("demoted") else 0, 0)
    member.advertise(0)
    assert member.sent == [adverts[-1]]


def test_a_recorded_bow_out_is_ours():
    config, adverts = recorded("netbsd-bow-out")
    assert (
        CompatibleCodec(config, lambda _bits: decode_untrusted(adverts[-1]).counter).bow_out(Rank(1, 0)) == adverts[-1]
    )


def test_only_the_answer_of_the_backup_to_an_announcement_counts_as_a_defense():
    decoded = [decode_frame_untrusted(frame) for frame in frames(VECTORS / "bsd/freebsd-backup-and-kubecarp.pcap")]
    assert [one for one in decoded if isinstance(one, ArpDefense)] == [("10.77.0.100", "02:00:00:00:00:01")]
