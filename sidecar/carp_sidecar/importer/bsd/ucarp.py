"""Reads the options of ucarp.

The options come from a command line, or from the configuration files that the packages of Debian,
Red Hat and FreeBSD turn into a command line. Each ucarp process becomes one VHID of the
``BsdHost``.
"""

import re
from collections.abc import Iterable, Mapping
from pathlib import PurePath

from carp_sidecar.importer.bsd import shell
from carp_sidecar.importer.bsd.host import (
    UNKNOWN,
    UNKNOWN_VALUE,
    BsdHost,
    System,
    Vhid,
    read_address,
)
from carp_sidecar.importer.bsd.ifupdown import Stanza, read_stanzas
from carp_sidecar.importer.bsd.shell import Command, Variable
from carp_sidecar.importer.lines import Line

_Options = dict[str, tuple[Line, str]]
"""The line and the value of each option, by its long name."""

_WITH_VALUE = {
    "i": "interface", "s": "srcip", "m": "mcastip", "v": "vhid", "p": "pass", "o": "passfile",
    "a": "addr", "b": "advbase", "k": "advskew", "u": "upscript", "d": "downscript",
    "r": "deadratio", "f": "facility", "x": "xparam",
}  # fmt: skip
_FLAGS = {
    "P": "preempt",
    "n": "neutral",
    "D": "debug",
    "z": "shutdown",
    "B": "daemonize",
    "S": "ignoreifstate",
    "M": "nomcast",
}
_LONG_NAMES = (*_WITH_VALUE.values(), *_FLAGS.values())
_SHORT = re.compile(
    rf"-(?P<flags>[{''.join(_FLAGS)}]*)(?:(?P<option>[{''.join(_WITH_VALUE)}])(?P<value>.*))?",
    re.DOTALL,
)
_UNRECOGNIZED = "ucarp"
"""The keyword under which the report lists words that are not options."""
_PACKAGED_SCRIPT = re.compile(
    r"/usr/(share|libexec)/ucarp/vip-(up|down)(\.sh)?|/usr/local/sbin/ucarp-(up|down)"
)
_SCRIPT_ADVICE = (
    "kubecarp adds and removes the address itself. "
    "If the script does more, call that part from a `hook`"
)
_NOT_TRANSLATED = {
    "upscript": _SCRIPT_ADVICE,
    "downscript": _SCRIPT_ADVICE,
    "deadratio": "A backup of kubecarp always waits for three intervals",
    "nomcast": (
        "kubecarp sends its adverts by multicast, not by broadcast. "
        "Check that the network carries them"
    ),
    "xparam": (
        "The scripts are not run. If they add further addresses, these need a group of their own"
    ),
    "ignoreifstate": (
        "The group leaves the election without a carrier. "
        "If a direct cable joins the hosts, set ignore_carrier"
    ),
    _UNRECOGNIZED: (
        f"The line has a word that is no option of ucarp, or that {UNKNOWN_VALUE}. Check the group"
    ),
}
_DEBIAN_OPTIONS = {
    "ucarp-vid": "vhid",
    "ucarp-vip": "addr",
    "ucarp-password": "pass",
    "ucarp-master": "preempt",
} | {
    f"ucarp-{name}": name
    for name in ("advskew", "advbase", "deadratio", "nomcast", "xparam", "upscript", "downscript")
}
_DEBIAN_COMMANDS = ("up", "pre-up", "post-up", "down", "pre-down", "post-down")
_RED_HAT_NAMES = {
    "ID": "vhid", "BIND_INTERFACE": "interface", "SOURCE_ADDRESS": "srcip", "VIP_ADDRESS": "addr",
    "PASSWORD": "pass", "PASSFILE": "passfile", "UPSCRIPT": "upscript", "DOWNSCRIPT": "downscript",
}  # fmt: skip
_FREEBSD_NAMES = {"ucarp_if": "interface", "ucarp_src": "srcip"} | {
    f"ucarp_{name}": name for name in _WITH_VALUE.values()
}


def read_command(command: Command, host: BsdHost) -> None:
    """Add a VHID if ``command`` starts ucarp, and ignore the command otherwise.

    ucarp may follow words such as ``exec``, ``sudo`` or ``start-stop-daemon``.
    """
    line, words = command
    start = next(
        (index for index, word in enumerate(words) if re.search(r"(?:^|[/=])ucarp$", word)),
        len(words),
    )
    arguments = words[start + 1 :]
    if "--" in arguments:
        arguments = arguments[arguments.index("--") + 1 :]
    options = _parse_arguments(line, arguments)
    if "addr" in options or "vhid" in options:
        _add_process(line, options, host)


def read_vip_file(file: str, variables: Mapping[str, Variable], host: BsdHost) -> None:
    """Read Red Hat's ``vip-NNN.conf``.

    ``variables`` includes the variables of ``vip-common.conf``. Without ``ID``, the number in the
    file name is the VHID.
    """
    options = _from_variables(variables, _RED_HAT_NAMES)
    line = variables["VIP_ADDRESS"].line
    if number := re.search(r"vip-([0-9]+)\.conf", PurePath(file).name):
        options.setdefault("vhid", (line, number[1]))
    if extra := variables.get("OPTIONS"):
        options |= _parse_arguments(
            extra.line, [UNKNOWN] if extra.is_conditional else extra.value.split()
        )
    _report_split_password(options, host)
    _add_process(line, options, host)


def read_rc_variables(variables: Mapping[str, Variable], host: BsdHost) -> None:
    """Read the ``ucarp_*`` variables that FreeBSD's package expects in ``rc.conf``."""
    options = _from_variables(variables, _FREEBSD_NAMES)
    if "addr" not in options:
        return
    line = options["addr"][0]
    options.setdefault("vhid", (line, "1"))
    enable = variables.get("ucarp_enable")
    if enable and enable.value.lower() in ("no", "false", "off", "0"):
        host.leave(
            enable.line,
            "ucarp_enable",
            "That host does not start ucarp. Remove the group if it is not in use",
        )
    preempt = variables.get("ucarp_preempt")
    if preempt and preempt.value.lower() in ("yes", "true", "on", "1"):
        options["preempt"] = preempt.line, UNKNOWN if preempt.is_conditional else ""
    _report_split_password(options, host)
    _add_process(line, options, host)


def read_debian(file: str, text: str, host: BsdHost) -> None:
    """Read ``/etc/network/interfaces``, from which Debian's ``if-up.d/ucarp`` starts ucarp."""
    stanzas = read_stanzas(file, text, host)
    master_stanzas = []
    for stanza in stanzas:
        # Only the master brings such a stanza up. We evaluate it last, when all virtual addresses
        # are known.
        if ":ucarp" in stanza.interface:
            master_stanzas.append(stanza)
            continue
        if "/" in stanza.address:
            host.add_own_addresses(stanza.interface, stanza.line, [stanza.address])
        host.configured.add(stanza.interface)
        if not stanza.is_manual or not stanza.options.keys().isdisjoint(_DEBIAN_COMMANDS):
            host.add_dynamic(stanza.interface)
        for line, keyword, value in stanza.entries:
            if keyword in _DEBIAN_COMMANDS:  # Such a command may start ucarp itself.
                read_command(Command(line, shell.split(line, value)), host)
        _read_debian_options(stanza, host)
    _read_master_stanzas(master_stanzas, host)


def _read_debian_options(stanza: Stanza, host: BsdHost) -> None:
    """Read the ``ucarp-*`` options of one stanza.

    Debian's script puts each value on the command line without quotes. So an option gets the first
    word of its value. ucarp ignores the other words, such as a comment, unless they are options
    themselves.
    """
    options: _Options = {}
    for keyword, (line, value) in stanza.options.items():
        name = _DEBIAN_OPTIONS.get(keyword, "")
        if not name and keyword.startswith("ucarp-"):
            # Show the keyword only if it is a known one, because any other word may be a password.
            shown = keyword if keyword.removeprefix("ucarp-") in _LONG_NAMES else _UNRECOGNIZED
            host.leave(
                line,
                shown,
                "Debian's script ignores this option, so it is left out. "
                "Check whether the group needs it",
            )
        elif name in _FLAGS.values():
            if not re.match(r"no|off|false|0|$", value):
                options[name] = line, UNKNOWN if UNKNOWN in value else ""
        elif name and value:
            options |= _parse_arguments(
                line, [f"--{name}", *re.split(r"[ \t\n]+", value)], allows_operands=True
            )
    if not options:
        return
    first_line = min(line for line, _ in options.values())
    if not stanza.address:
        host.leave(
            first_line,
            "iface",
            "It has no `address`, so Debian's script cannot start ucarp. "
            "Check whether the group should run",
        )
    defaults = {"interface": (first_line, stanza.interface), "srcip": (first_line, stanza.address)}
    _add_process(first_line, defaults | options, host)


def _read_master_stanzas(stanzas: list[Stanza], host: BsdHost) -> None:
    """Read the stanzas such as ``eth0:ucarp``, which Debian's script brings up on the master.

    ucarp itself configures no address. It only advertises ``ucarp-vip``, and runs a script when it
    becomes master. So this stanza decides which address clients really reach, and what else happens
    at a failover.

    We take the prefix length of each virtual address from here, because ``ucarp-vip`` has none. Any
    other address is reported instead of added to the group. The addresses are part of the signature
    of an advert, so the remaining ucarp hosts would reject a group with a longer list. Routes and
    commands are reported too, because the user has to rewrite them.
    """
    with_prefix = {
        address.ip: address for stanza in stanzas if (address := read_address(stanza.address))
    }
    for vhid in host.vhids.values():
        vhid.addresses = [with_prefix.get(address.ip, address) for address in vhid.addresses]
    virtual_addresses = {
        str(address.ip) for vhid in host.vhids.values() for address in vhid.addresses
    }
    entries = [entry for stanza in stanzas for entry in stanza.entries]
    for line, keyword, value in entries:
        if keyword == "address" and re.split(r"[/\s]", value)[0] not in virtual_addresses:
            message = (
                "The master gets this address, but it is no ucarp-vip. "
                "Give it a group of its own when ucarp has stopped"
            )
            host.leave(line, keyword, message)
        elif keyword in (*_DEBIAN_COMMANDS, "gateway"):
            host.leave(
                line,
                keyword,
                "A route of the master belongs in `routes`, and a command in a `hook`",
            )


def _from_variables(variables: Mapping[str, Variable], names: Mapping[str, str]) -> _Options:
    """Convert shell variables to options. ``names`` maps each variable to its option."""
    options: _Options = {}
    for name, option in names.items():
        variable = variables.get(name)
        if variable and variable.value:
            options[option] = variable.line, UNKNOWN if variable.is_conditional else variable.value
    return options


def _report_split_password(options: _Options, host: BsdHost) -> None:
    """Warn about a password with spaces, which the package's start script may fail to quote."""
    if "pass" in options and len(options["pass"][1].split()) > 1:
        message = (
            "It has a space, so the script that starts ucarp may pass only its first word. "
            "Check the command line of ucarp there"
        )
        host.leave(options["pass"][0], "pass", message)


def _parse_arguments(
    line: Line, words: Iterable[str], *, allows_operands: bool = False
) -> _Options:
    """Parse arguments like ``getopt_long``, with abbreviated long options and bundled short ones.

    ucarp ignores a word that is not an option. We report it as a likely mistake, unless
    ``allows_operands`` is set.
    """
    options: _Options = {}
    rest = iter(words)
    for word in rest:
        if word.startswith("--"):
            start, has_value, value = word[2:].partition("=")
            name = _long_name(start)
            if name in _WITH_VALUE.values() and not has_value:
                value = next(rest, "")
            options[name] = line, value
        elif short := _SHORT.fullmatch(word):
            # In -Pzv1, the flags come first. An option takes the rest of the word, or else the next
            # word, as its value.
            options |= {_FLAGS[letter]: (line, "") for letter in short["flags"]}
            if short["option"]:
                value = short["value"] or next(rest, "")
                options[_WITH_VALUE[short["option"]]] = line, value
        elif not allows_operands or word.startswith("-") or UNKNOWN in word:
            options[_UNRECOGNIZED] = line, ""
    return options


def _long_name(start: str) -> str:
    """Expand an abbreviated long option, if it is unambiguous.

    An exact match wins, because ``pass`` is also a prefix of ``passfile``.
    """
    if start in _LONG_NAMES:
        return start
    names = [name for name in _LONG_NAMES if name.startswith(start)]
    return names[0] if len(names) == 1 else _UNRECOGNIZED


def _add_process(first: Line, options: _Options, host: BsdHost) -> None:
    """Add the VHID of one ucarp process.

    ``first`` is the line to which warnings about the whole process refer.
    """
    interface = options.get("interface", (first, ""))[1]
    vhid = host.vhid(len(host.vhids), first, System.UCARP, interface)
    vhid.preempts = "preempt" in options
    if "pass" not in options and "passfile" not in options:
        host.leave_out(
            vhid,
            first,
            "pass",
            "There is none, so ucarp does not start. "
            "If it is in vip-common.conf, give that file too",
        )
    for name, (line, value) in options.items():
        _apply_option(name, line, value, vhid, host)


def _apply_option(name: str, line: Line, value: str, vhid: Vhid, host: BsdHost) -> None:
    if name in ("vhid", "advskew", "advbase"):
        number = _decimal(value)
        host.set_number(vhid, line, name, number)
        differs_from_decimal = value.isdigit() and number.lstrip("0") != value.lstrip("0")
        if differs_from_decimal:
            host.leave(
                line,
                name,
                f"ucarp reads a number with a leading zero as octal, so it is {number}. "
                "Compare that with its adverts",
            )
    elif name == "addr":
        host.add_address(vhid, line, value)
    elif name == "srcip":
        vhid.own_address = read_address(value)
    elif name == "preempt" and UNKNOWN in value:
        host.leave(line, name, f"It {UNKNOWN_VALUE}. Check the preemption of the group")
    elif name == "pass":
        host.set_password(vhid, line, value)
    elif name == "passfile":
        # The file is on the imported host, so we do not read it.
        host.set_password(vhid, line, UNKNOWN)
        # The new configuration uses this path as its key file. If the path is unusable, the report
        # asks the user for the password.
        vhid.password_file = value if value.startswith("/") and value.isprintable() else ""
    elif name == "mcastip" and value != "224.0.0.18":
        host.leave_out(vhid, line, name, "kubecarp sends multicast only to 224.0.0.18")
    elif name in _NOT_TRANSLATED:
        # kubecarp also waits for three intervals, and it adds and removes the address just as the
        # packaged scripts do.
        is_default_ratio = (name, value) == ("deadratio", "3")
        if not is_default_ratio and not _PACKAGED_SCRIPT.fullmatch(value):
            host.leave(line, name, _NOT_TRANSLATED[name])


def _decimal(text: str) -> str:
    """Convert a number to decimal as ucarp reads it, with the rules of C: 010 is 8."""
    if re.fullmatch(r"0x[0-9a-fA-F]{1,8}", text):
        return str(int(text, 16))
    if re.fullmatch(r"0[0-9]{1,8}", text):
        return str(int(re.sub(r"[89].*", "", text), 8))
    return text
