"""Reads the settings of ucarp from systemd units, for ``carp-sidecar import``.

The user passes a flat list of files, so this module first matches each drop-in and environment file
to its unit.
"""

from collections.abc import Mapping
from pathlib import PurePath

from carp_sidecar.importer.bsd import ucarp
from carp_sidecar.importer.bsd.host import BsdHost, UnreadableFile
from carp_sidecar.importer.bsd.shell import Variable
from carp_sidecar.importer.bsd.systemd import Unit, read_environment_file


def read_units(units: Mapping[str, str], others: Mapping[str, str], host: BsdHost) -> set[str]:
    """Add a VHID to ``host`` for each ucarp process that ``units`` start.

    Raises UnreadableFile.

    ``others`` are the files that could be environment files. Returns the names of the files that
    were actually used as environment files.
    """
    used: set[str] = set()
    for unit in _with_drop_ins(units):
        files = _find_environment_files(unit, others)
        variables: dict[str, Variable] = {}
        for file in files.values():
            variables |= read_environment_file(file, others[file])
        count_before = len(host.vhids)
        for command in unit.commands(variables):
            ucarp.read_command(command, host)
        added = list(host.vhids.values())[count_before:]
        if not added:
            continue
        unit.report(host)
        for name, line in unit.environment_files.items():
            if name not in files:
                host.leave(
                    line,
                    "EnvironmentFile",
                    "The other file is not read. If it has settings of ucarp, give it too",
                )
        # If the unit gave no usable VHID, its environment files may still describe one by
        # themselves. So they stay available to the other parsers.
        if not all(vhid.is_left_out for vhid in added):
            used.update(files.values())
    return used


def _with_drop_ins(texts: Mapping[str, str]) -> list[Unit]:
    """Parse the units, and apply their drop-ins.

    Raises UnreadableFile.

    A ``*.conf`` file is a drop-in. It belongs to the unit after which its directory is named, or
    else to the only unit.
    """
    drop_ins = sorted(
        (file for file in texts if file.endswith(".conf")), key=lambda file: PurePath(file).name
    )
    units = {file: Unit() for file in texts if file not in drop_ins}
    for file, unit in units.items():
        unit.read(file, texts[file])
    by_folder = {f"{PurePath(file).name}.d": unit for file, unit in units.items()}
    all_units = list(units.values()) or [Unit()]
    for file in drop_ins:
        folder = PurePath(file).parent.name
        if folder not in by_folder and len(all_units) > 1:
            remedy = "give it with its folder, as in ucarp.service.d/override.conf"
            raise UnreadableFile(
                file, f"this drop-in could belong to several of the units; {remedy}"
            )
        by_folder.get(folder, all_units[0]).read(file, texts[file])
    return all_units


def _find_environment_files(unit: Unit, others: Mapping[str, str]) -> dict[str, str]:
    """Map each ``EnvironmentFile`` of the unit to the file that the user gave for it.

    Files match by name. A renamed file also matches if it is the only candidate, and if its
    variables change the unit's commands.
    """
    names = list(unit.environment_files)
    if len(names) == len(others) == 1:
        ((file, text),) = others.items()
        if list(unit.commands(read_environment_file(file, text))) != list(unit.commands({})):
            return {names[0]: file}
    by_name = {PurePath(file).name: file for file in others}
    return {name: by_name[name] for name in names if name in by_name}
