"""Detects the format of each imported file, and passes the file to the right parser.

The format is detected from the content and not from the file name, because users often rename their
copies.
"""

import re
from collections.abc import Mapping
from enum import Enum

from carp_common.runtime.user_files import MB
from carp_protocol.settings.user_text import odd_characters, without_escapes
from carp_sidecar.importer.bsd import shell, ucarp
from carp_sidecar.importer.bsd.firewall import read_firewall
from carp_sidecar.importer.bsd.host import UNKNOWN, BsdHost, UnreadableFile
from carp_sidecar.importer.bsd.interface_file import has_interface_name, read_interface_file
from carp_sidecar.importer.bsd.rc_conf import read_rc_conf
from carp_sidecar.importer.bsd.shell import Command, Variable
from carp_sidecar.importer.bsd.units import read_units
from carp_sidecar.importer.lines import Line

_MAX_TEXT = MB
"""The size limit for files other than XML. An rc.conf with 255 VHIDs is about 25 KB."""
_TEMPLATE = re.compile(r"\{\{[^{}\n]*+\}\}|<%[^%\n]*+%>")
_LINE_START = r"^[ \t]*+"


class Format(Enum):
    """The file formats, each with a regular expression. The first that matches a file wins."""

    ENCRYPTED = r"^---- BEGIN config\.xml ----"
    FIREWALL = r"\A\s*+<[?!A-Za-z]"
    UNIT = r"\A(?!#!)(?s:.*?)" + _LINE_START + r"\[Service\]"
    DEBIAN = _LINE_START + r"(?:ucarp[-_][a-z]++[ \t]++[^\s=]|iface[ \t]++\S++[ \t]++inet)"
    RC_CONF = (
        _LINE_START
        + r"(?:export[ \t]++)?(?:(?:ipv6_)?ifconfig_\w++|cloned_interfaces|ucarp_(?:enable|addr))="
    )
    UCARP = _LINE_START + r"(?![#;]).*?(?<![\w.-])ucarp[\"']?[ \t]++[-\\$]"
    VIP_FILE = (
        _LINE_START
        + r"(?:export[ \t]++)?(?:VIP_ADDRESS|BIND_INTERFACE|SOURCE_ADDRESS|PASSWORD|PASSFILE)="
    )
    SYSCTL = (
        _LINE_START
        + r"(?:sysctl[ \t]++)?(?:net|kern|vm|vfs|hw|security|machdep|ddb)\.[\w.]++[ \t]*+\??="
    )
    VARIABLES = _LINE_START + r"(?:export[ \t]++)?[A-Za-z_]\w*+="
    INTERFACE = (
        _LINE_START + r"(?:inet6?[ \t]|(?![#!]).*?(?<!\S)(?:vhid|carpdev|carpnodes|syncdev)[ \t])"
    )


def recognize(text: str) -> Format | None:
    """Return the format of ``text``, or None if it has none of the known formats."""
    start = text[:_MAX_TEXT]
    return next(
        (
            candidate
            for candidate in Format
            if re.search(candidate.value, start, re.MULTILINE | re.ASCII)
        ),
        None,
    )


def read_host(texts: Mapping[str, str]) -> BsdHost:
    """Parse all files of one host.

    ``texts`` maps their names to their content. Raises UnreadableFile.

    Some formats can be read at once, but others depend on further files. So there are three passes:

    1. systemd units come first, because they name their environment files, which look like shell
       scripts but follow other rules.
    2. The other files are read in the order given. Shell scripts such as rc.conf only collect
       variables here, because a later file may override them.
    3. The final variables are interpreted as FreeBSD does at boot. Red Hat's ``vip-NNN.conf`` files
       come last, because each needs the variables of ``vip-common.conf``, wherever the user has
       listed that file.
    """
    host = BsdHost()
    rc_variables: dict[str, Variable] = {}
    vip_files: dict[str, str] = {}
    kinds = {file: recognize(text) for file, text in texts.items()}
    read_by_systemd = _read_units(texts, kinds, host)
    for file, original in texts.items():
        if file in read_by_systemd:
            continue
        kind = kinds[file]
        if kind is Format.ENCRYPTED:
            raise UnreadableFile(
                file,
                "is an encrypted backup; "
                'download the configuration again without "Encrypt this configuration file"',
            )
        if kind is Format.FIREWALL:
            read_firewall(file, without_escapes(original), host)  # expat accepts no escapes.
            continue
        text = _prepare_text(file, original, host)
        if kind is Format.DEBIAN:
            ucarp.read_debian(file, text, host)
        elif kind is Format.INTERFACE or (kind is None and has_interface_name(file)):
            read_interface_file(file, text, host)
        elif kind is Format.SYSCTL:
            _read_sysctls(file, text, host)
        elif kind is Format.VIP_FILE:
            vip_files[file] = text
        elif kind:
            _read_script(file, text, rc_variables, host)
    read_rc_conf(rc_variables, host)
    ucarp.read_rc_variables(rc_variables, host)
    _read_vip_files(vip_files, rc_variables, host)
    return host


def _read_units(
    texts: Mapping[str, str], kinds: Mapping[str, Format | None], host: BsdHost
) -> set[str]:
    """Read the systemd units, and return the names of all files that belong to them."""

    def texts_of(*formats: Format) -> dict[str, str]:
        return {
            file: _prepare_text(file, text, host)
            for file, text in texts.items()
            if kinds[file] in formats
        }

    units = texts_of(Format.UNIT)
    if not units:
        return set()
    return {*units, *read_units(units, texts_of(Format.VARIABLES, Format.VIP_FILE), host)}


def _prepare_text(file: str, text: str, host: BsdHost) -> str:
    """Check the size and the characters of a file, and mark its template placeholders.

    Each placeholder of Jinja or ERB is replaced with ``UNKNOWN``, our marker for text that we
    cannot compute.
    """
    if len(text) > _MAX_TEXT:
        raise UnreadableFile(
            file, "is larger than 1 MB, the limit for such a file; check that it is the right one"
        )
    for number, message in odd_characters(without_escapes(text), code_points=False):
        host.leave(Line(file, number, ""), "line", f"It {message}")
    return _TEMPLATE.sub(UNKNOWN, text)


def _read_sysctls(file: str, text: str, host: BsdHost) -> None:
    for number, line in enumerate(text.split("\n"), 1):
        name, _, value = line.partition("#")[0].partition("=")
        host.set_sysctl(
            Line(file, number, ""),
            name.strip().removeprefix("sysctl").strip(" \t?"),
            value.strip(" \t\"'"),
        )


def _read_script(file: str, text: str, variables: dict[str, Variable], host: BsdHost) -> None:
    for command in shell.read_script(
        file, text, variables, replaced=lambda old, new: _report_replaced(old, new, host)
    ):
        ucarp.read_command(command, host)
        _report_command(command, host)


def _report_replaced(old: Variable, new: Variable, host: BsdHost) -> None:
    """Warn if an assignment overrides a variable that defined a VHID.

    Two aliases with the same number are a common mistake, and so is mixing the files of two hosts.
    """
    if "vhid" in old.value.split() and old.value not in new.value and not new.is_conditional:
        host.leave(
            old.line,
            "vhid",
            f"{new.line.place} sets this variable again, so this line has no effect",
        )


def _report_command(command: Command, host: BsdHost) -> None:
    """Warn about commands whose effect we cannot follow, and read any CARP sysctl they set."""
    line, words = command
    if words[0] in (".", "source"):
        host.leave(
            line,
            "source",
            "The other file is not read. If it has settings of CARP, give it before this one",
        )
    elif any("vhid" in word.split() for word in words):
        message = (
            "Commands such as ifconfig and sysrc are not run. "
            'Write the setting as in rc.conf: ifconfig_em0_alias0="inet vhid ..."'
        )
        host.leave(line, "command", message)
    for word in words:
        if word.startswith("net.inet.carp.") and "=" in word:
            host.set_sysctl(line, *word.split("=", 1))


def _read_vip_files(
    texts: Mapping[str, str], variables: Mapping[str, Variable], host: BsdHost
) -> None:
    """Read the ``vip-*.conf`` files of Red Hat's ucarp package.

    A file without ``VIP_ADDRESS`` is ``vip-common.conf``, which the service reads before each of
    the others.
    """
    common = dict(variables)
    address_files = [
        file
        for file, text in texts.items()
        if re.search(_LINE_START + r"(?:export[ \t]++)?VIP_ADDRESS=", text, re.MULTILINE)
    ]
    for file, text in texts.items():
        if file not in address_files:
            _read_script(file, text, common, host)
    for file in address_files:
        merged = dict(common)
        _read_script(file, texts[file], merged, host)
        if "VIP_ADDRESS" in merged:
            ucarp.read_vip_file(file, merged, host)
