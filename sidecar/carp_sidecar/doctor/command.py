"""The command ``carp-sidecar doctor``, which tests the network before a CARP group is set up.

The user runs it at the same time on all members, and passes the group's future virtual IP.
"""

import json
import socket
import sys
from argparse import Namespace
from ipaddress import IPv4Address, IPv4Network

from carp_common.runtime.output import printable
from carp_protocol.errors import CarpError
from carp_sidecar.console.views import vhid_list
from carp_sidecar.doctor.client_port import check_client_port
from carp_sidecar.doctor.diagnosis import diagnose
from carp_sidecar.doctor.exchange import PORT, exchange, interface_ioctl

_TEST_DURATION_S = 3.0
# linux/sockios.h
_SIOCGIFADDR = 0x8915
_SIOCGIFNETMASK = 0x891B
_EXIT_PROBLEMS = 1


class CannotTest(CarpError):
    """The test cannot be run. The message says why."""


def doctor(arguments: Namespace) -> int:
    """Test the network and print its problems. Return the exit code, which is 1 if there are any.

    Raises CannotTest.
    """
    interface, source = _find_interface(arguments.address)
    # If this host already has the address, we send no test announcements (gratuitous ARP) for it,
    # because they could change the MAC that other hosts have stored for it.
    announced = "" if _is_own_address(arguments.address) else arguments.address
    if arguments.output == "table":
        sys.stdout.write(f"testing {interface}; run the same command on the other hosts now\n")
        sys.stdout.flush()
    try:
        reports = exchange(
            interface,
            source,
            announced,
            arguments.vhid,
            wait_s=arguments.wait,
            test_s=_TEST_DURATION_S,
        )
    except PermissionError:
        raise CannotTest("this test sends Ethernet frames, so run it as root") from None
    except OSError as error:
        raise CannotTest(f"{interface} cannot be tested: {error.strerror}") from error
    own, *others = reports
    if not others:
        problem = (
            f"No other host answered on {interface} within {arguments.wait:g} s. "
            "Run this command on all of them at the same time, "
            f"and let the network pass UDP port {PORT}."
        )
        problems = [problem]
    else:
        problems = diagnose(reports, arguments.address, arguments.vhid)
    names = sorted(printable(report.name) for report in reports)
    in_use = own.vhids_in_use
    notes = check_client_port([(printable(report.name), report.source) for report in others])
    if arguments.output == "json":
        document = {"members": names, "problems": problems, "notes": notes, "vhids_in_use": in_use}
        sys.stdout.write(json.dumps(document, indent=2) + "\n")
    else:
        if problems:  # They contain text from other hosts, which must not control the terminal.
            sys.stdout.write("".join(f"- {printable(problem)}\n" for problem in problems))
        else:
            sys.stdout.write(f"{', '.join(names)}: no problem was found\n")
            # The test frames use a packet socket, which bypasses the host's IP firewall.
            sys.stdout.write("Note: Whether the hosts' own firewalls pass CARP was not tested.\n")
        sys.stdout.write("".join(f"Note: {note}\n" for note in notes))
        if in_use:
            sys.stdout.write(f"VHIDs in use on {interface}: {vhid_list(in_use)}\n")
    return _EXIT_PROBLEMS if problems else 0


def _find_interface(address: str) -> tuple[str, str]:
    """Return the interface whose subnet contains the address, and the host's own address on it.

    If the group is already running, its macvlan device has exactly this address. That device is
    skipped.
    """
    virtual_ip = IPv4Address(address)
    is_own = False
    for _, name in socket.if_nameindex():
        try:
            own, mask = (
                socket.inet_ntoa(interface_ioctl(name, ioctl)[4:8])
                for ioctl in (_SIOCGIFADDR, _SIOCGIFNETMASK)
            )
        except OSError:
            continue  # The interface has no IPv4 address.
        is_own |= own == address
        if virtual_ip in IPv4Network(f"{own}/{mask}", strict=False) and own != address:
            return name, own
    if is_own:
        raise CannotTest(f"{address} is the address of this host; choose a free one")
    raise CannotTest(f"no interface of this host is in the subnet of {address}")


def _is_own_address(address: str) -> bool:
    """Return whether this host has the address."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.connect((address, 9))  # This sends nothing, but makes the kernel choose a source.
        return bool(probe.getsockname()[0] == address)
