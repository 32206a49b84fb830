"""Lists the breaks that mutmut offers for the bodies of functions, and draws a sample."""

import ast
import difflib
import hashlib
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

import libcst
from libcst.metadata import MetadataWrapper, PositionProvider
from mutmut.mutation.mutators import mutation_operators

_REDUNDANT_OPERATORS = ("string.lower", "string.upper")
"""A third operator already changes each string."""


@dataclass(frozen=True)
class Break:
    """One change of one function."""

    name: str
    """Identifies the break, and stays the same when other functions change."""
    path: Path
    line: int
    module: libcst.Module
    old: libcst.CSTNode
    new: libcst.CSTNode

    def source(self) -> str:
        """Return the text of the broken module."""
        broken = self.module.deep_replace(self.old, self.new)
        assert isinstance(broken, libcst.Module)
        return broken.code

    def diff(self) -> str:
        """Return the lines that the break removes and adds."""
        lines = difflib.unified_diff(self.module.code.split("\n"), self.source().split("\n"), n=0)
        return "\n".join(line for line in list(lines)[2:] if not line.startswith("@@"))

    def statement_lines(self) -> range:
        """Return the lines of the innermost statement that contains the break."""
        statements = (
            range(node.lineno, (node.end_lineno or node.lineno) + 1)
            for node in ast.walk(ast.parse(self.module.code))
            if isinstance(node, ast.stmt)
        )
        return min((lines for lines in statements if self.line in lines), key=len)


def find(target: str) -> Iterator[Break]:
    """Yield the breaks of a folder, of a file, or of ``FILE:NAME,NAME`` (functions or classes)."""
    location, _, names = target.partition(":")
    root = Path(location)
    for path in sorted(root.rglob("*.py")) if root.is_dir() else [root]:
        wrapper = MetadataWrapper(libcst.parse_module(path.read_text()))
        positions = wrapper.resolve(PositionProvider)
        module = wrapper.module
        repeats: Counter[str] = Counter()
        for name, function in _functions(module.body):
            if names and set(names.split(",")).isdisjoint(name.split(".")):
                continue
            for old, new in _changes(function.body):
                change = f"{path} {name} {module.code_for_node(old)} {module.code_for_node(new)}"
                repeats[change] += 1
                digest = _digest(f"{change} {repeats[change]}")
                yield Break(digest, path, positions[old].start.line, module, old, new)


def sample(breaks: Iterable[Break], count: int, seed: int) -> list[Break]:
    """Draw random breaks. Unlike ``random.sample``, this draws most of them again after an edit."""
    return sorted(breaks, key=lambda one: _digest(f"{seed} {one.name}"))[:count]


def _functions(
    statements: Iterable[libcst.CSTNode], prefix: str = ""
) -> Iterator[tuple[str, libcst.FunctionDef]]:
    for node in statements:
        if isinstance(node, libcst.FunctionDef):
            yield prefix + node.name.value, node
        elif isinstance(node, libcst.ClassDef):
            yield from _functions(node.body.body, f"{prefix}{node.name.value}.")


def _changes(node: libcst.CSTNode) -> Iterator[tuple[libcst.CSTNode, libcst.CSTNode]]:
    if isinstance(node, libcst.Annotation):
        return
    for node_type, name, operator in mutation_operators:
        if isinstance(node, node_type) and name not in _REDUNDANT_OPERATORS:
            yield from ((node, new) for new in operator(node))
    for child in node.children:
        yield from _changes(child)


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:10]
