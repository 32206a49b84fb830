"""``carp-sidecar doctor``: tests what a group with an address will need of the network."""

__all__ = ["doctor"]

import json
import socket
import sys
from argparse import Namespace
from ipaddress import IPv4Address, IPv4Network

from carp_protocol.errors import CarpError
from carp_sidecar.console.tables import clean
from carp_sidecar.console.views import vhid_list
from carp_sidecar.doctor.client_port import check_client_port
from carp_sidecar.doctor.diagnosis import diagnose
from carp_sidecar.doctor.exchange import exchange, interface_ioctl

_TEST_S = 3.0
_SIOCGIFADDR, _SIOCGIFNETMASK = 0x8915, 0x891B  # linux/sockios.h
_PROBLEMS = 1


class CannotTest(CarpError):
    """The test cannot begin; the text says why."""


def doctor(arguments: Namespace) -> int:
    """Print the problems of the network. Returns the exit code, which is 1 if there are any. Raises CannotTest."""
    interface, source = _place(arguments.address)
    announced = (
        "" if _is_here(arguments.address) else arguments.address
    )  # An address that is in use here must keep its MAC.
    if arguments.output == "table":
        sys.stdout.write(f"testing {interface}; run the same command on the other hosts now\n")
        sys.stdout.flush()
    try:
        reports = exchange(
            interface, source, announced, arguments.vhid, wait_s=arguments.wait, test_s=_TEST_S
        )
    except PermissionError:
        raise CannotTest("this test sends Ethernet frames, so run it as root") from None
    except OSError as error:
        raise CannotTest(f"{interface} cannot be tested: {error.strerror}") from error
    own, *others = reports
    if not others:
        problems = [
            f"No other host answered on {interface} within {arguments.wait:g} s. Run this command on all of them at the same time."
        ]
    else:
        problems = diagnose(reports, arguments.address, arguments.vhid)
    names = sorted(clean(report.name) for report in reports)
    in_use = own.vhids_in_use
    notes = check_client_port({clean(report.name): report.source for report in others})
    if arguments.output == "json":
        sys.stdout.write(
            json.dumps(
                {"members": names, "problems": problems, "notes": notes, "vhids_in_use": in_use},
                indent=2,
            )
            + "\n"
        )
    else:
        if problems:  # They contain text from other hosts, which must not control the terminal.
            sys.stdout.write("".join(f"- {clean(problem)}\n" for problem in problems))
        else:
            sys.stdout.write(f"{', '.join(names)}: no problem was found\n")
        sys.stdout.write("".join(f"Note: {note}\n" for note in notes))
        if in_use:
            sys.stdout.write(f"VHIDs in use on {interface}: {vhid_list(in_use)}\n")
    return _PROBLEMS if problems else 0


def _place(address: str) -> tuple[str, str]:
    """The interface in whose subnet the address is, and the host's own address there. Interfaces of groups have the address itself."""
    wanted, is_own = IPv4Address(address), False
    for _, name in socket.if_nameindex():
        try:
            own, mask = (
                socket.inet_ntoa(interface_ioctl(name, what)[4:8])
                for what in (_SIOCGIFADDR, _SIOCGIFNETMASK)
            )
        except OSError:
            continue  # it has no IPv4 address
        is_own |= own == address
        if wanted in IPv4Network(f"{own}/{mask}", strict=False) and own != address:
            return name, own
    if is_own:
        raise CannotTest(f"{address} is the address of this host; choose a free one")
    raise CannotTest(f"no interface of this host is in the subnet of {address}")


def _is_here(address: str) -> bool:
    """Whether this host has the address. Then nothing may announce it with another MAC."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.connect((address, 9))  # sends nothing: the kernel only chooses the source
        return bool(probe.getsockname()[0] == address)
