"""Answers the import of an old module or name with what the table names.

The guardian loads this module too, so it imports only what Python needs for any import.
"""

__all__ = ["OldImportFinder"]

import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType

from carp_compat.old_imports import MOVED_MODULES, MOVED_NAMES


class OldImportFinder:
    """An entry of ``sys.meta_path``. It leaves all modules that are not in the table to the other finders."""

    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None, /
    ) -> ModuleSpec | None:
        """How to load ``fullname``, if it or one of its names has moved."""
        if fullname not in MOVED_MODULES and fullname not in MOVED_NAMES:
            return None
        spec = PathFinder.find_spec(fullname, path, target)
        if spec is None or spec.loader is None:
            return ModuleSpec(fullname, _GoneModuleLoader())  # type: ignore[arg-type]  # importlib.abc would cost the guardian memory
        # The module is still there. Its loader knows whether that is source or bytecode, so only the empty module is ours.
        vars(spec.loader)["create_module"] = _create_module
        return spec


class _GoneModuleLoader:
    """Loads a module that has no file any more."""

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        return _module_with_old_names(spec.name)

    def exec_module(self, module: ModuleType) -> None:
        old = module.__name__
        if old in MOVED_NAMES:
            return
        # It has moved whole. Both names then mean one object, so that a program that patches the old one changes the new one.
        _report(old, MOVED_MODULES[old])
        sys.modules[old] = import_module(MOVED_MODULES[old])


def _create_module(spec: ModuleSpec) -> ModuleType | None:
    """None stands for an ordinary module. The loader of a zip archive also loads modules that are not in the table."""
    return _module_with_old_names(spec.name) if spec.name in MOVED_NAMES else None


def _module_with_old_names(old: str) -> ModuleType:
    """An empty module that asks the table for each name that it lacks."""
    module = ModuleType(old)
    vars(module)["__getattr__"] = lambda name: _look_up(old, name)
    return module


def _look_up(old: str, name: str) -> object:
    moved = MOVED_NAMES.get(old, {})
    successor = MOVED_MODULES.get(old)
    if name == "__all__":
        kept = import_module(successor).__all__ if successor else []
        return sorted({*kept, *moved})
    if name in moved:
        place = moved[name]
    elif successor and not name.startswith("__"):
        place = f"{successor}:{name}"
    else:
        raise AttributeError(f"module {old!r} has no attribute {name!r}")
    _report(f"{old}:{name}", place)
    new_module, _, new_name = place.partition(":")
    return getattr(import_module(new_module), new_name)


def _report(old: str, new: str) -> None:
    """Log the new place. A DeprecationWarning would end the programs that turn warnings into errors."""
    import logging

    logging.getLogger("carp_compat").info("%s is an old name: import %s instead", old, new)
