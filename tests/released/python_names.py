"""Lists the Python names that the packages on the module path export, as pairs of a place and a word."""

import ast
import functools
import importlib
import inspect
import sys
from pathlib import Path

from carp_compat.old_imports import MOVED_MODULES, MOVED_NAMES

PROGRAMS = ("carp_common", "carp_sidecar", "carp_agent", "carp_detour", "carp_operator")


def library():
    """The names that carp_protocol exports, and the public members of its classes.

    A function has its parameters in brackets.
    """
    for place, name, exported in _exported("carp_protocol"):
        module = place.removeprefix("carp_protocol.")
        yield module, name + _parameters(exported)
        yield from ((f"{module}.{name}", member) for member in _members(exported))


def exports():
    """The functions and classes that the modules of the programs export, each with its parameters."""
    for package in PROGRAMS:
        for place, name, exported in _exported(package):
            if callable(exported):
                yield place, name + _parameters(exported)


def members():
    """The public methods and attributes of the classes that the modules of the programs export."""
    for package in PROGRAMS:
        for place, name, exported in _exported(package):
            yield from ((f"{place}.{name}", member) for member in _members(exported))


def all_names():
    """Every public name of every module, also those of constants."""
    for package in ("carp_protocol", *PROGRAMS):
        for place, name, _ in _exported(package):
            yield place, name


def _exported(package):
    """Module, name and object of all that can be imported from a package, also under an old name."""
    folder = Path(importlib.import_module(package).__file__).parent
    files = [path.relative_to(folder.parent).with_suffix("") for path in folder.rglob("*.py")]
    present = {".".join(file.parts).removesuffix(".__init__") for file in files}
    old = {place for place in (*MOVED_MODULES, *MOVED_NAMES) if place.startswith(f"{package}.")}
    for place in sorted(present | old):
        module = importlib.import_module(place)
        for name in sorted({*getattr(module, "__all__", vars(module)), *MOVED_NAMES.get(module.__name__, ())}):
            if name == "__version__" or not name.startswith("_"):
                yield place, name, getattr(module, name)


def _members(exported):
    """The public members of a class, each method with its parameters. Nothing for other objects."""
    bases = exported.__mro__ if inspect.isclass(exported) else ()
    for base in bases:
        if base.__module__.startswith("carp_"):
            for member in (*vars(base), *inspect.get_annotations(base), *_instance_attributes(base)):
                if not member.startswith("_"):
                    yield member + _parameters(getattr(exported, member, None))


def _instance_attributes(owner):
    """The attributes of ``self`` that the methods of a class set."""
    return _assignments(owner.__module__).get(owner.__name__, ())


@functools.cache
def _assignments(module):
    tree = ast.parse(inspect.getsource(importlib.import_module(module)))
    return {
        definition.name: {node.attr for node in ast.walk(definition) if _sets_an_attribute(node)}
        for definition in tree.body
        if isinstance(definition, ast.ClassDef)
    }


def _sets_an_attribute(node):
    return isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store) and ast.unparse(node.value) == "self"


def _signature(function):
    if sys.version_info < (3, 14):
        return inspect.signature(function)
    # Python 3.14 evaluates annotations late, when a method such as ``list`` hides the type of that name.
    return inspect.signature(function, annotation_format=importlib.import_module("annotationlib").Format.STRING)


def _parameters(exported):
    """As in "(a,b=,*,c)", where b has a default. Empty for anything but our own functions and constructors."""
    if not (inspect.isroutine(exported) or inspect.isclass(exported)) or hasattr(exported, "__members__"):
        return ""
    try:
        parameters = _signature(exported).parameters.values()
    except (TypeError, ValueError):
        return ""
    bare = [parameter.replace(annotation=parameter.empty) for parameter in parameters]
    bare = [
        parameter if parameter.default is parameter.empty else parameter.replace(default=None) for parameter in bare
    ]
    return str(inspect.Signature(bare)).replace("=None", "=").replace(" ", "")
