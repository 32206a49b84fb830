"""``hostname.carpN`` of OpenBSD and ``ifconfig.carpN`` of NetBSD. Each line has the arguments of one call of ifconfig. No IO."""

__all__ = ["read_calls", "read_interface_file"]

import re
from collections.abc import Iterable, Iterator
from pathlib import PurePath

from carp_sidecar.bsd import ifconfig, shell
from carp_sidecar.bsd.host import Host, System
from carp_sidecar.importer.lines import Line

_NAME = re.compile(r"(?P<kind>hostname|ifconfig)\.(?P<interface>[a-z]+[0-9]+)")
_ONLY_OPENBSD = ("carppeer", "carpnodes", "balancing", "group", "-group", "rdomain", "rtlabel")
_COMMAND = (
    "Commands are not run. A route of the master belongs in `routes`, and anything else in a `hook`"
)


def read_interface_file(file: str, text: str, host: Host) -> None:
    """The file of a carp interface, or that of another interface with the host's own addresses."""
    name = _NAME.search(PurePath(file).name)
    system = {"hostname": System.OPENBSD, "ifconfig": System.NETBSD}[name["kind"]] if name else None
    read_calls(name["interface"] if name else "", _lines(file, text), system, host)


def read_calls(
    interface: str, lines: Iterable[tuple[Line, str]], system: System | None, host: Host
) -> None:
    """All lines of one interface. Without a ``system``, their words decide."""
    calls = []
    commands = []
    for line, text in lines:
        if text.lstrip().startswith(
            "!"
        ):  # The BSD passes such a line to the shell, and not to ifconfig.
            commands.append(line)
        elif words := shell.split(line, text):
            calls.append((line, ifconfig.parse(words)))
            if (
                "syncdev" in words
            ):  # This option sets up pfsync, which copies the states of the firewall to the other members.
                host.leave_pfsync(line)
    if not calls:
        return
    # A copy of the file may have any name, so its words count too.
    is_carp = interface.startswith("carp") or any(call.is_carp for _, call in calls)
    # Only carp interfaces become groups. Any other one just shows the host's own addresses, so its commands are no loss to report.
    if not is_carp:
        for line, call in calls:
            host.add_own_addresses(interface, line, call.address_texts())
        return
    first_line, _ = calls[0]
    key = first_line, interface  # The name alone could be empty for several files.
    vhid = host.vhid(key, first_line, system or _guess_system(calls, host))
    for line, call in calls:
        ifconfig.apply(call, line, vhid, host)
    for line in commands:
        host.leave(line, "!", _COMMAND)


def _lines(file: str, text: str) -> Iterator[tuple[Line, str]]:
    """A backslash at the end of a line continues it."""
    number = 1
    for found in re.finditer(r"(?:\\\n|.|(?!))*+\n?", text):
        yield Line(file, number, ""), found[0].replace("\\\n", "")
        number += found[0].count("\n")


def _guess_system(calls: list[tuple[Line, ifconfig.Call]], host: Host) -> System:
    """In doubt it is NetBSD, because OpenBSD accepts its dialect too."""
    if any(
        call.has_bare_mask or not call.options.keys().isdisjoint(_ONLY_OPENBSD) for _, call in calls
    ):
        return System.OPENBSD
    if not any("create" in call.options for _, call in calls):
        why = "The file fits both OpenBSD and NetBSD, so the dialect is Common. For OpenBSD, name the file hostname.carp0"
        host.leave(calls[0][0], "dialect", why)
    return System.NETBSD
