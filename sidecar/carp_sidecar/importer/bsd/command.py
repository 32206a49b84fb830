"""Runs ``carp-sidecar import`` for the CARP settings of a BSD, OPNsense, pfSense or ucarp.

``import`` does not print passwords. It writes each one to a file with mode 600 beside the new
configuration, or into the folder that you name with ``--passwords``. Without ``--output`` and
``--passwords``, it writes no password file. A password file has the bytes that the other host
really uses, which can differ from what you typed there:

- The BSDs use only the first 19 bytes.
- OPNsense and pfSense remove spaces, and put a backslash before each quote and backslash.
- A VHID without a password gets a single zero byte, which gives the same signature. A CarpGroup
  needs a real password.
"""

import tomllib
from argparse import Namespace
from collections.abc import Mapping
from pathlib import Path, PurePath

from carp_common.runtime.output import printable
from carp_protocol.errors import ConfigError, Problem
from carp_protocol.settings.config import Mode
from carp_sidecar.importer.bsd.documents import Documents, for_host, for_kubernetes
from carp_sidecar.importer.bsd.formats import read_host
from carp_sidecar.importer.bsd.host import BsdHost, System, Vhid
from carp_sidecar.importer.bsd.translation import translate
from carp_sidecar.importer.output import (
    SANDBOX_NOTE,
    tie_warning,
    write_configuration,
    write_report,
    write_secret,
)
from carp_sidecar.importer.review import review

_DEFAULT_FOLDER = PurePath("/etc/kubecarp")
_VIRTUAL_MAC = (
    "The groups have a virtual MAC, so the packets of clients arrive on devices named carp*. "
    "Name those beside the interfaces in your firewall rules, and in radvd's configuration"
)
_NO_SYSCTL = (
    "Preemption is off, because no file sets net.inet.carp.preempt. "
    "If that host sets it, give its sysctl.conf too"
)
_PASSWORDS_NOT_WRITTEN = (
    "Passwords are never printed. To write them to files, add --output FILE or --passwords DIR"
)


def convert(
    texts: Mapping[str, str],
    *,
    joins: bool = False,
    kubernetes: bool = False,
    folder: PurePath = _DEFAULT_FOLDER,
) -> tuple[Documents, BsdHost]:
    """Convert the files of one host without any IO.

    Raises ConfigError.

    ``texts`` maps file names to their content. With ``joins``, the new host becomes a backup of the
    imported host instead of replacing it. ``folder`` is where the configuration expects the
    password files. Returns the new files, and the parsed host. The attribute ``left`` of the host
    is the report: one warning for each statement that was not translated exactly.
    """
    host = read_host(texts)
    groups = translate(host)
    files = ", ".join(texts)
    if not groups:
        causes = [
            Problem(line.place, f"{keyword}: {message}")
            for line, keyword, message in sorted(host.left)
        ]
        verb = "has" if len(texts) == 1 else "have"
        missing = "no VHID that kubecarp can import" if host.vhids else "no VHID of CARP"
        summary = Problem(files, f"{verb} {missing}, so there is nothing to translate")
        raise ConfigError([*causes, summary])
    documents = (
        for_kubernetes(groups, host)
        if kubernetes
        else for_host(groups, host, joins=joins, folder=folder)
    )
    documents.text = f"# Made from {printable(files)} by carp-sidecar import.\n\n{documents.text}"
    return documents, host


def import_bsd(texts: Mapping[str, str], arguments: Namespace) -> int:
    """Write the new files, and report what was not translated exactly.

    Returns the exit code, which is 1 if any statement was not translated exactly. Raises
    ConfigError.
    """
    folder, configured_folder = _password_folder(arguments)
    documents, host = convert(
        texts, joins=arguments.join, kubernetes=arguments.kubernetes, folder=configured_folder
    )
    vhids = [vhid for vhid in host.vhids.values() if not vhid.is_left_out]
    notes = []
    if host.preempts is None and any(vhid.system is not System.UCARP for vhid in vhids):
        notes.append(_NO_SYSCTL)
    notes += _unknown_address_notes(vhids, host)
    # A replacement host inherits the imported advskew, so it may tie with the other ucarp host.
    # With ``--join`` or ``--kubernetes``, the new hosts get a different advskew and need no
    # warning.
    if not (arguments.join or arguments.kubernetes):
        # ``numbers`` contains only the numeric settings that the imported files set explicitly.
        notes += [
            _tie_warning(vhid)
            for vhid in vhids
            if vhid.system is System.UCARP and "advskew" not in vhid.numbers
        ]
    if folder:
        for name, content in documents.secrets.items():
            write_secret(folder / name, content)
            notes.append(f"Wrote {folder / name} with mode 600")
    elif documents.secrets:
        # Add a warning to the report.
        host.leave(vhids[0].lines.get("pass", vhids[0].line), "pass", _PASSWORDS_NOT_WRITTEN)
    write_configuration(documents.text, arguments.output)
    if not arguments.kubernetes:
        notes += review(documents.text, Mode.COMPATIBLE)
        if any(
            group["mac_address"] == "Virtual" for group in tomllib.loads(documents.text)["group"]
        ):
            notes.append(_VIRTUAL_MAC)
        if any(keyword in ("upscript", "downscript") for _, keyword, _ in host.left):
            notes += SANDBOX_NOTE
    return write_report(host.left, notes)


def _unknown_address_notes(vhids: list[Vhid], host: BsdHost) -> list[str]:
    """Return a note for each NIC of which the files show only CARP. They may be an excerpt."""
    known = {*host.own_addresses, *host.configured, *(name for name, _ in host.dynamic)}
    return [
        f"The files show no own address on the interface of VHID {vhid.numbers['vhid']}. "
        "If the new host has none in that subnet, name its `interface`"
        for vhid in vhids
        if vhid.interface and vhid.interface not in known and not vhid.own_address
    ]


def _tie_warning(vhid: Vhid) -> str:
    """Return the warning that this host may have the same advskew as another ucarp host.

    Both hosts of a ucarp pair often keep the default advskew. The BSDs need no such warning,
    because in a BSD setup usually only the preferred host keeps the default.
    """
    return tie_warning(f"VHID {vhid.numbers['vhid']}", "advskew", 0)


def _password_folder(arguments: Namespace) -> tuple[Path | None, PurePath]:
    """Return where to write the passwords (None: nowhere), and that path in the configuration.

    Password files next to the configuration get relative names, so that the user can copy the whole
    directory to another host.
    """
    if arguments.passwords:
        return Path(arguments.passwords), Path(arguments.passwords).absolute()
    output = Path(arguments.output)
    try:
        if not arguments.output or (output.exists() and not output.is_file()):
            return None, _DEFAULT_FOLDER
        if output.is_symlink():
            return output.resolve().parent, output.resolve().parent
    except (OSError, RuntimeError):
        # The path is inaccessible or a symlink loop. Writing the configuration will report that.
        return None, _DEFAULT_FOLDER
    return output.parent, PurePath()
