"""Reads the CARP settings in the variables of FreeBSD's ``rc.conf`` and ``rc.conf.d``.

It mirrors how ``/etc/network.subr`` passes the settings to ifconfig.
"""

import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from carp_sidecar.importer.bsd import ifconfig, shell
from carp_sidecar.importer.bsd.host import UNKNOWN, UNKNOWN_VALUE, BsdHost, System
from carp_sidecar.importer.bsd.interface_file import read_calls
from carp_sidecar.importer.bsd.shell import Variable

_NAME = re.compile(
    r"(?P<prefix>ifconfig|ipv6_ifconfig|ipv4_addrs|create_args)_(?P<interface>\w+?)"
    r"(?:_(?P<suffix>ipv6|aliases|name|descr|alias(?P<number>[0-9]{1,9})\w*))?",
    re.ASCII,
)
_CLONED = re.compile(r"carp[0-9]+")
_BEFORE_FAMILY = re.compile(r"(?<!\S)(?=(?:inet6?|link|ether)(?!\S))")
_PSEUDO_ARGUMENTS = {"DHCP", "SYNCDHCP", "NOSYNCDHCP", "NOAUTO", "WPA", "HOSTAP"}
"""Words that ``network.subr`` removes before it calls ifconfig."""


class _Setting(NamedTuple):
    """A variable that configures an interface. ``name`` is the match of ``_NAME``."""

    name: re.Match[str]
    variable: Variable

    @property
    def is_alias(self) -> bool:
        suffix = self.name["suffix"] or ""
        return self.name["prefix"] == "ipv4_addrs" or suffix.startswith("alias")

    @property
    def order(self) -> tuple[bool, bool, int]:
        """A sort key for the boot order: creation, own addresses, ``_aliases``, ``_aliasN``."""
        return self.name["prefix"] != "create_args", self.is_alias, int(self.name["number"] or -1)


def read_rc_conf(variables: Mapping[str, Variable], host: BsdHost) -> None:
    """Add the interfaces to ``host``. ``variables`` holds the final values from all files."""
    interfaces: dict[str, list[_Setting]] = {}
    for text, variable in variables.items():
        name = _NAME.fullmatch(text)
        # The values of the ``_name`` and ``_descr`` variables are not arguments of ifconfig.
        if name and name["suffix"] not in ("name", "descr"):
            interfaces.setdefault(name["interface"], []).append(_Setting(name, variable))
        elif text == "pfsync_enable" and variable.value.upper() == "YES":
            host.leave_pfsync(variable.line)
    for interface, settings in interfaces.items():
        # A value that is set under a condition goes to ``_read_interface``, because only that
        # function reports the condition.
        variable = settings[0].variable
        # On NetBSD, this variable can hold the lines of the file ifconfig.carpN.
        if "carpdev" in variable.value.split() and not variable.is_conditional:
            separator = "\n" if "\n" in variable.value else ";"
            lines = variable.value.split(separator)
            read_calls(interface, ((variable.line, text) for text in lines), System.NETBSD, host)
        else:
            _read_interface(interface, sorted(settings, key=lambda setting: setting.order), host)


def _read_interface(interface: str, settings: list[_Setting], host: BsdHost) -> None:
    """Assign each ifconfig call of an interface to its VHID.

    Up to FreeBSD 9, CARP used cloned interfaces such as carp0, with one VHID for all addresses.
    Since then, each address names its own VHID.
    """
    is_cloned = bool(_CLONED.fullmatch(interface))
    for setting, words in _calls(settings, host):
        line = setting.variable.line
        call = ifconfig.parse(words)
        if setting.name[0] == f"ifconfig_{interface}" and not call.is_carp:
            host.configured.add(interface)
        if "DHCP" in setting.variable.value.upper():
            host.add_dynamic(interface, [4])
        if is_cloned:
            vhid = host.vhid(interface, line, System.FREEBSD)
        elif "vhid" in call.options:
            vhid = host.vhid(
                (interface, call.options["vhid"].lstrip("0")), line, System.FREEBSD, interface
            )
        else:
            host.add_own_addresses(interface, line, call.address_texts())
            host.add_dynamic(interface, call.dynamic_versions)
            if call.is_incomplete:
                host.leave(
                    line,
                    setting.name[0],
                    f"A word {UNKNOWN_VALUE}. If it names a VHID, write its value there",
                )
            elif call.is_carp or "pass" in call.options:
                host.leave(line, setting.name[0], "It has settings of CARP, but no vhid. Add one")
            continue
        if setting.variable.is_conditional:
            host.leave_out(
                vhid,
                line,
                setting.name[0],
                "It is set under a condition. Keep only the line that applies to that host",
            )
        else:
            ifconfig.apply(call, line, vhid, host)


def _calls(settings: list[_Setting], host: BsdHost) -> Iterator[tuple[_Setting, list[str]]]:
    """Yield the arguments of each ifconfig call for one interface."""
    aliases: list[tuple[_Setting, str]] = []
    # FreeBSD reads the numbered aliases only up to the first one that is empty.
    first_empty = None
    for setting in settings:
        line = setting.variable.line
        value = " ".join(setting.variable.value.split())
        if not setting.is_alias:
            words = shell.split(line, value)
            yield setting, [word for word in words if word.upper() not in _PSEUDO_ARGUMENTS]
        elif setting.name["number"] and not value:
            first_empty = first_empty or setting
        elif not first_empty:
            aliases += ((setting, text) for text in _split_aliases(setting, value, host))
        elif "vhid" in value:
            host.leave(
                line,
                setting.name[0],
                f"FreeBSD stops at the empty {first_empty.name[0]}, so this alias is left out",
            )
    yield from _alias_calls(aliases, host)


def _alias_calls(
    aliases: list[tuple[_Setting, str]], host: BsdHost
) -> Iterator[tuple[_Setting, list[str]]]:
    """Yield the arguments for each alias, with the inconsistent quoting of ``network.subr``.

    That script passes all aliases through ``eval``, except the last one of each IP version. In that
    last alias, quotes and ``$`` are plain text.
    """
    last_of_version = {
        6 if text.startswith("inet6") else 4: index for index, (_, text) in enumerate(aliases)
    }
    for index, (setting, text) in enumerate(aliases):
        plain = text.split()
        evaluated = shell.split(setting.variable.line, text)
        words = plain if index in last_of_version.values() else evaluated
        # If the password differs with and without ``eval``, the kernel may not have the password
        # that the user intended.
        if (
            "vhid" in words
            and _password(plain) != _password(evaluated)
            and UNKNOWN not in _password(words)
        ):
            message = (
                "FreeBSD removes quotes and backslashes in some aliases only. "
                "Compare the password with `ifconfig -k` on that host"
            )
            host.leave(setting.variable.line, "pass", message)
        yield setting, words


def _split_aliases(setting: _Setting, value: str, host: BsdHost) -> list[str]:
    """Split a value into the texts of single calls. Each ``inet`` or ``inet6`` starts one."""
    if setting.name["prefix"] == "ipv4_addrs":
        return [f"inet {word}" for word in value.split()]
    if setting.name["prefix"] == "ipv6_ifconfig":
        value = f"inet6 {value.removeprefix('inet6')}"
    first, *others = _BEFORE_FAMILY.split(value)
    if "vhid" in first.split() and others:
        message = (
            "FreeBSD begins another alias at `inet` or `inet6`, so the address gets no VHID. "
            "Move that word to the front"
        )
        host.leave(setting.variable.line, setting.name[0], message)
    return [first, *others] if first else others


def _password(words: list[str]) -> str:
    return ifconfig.parse(words).options.get("pass", "")
