"""The options of ucarp: on its command line, and in the files from which Debian, Red Hat and FreeBSD build one. No IO."""

__all__ = ["read_command", "read_debian", "read_rc_variables", "read_vip_file"]

import re
from collections.abc import Iterable, Mapping
from pathlib import PurePath

from carp_sidecar.bsd import shell
from carp_sidecar.bsd.host import UNKNOWN, UNKNOWN_VALUE, Host, System, Vhid, read_address
from carp_sidecar.bsd.ifupdown import Stanza, read_stanzas
from carp_sidecar.bsd.shell import Command, Variable
from carp_sidecar.importer.lines import Line

_Options = dict[str, tuple[Line, str]]
"""Line and value by the long name of the option."""

_WITH_VALUE = {
    "i": "interface", "s": "srcip", "m": "mcastip", "v": "vhid", "p": "pass", "o": "passfile", "a": "addr", "b": "advbase",
    "k": "advskew", "u": "upscript", "d": "downscript", "r": "deadratio", "f": "facility", "x": "xparam",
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
_STRANGE = "ucarp"
"""The keyword for words that are no options."""
_PACKAGED_SCRIPT = re.compile(
    r"/usr/(share|libexec)/ucarp/vip-(up|down)(\.sh)?|/usr/local/sbin/ucarp-(up|down)"
)
_SCRIPT = "kubecarp adds and removes the address itself. If the script does more, call that part from a `hook`"
_NOT_TRANSLATED = {
    "upscript": _SCRIPT,
    "downscript": _SCRIPT,
    "deadratio": "A backup of kubecarp always waits for three intervals",
    "nomcast": "kubecarp sends its adverts by multicast, not by broadcast. Check that the network carries them",
    "xparam": "The scripts are not run. If they add further addresses, these need a group of their own",
    "ignoreifstate": "The group leaves the election without a carrier. If a direct cable joins the hosts, set ignore_carrier",
    _STRANGE: f"The line has a word that is no option of ucarp, or that {UNKNOWN_VALUE}. Check the group",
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
    "ID": "vhid", "BIND_INTERFACE": "interface", "SOURCE_ADDRESS": "srcip", "VIP_ADDRESS": "addr", "PASSWORD": "pass",
    "PASSFILE": "passfile", "UPSCRIPT": "upscript", "DOWNSCRIPT": "downscript",
}  # fmt: skip
_FREEBSD_NAMES = {"ucarp_if": "interface", "ucarp_src": "srcip"} | {
    f"ucarp_{name}": name for name in _WITH_VALUE.values()
}


def read_command(command: Command, host: Host) -> None:
    """Any command of a script or a unit. ucarp may follow words such as ``exec``, ``sudo`` or ``start-stop-daemon``."""
    line, words = command
    start = next(
        (index for index, word in enumerate(words) if re.search(r"(?:^|[/=])ucarp$", word)),
        len(words),
    )
    arguments = words[start + 1 :]
    if "--" in arguments:
        arguments = arguments[arguments.index("--") + 1 :]
    options = _parse(line, arguments)
    if "addr" in options or "vhid" in options:
        _add(line, options, host)


def read_vip_file(file: str, variables: Mapping[str, Variable], host: Host) -> None:
    """``vip-NNN.conf``. ``variables`` includes those of ``vip-common.conf``. Without ``ID``, the number in the name is the VHID."""
    options = _from_variables(variables, _RED_HAT_NAMES)
    line = variables["VIP_ADDRESS"].line
    if number := re.search(r"vip-([0-9]+)\.conf", PurePath(file).name):
        options.setdefault("vhid", (line, number[1]))
    if more := variables.get("OPTIONS"):
        options |= _parse(more.line, [UNKNOWN] if more.is_conditional else more.value.split())
    _report_split_password(options, host)
    _add(line, options, host)


def read_rc_variables(variables: Mapping[str, Variable], host: Host) -> None:
    """The variables of FreeBSD's package in ``rc.conf``."""
    options = _from_variables(variables, _FREEBSD_NAMES)
    if "addr" not in options:
        return
    line = options["addr"][0]
    options.setdefault("vhid", (line, "1"))
    if (enable := variables.get("ucarp_enable")) and enable.value.lower() in (
        "no",
        "false",
        "off",
        "0",
    ):
        host.leave(
            enable.line,
            "ucarp_enable",
            "That host does not start ucarp. Remove the group if it is not in use",
        )
    if (preempt := variables.get("ucarp_preempt")) and preempt.value.lower() in (
        "yes",
        "true",
        "on",
        "1",
    ):
        options["preempt"] = preempt.line, UNKNOWN if preempt.is_conditional else ""
    _report_split_password(options, host)
    _add(line, options, host)


def read_debian(file: str, text: str, host: Host) -> None:
    """``/etc/network/interfaces``, from which the script ``if-up.d/ucarp`` builds a command line."""
    stanzas = read_stanzas(file, text, host)
    of_master = []
    for stanza in stanzas:
        if (
            ":ucarp" in stanza.interface
        ):  # The master brings this stanza up. It can be judged only when all virtual addresses are known.
            of_master.append(stanza)
            continue
        if "/" in stanza.address:
            host.add_own_addresses(stanza.interface, stanza.line, [stanza.address])
        for line, keyword, value in stanza.entries:
            if keyword in _DEBIAN_COMMANDS:  # Such a command may start ucarp itself.
                read_command(Command(line, shell.split(line, value)), host)
        _read_debian_options(stanza, host)
    _read_master_stanzas(of_master, host)


def _read_debian_options(stanza: Stanza, host: Host) -> None:
    """Debian's script puts each value on the command line without quotes.

    So an option gets the first word of its value. ucarp ignores the other words, such as a comment, unless they are options themselves.
    """
    options: _Options = {}
    for keyword, (line, value) in stanza.options.items():
        name = _DEBIAN_OPTIONS.get(keyword, "")
        if not name and keyword.startswith("ucarp-"):
            shown = (
                keyword if keyword.removeprefix("ucarp-") in _LONG_NAMES else _STRANGE
            )  # Any other word may be a password.
            host.leave(
                line,
                shown,
                "Debian's script ignores this option, so it is left out. Check whether the group needs it",
            )
        elif name in _FLAGS.values():
            if not re.match(r"no|off|false|0|$", value):
                options[name] = line, UNKNOWN if UNKNOWN in value else ""
        elif name and value:
            options |= _parse(
                line, [f"--{name}", *re.split(r"[ \t\n]+", value)], allows_operands=True
            )
    if not options:
        return
    first_line = min(line for line, _ in options.values())
    if not stanza.address:
        host.leave(
            first_line,
            "iface",
            "It has no `address`, so Debian's script cannot start ucarp. Check whether the group should run",
        )
    _add(
        first_line,
        {"interface": (first_line, stanza.interface), "srcip": (first_line, stanza.address)}
        | options,
        host,
    )


def _read_master_stanzas(stanzas: list[Stanza], host: Host) -> None:
    """Debian's script brings up ``eth0:ucarp`` on the master. So clients use the address of that stanza, whatever ``ucarp-vip`` says."""
    with_prefix = {
        address.ip: address for stanza in stanzas if (address := read_address(stanza.address))
    }
    for vhid in host.vhids.values():
        vhid.addresses = [with_prefix.get(address.ip, address) for address in vhid.addresses]
    shared = {str(address.ip) for vhid in host.vhids.values() for address in vhid.addresses}
    for line, keyword, value in (entry for stanza in stanzas for entry in stanza.entries):
        if keyword == "address" and re.split(r"[/\s]", value)[0] not in shared:
            why = "The master gets this address, but it is no ucarp-vip. Give it a group of its own when ucarp has stopped"
            host.leave(line, keyword, why)
        elif keyword in (*_DEBIAN_COMMANDS, "gateway"):
            host.leave(
                line,
                keyword,
                "A route of the master belongs in `routes`, and a command in a `hook`",
            )


def _from_variables(variables: Mapping[str, Variable], names: Mapping[str, str]) -> _Options:
    found = ((option, variables.get(name)) for name, option in names.items())
    return {
        option: (one.line, UNKNOWN if one.is_conditional else one.value)
        for option, one in found
        if one and one.value
    }


def _report_split_password(options: _Options, host: Host) -> None:
    """For variables that a script of the distribution reads. We do not see whether that script quotes them."""
    if "pass" in options and len(options["pass"][1].split()) > 1:
        why = "It has a space, so the script that starts ucarp may pass only its first word. Check the command line of ucarp there"
        host.leave(options["pass"][0], "pass", why)


def _parse(line: Line, words: Iterable[str], *, allows_operands: bool = False) -> _Options:
    """As ``getopt_long`` does: a long option may be shortened, and short ones may share a hyphen.

    ucarp ignores a word that is no option. We report it as a likely mistake, unless ``allows_operands`` is set.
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
        elif (
            short := _SHORT.fullmatch(word)
        ):  # In -Pzv1, flags come first, and an option takes the rest or the next word as its value.
            options |= {_FLAGS[letter]: (line, "") for letter in short["flags"]}
            if short["option"]:
                value = short["value"] or next(rest, "")
                options[_WITH_VALUE[short["option"]]] = line, value
        elif not allows_operands or word.startswith("-") or UNKNOWN in word:
            options[_STRANGE] = line, ""
    return options


def _long_name(start: str) -> str:
    """The only option that begins like this. A whole name always counts, because ``pass`` is also the beginning of ``passfile``."""
    if start in _LONG_NAMES:
        return start
    names = [name for name in _LONG_NAMES if name.startswith(start)]
    return names[0] if len(names) == 1 else _STRANGE


def _add(first: Line, options: _Options, host: Host) -> None:
    """One process of ucarp."""
    interface = options.get("interface", (first, ""))[1]
    vhid = host.vhid(len(host.vhids), first, System.UCARP, interface)
    vhid.preempts = "preempt" in options
    if "pass" not in options and "passfile" not in options:
        host.leave_out(
            vhid,
            first,
            "pass",
            "There is none, so ucarp does not start. If it is in vip-common.conf, give that file too",
        )
    for name, (line, value) in options.items():
        _apply(name, line, value, vhid, host)


def _apply(name: str, line: Line, value: str, vhid: Vhid, host: Host) -> None:
    if name in ("vhid", "advskew", "advbase"):
        number = _decimal(value)
        host.set_number(vhid, line, name, number)
        differs_from_decimal = value.isdigit() and number.lstrip("0") != value.lstrip("0")
        if differs_from_decimal:
            host.leave(
                line,
                name,
                f"ucarp reads a number with a leading zero as octal, so it is {number}. Compare that with its adverts",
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
        host.set_password(
            vhid, line, UNKNOWN
        )  # The file is on that host, so the import does not read it.
        # The new configuration names this path as its key file. Without a usable one, the report asks the user for the password.
        vhid.password_file = value if value.startswith("/") and value.isprintable() else ""
    elif name == "mcastip" and value != "224.0.0.18":
        host.leave_out(vhid, line, name, "kubecarp sends multicast only to 224.0.0.18")
    elif name in _NOT_TRANSLATED:
        # kubecarp waits for three intervals too, and it adds and removes the address, as the scripts of the packages do.
        is_same_in_kubecarp = (name, value) == ("deadratio", "3") or _PACKAGED_SCRIPT.fullmatch(
            value
        )
        if not is_same_in_kubecarp:
            host.leave(line, name, _NOT_TRANSLATED[name])


def _decimal(text: str) -> str:
    """ucarp reads numbers as C does, so 010 is 8."""
    if re.fullmatch(r"0x[0-9a-fA-F]{1,8}", text):
        return str(int(text, 16))
    if re.fullmatch(r"0[0-9]{1,8}", text):
        return str(int(re.sub(r"[89].*", "", text), 8))
    return text
