"""``carp-sidecar import`` for the files of a BSD, a firewall or ucarp."""

__all__ = ["convert", "import_bsd"]

from argparse import Namespace
from collections.abc import Mapping
from pathlib import Path, PurePath

from carp_common.output import printable
from carp_protocol.errors import ConfigError, Problem
from carp_sidecar.bsd.documents import Documents, for_host, for_kubernetes
from carp_sidecar.bsd.formats import read_host
from carp_sidecar.bsd.host import Host, System, Vhid
from carp_sidecar.bsd.translation import translate
from carp_sidecar.importer.output import (
    tie_warning,
    write_configuration,
    write_report,
    write_secret,
)

_USUAL_FOLDER = PurePath("/etc/kubecarp")
_NO_SYSCTL = "Preemption is off, because no file sets net.inet.carp.preempt. If that host sets it, give its sysctl.conf too"
_NOT_WRITTEN = (
    "Passwords are never printed. To write them to files, add --output FILE or --passwords DIR"
)


def convert(
    texts: Mapping[str, str],
    *,
    joins: bool = False,
    kubernetes: bool = False,
    folder: PurePath = _USUAL_FOLDER,
) -> tuple[Documents, Host]:
    """The new files, and the host with the list of what they leave out. No IO. Raises ConfigError."""
    host = read_host(texts)
    members = translate(host)
    files = ", ".join(texts)
    if not members:
        causes = [
            Problem(line.place, f"{keyword}: {why}") for line, keyword, why in sorted(host.left)
        ]
        found = "no VHID that kubecarp can share" if host.vhids else "no VHID of CARP"
        raise ConfigError(
            [
                *causes,
                Problem(
                    files,
                    f"{'has' if len(texts) == 1 else 'have'} {found}, so there is nothing to translate",
                ),
            ]
        )
    documents = (
        for_kubernetes(members, host)
        if kubernetes
        else for_host(members, host, joins=joins, folder=folder)
    )
    documents.text = f"# Made from {printable(files)} by carp-sidecar import.\n\n{documents.text}"
    return documents, host


def import_bsd(texts: Mapping[str, str], arguments: Namespace) -> int:
    """Write the new files, and list what they leave out. Returns 1 if there is anything, else 0. Raises ConfigError."""
    folder, as_named = _password_folder(arguments)
    documents, host = convert(
        texts, joins=arguments.join, kubernetes=arguments.kubernetes, folder=as_named
    )
    vhids = [vhid for vhid in host.vhids.values() if not vhid.is_left_out]
    remarks = (
        [_NO_SYSCTL]
        if host.preempts is None and any(vhid.system is not System.UCARP for vhid in vhids)
        else []
    )
    if not (
        arguments.join or arguments.kubernetes
    ):  # These choose an advskew that differs from that of the host.
        remarks += [
            _tie_remark(vhid)
            for vhid in vhids
            if vhid.system is System.UCARP and "advskew" not in vhid.numbers
        ]
    if folder:
        for name, content in documents.secrets.items():
            write_secret(folder / name, content)
            remarks.append(f"Wrote {folder / name} with mode 600")
    elif documents.secrets:
        host.leave(vhids[0].lines.get("pass", vhids[0].line), "pass", _NOT_WRITTEN)
    write_configuration(documents.text, arguments.output)
    return write_report(host.left, remarks)


def _tie_remark(vhid: Vhid) -> str:
    """Pairs of ucarp often set no advskew at all. On a BSD, only the preferred host omits it."""
    return tie_warning(f"VHID {vhid.numbers['vhid']}", "advskew", 0)


def _password_folder(arguments: Namespace) -> tuple[Path | None, PurePath]:
    """Where to write the passwords, if anywhere, and how the configuration names that folder.

    Beside the configuration they have relative names, so that the user can copy the whole folder to another host.
    """
    if arguments.passwords:
        return Path(arguments.passwords), Path(arguments.passwords).absolute()
    output = Path(arguments.output)
    try:
        if not arguments.output or (output.exists() and not output.is_file()):
            return None, _USUAL_FOLDER
        if output.is_symlink():
            return output.resolve().parent, output.resolve().parent
    except (
        OSError,
        RuntimeError,
    ):  # The path is forbidden or a loop of links. Writing the configuration will report that.
        return None, _USUAL_FOLDER
    return output.parent, PurePath()
