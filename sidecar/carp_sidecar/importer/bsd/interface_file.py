"""Reads the CARP settings in OpenBSD's ``hostname.carpN`` and NetBSD's ``ifconfig.carpN``.

Each line of these files contains the arguments of one ifconfig call.
"""

import re
from collections.abc import Iterable, Iterator
from pathlib import PurePath

from carp_sidecar.importer.bsd import ifconfig, shell
from carp_sidecar.importer.bsd.host import BsdHost, System
from carp_sidecar.importer.lines import Line

_NAME = re.compile(r"(?P<kind>hostname|ifconfig)\.(?P<interface>[a-z]+[0-9]+)")
_ONLY_OPENBSD = ("carppeer", "carpnodes", "balancing", "group", "-group", "rdomain", "rtlabel")
_COMMANDS_NOT_RUN = (
    "Commands are not run. A route of the master belongs in `routes`, and anything else in a `hook`"
)


def has_interface_name(file: str) -> bool:
    """Return whether the file is named after an interface that is not a carp interface."""
    name = _NAME.fullmatch(PurePath(file).name)
    return name is not None and not name["interface"].startswith("carp")


def read_interface_file(file: str, text: str, host: BsdHost) -> None:
    """Read one interface file. A file without CARP only contributes the host's own addresses."""
    name = _NAME.search(PurePath(file).name)
    if name is None:
        read_calls("", _lines(file, text), None, host)
        return
    system = System.OPENBSD if name["kind"] == "hostname" else System.NETBSD
    read_calls(name["interface"], _lines(file, text), system, host)


def read_calls(
    interface: str, lines: Iterable[tuple[Line, str]], system: System | None, host: BsdHost
) -> None:
    """Read all lines of one interface. If ``system`` is None, it is guessed from the lines."""
    calls = []
    commands = []
    for line, text in lines:
        # The BSDs pass a line that starts with "!" to the shell, and not to ifconfig.
        if text.lstrip().startswith("!"):
            commands.append(line)
        elif words := shell.split(line, text):
            calls.append((line, ifconfig.parse(words)))
            # syncdev sets up pfsync, which copies firewall states to the other members.
            if "syncdev" in words:
                host.leave_pfsync(line)
    if not calls:
        return
    # The user's copy of the file may have any name, so we also look at its content.
    is_carp = interface.startswith("carp") or any(call.is_carp for _, call in calls)
    # Only carp interfaces become groups. Any other interface just supplies the host's own
    # addresses, so we do not warn about its commands.
    if not is_carp:
        for line, call in calls:
            host.add_own_addresses(interface, line, call.address_texts())
            host.add_dynamic(interface, call.dynamic_versions)
        if commands:
            host.add_dynamic(interface)
        if interface:
            host.configured.add(interface)
        return
    first_line, _ = calls[0]
    # The key identifies the CARP group within ``host``. It includes the file and line, because the
    # interface name is empty for each file whose name does not show it.
    key = first_line, interface
    vhid = host.vhid(key, first_line, system or _guess_system(calls, host))
    for line, call in calls:
        ifconfig.apply(call, line, vhid, host)
    for line in commands:
        host.leave(line, "!", _COMMANDS_NOT_RUN)


def _lines(file: str, text: str) -> Iterator[tuple[Line, str]]:
    """Yield the logical lines. A backslash at the end of a line continues it."""
    number = 1
    for match in re.finditer(r"(?:\\\n|.|(?!))*+\n?", text):
        yield Line(file, number, ""), match[0].replace("\\\n", "")
        number += match[0].count("\n")


def _guess_system(calls: list[tuple[Line, ifconfig.Call]], host: BsdHost) -> System:
    """Guess the system from the options.

    The fallback is NetBSD, because OpenBSD also accepts NetBSD's variant of the protocol.
    """
    if any(
        call.has_bare_mask or not call.options.keys().isdisjoint(_ONLY_OPENBSD) for _, call in calls
    ):
        return System.OPENBSD
    if not any("create" in call.options for _, call in calls):
        message = (
            "The file fits both OpenBSD and NetBSD, so the dialect is Common. "
            "For OpenBSD, name the file hostname.carp0"
        )
        host.leave(calls[0][0], "dialect", message)
    return System.NETBSD
