"""Lists the breaks of the functions and tables of a module, and draws a sample."""

import ast
import difflib
import hashlib
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

import libcst
from libcst.metadata import MetadataWrapper, PositionProvider

from tools.mutate import operators


@dataclass(frozen=True)
class Break:
    """One change of one function or table."""

    name: str
    """Identifies the break, and stays the same when other functions change."""
    path: Path
    line: int
    module: libcst.Module
    old: libcst.CSTNode
    new: libcst.CSTNode
    table: str
    """The name of the broken constant. Empty for a break of a function."""

    def source(self) -> str:
        """Return the text of the broken module."""
        broken = self.module.deep_replace(self.old, self.new)
        assert isinstance(broken, libcst.Module)
        return broken.code

    def diff(self) -> str:
        """Return the lines that the break removes and adds."""
        lines = difflib.unified_diff(self.module.code.split("\n"), self.source().split("\n"), n=0)
        return "\n".join(line for line in list(lines)[2:] if not line.startswith("@@"))

    def reached_lines(self) -> Iterable[int]:
        """Return the lines of the statement with the break, or those that use the broken table."""
        nodes = list(ast.walk(ast.parse(self.module.code)))
        if self.table:
            return {
                one.lineno for one in nodes if isinstance(one, ast.Name) and one.id == self.table
            }
        statements = (
            range(node.lineno, (node.end_lineno or node.lineno) + 1)
            for node in nodes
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
        functions = (
            (name, "", operators.of_code(one.body)) for name, one in _functions(module.body)
        )
        tables = ((name, name, operators.of_table(one)) for name, one in _constants(module))
        for name, table, changes in (*functions, *tables):
            if names and set(names.split(",")).isdisjoint(name.split(".")):
                continue
            for old, new in changes:
                change = f"{path} {name} {module.code_for_node(old)} {module.code_for_node(new)}"
                repeats[change] += 1
                digest = _digest(f"{change} {repeats[change]}")
                yield Break(digest, path, positions[old].start.line, module, old, new, table)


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


def _constants(module: libcst.Module) -> Iterator[tuple[str, libcst.CSTNode]]:
    for line in module.body:
        match line.body[0] if isinstance(line, libcst.SimpleStatementLine) else None:
            case (
                libcst.Assign(
                    targets=[libcst.AssignTarget(target=libcst.Name(value=name))], value=value
                )
                | libcst.AnnAssign(target=libcst.Name(value=name), value=value)
            ) if name.isupper() and value is not None:
                yield name, value


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:10]
