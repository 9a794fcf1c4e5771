"""Extracts the public names of a Python package, in the style of a stub file."""

import ast
import re
import textwrap
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import NamedTuple

from pages import Entry, Part, gathered, read

DEFINITIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)
# The special methods that are part of a class's interface.
PROTOCOLS = re.compile(r"__(init|call|a?(enter|exit|iter|next)|(get|set|del)item|contains|len|reversed|bool)__")


class Module(NamedTuple):
    file: Path
    lines: list[str]
    tree: ast.Module


@cache
def module(file: Path) -> Module:
    text = read(file)
    return Module(file, text.splitlines(), ast.parse(text))


def file_of(path: Path) -> Path:
    return path / "__init__.py" if path.is_dir() else path.with_suffix(".py")


def name_of(node: ast.stmt) -> str:
    """Returns the name that a statement defines, or an empty string."""
    if isinstance(node, DEFINITIONS):
        return node.name
    if isinstance(node, (ast.Assign, ast.AnnAssign)):
        return ast.unparse(node.targets[0] if isinstance(node, ast.Assign) else node.target)
    return ""


def is_public(name: str) -> bool:
    return bool(PROTOCOLS.fullmatch(name)) or (name.isidentifier() and not name.startswith("_"))


def exported(source: Module) -> list[str]:
    """Returns the names in `__all__`, including conditional additions, or else all public definitions."""
    names: list[str] = []
    for node in ast.walk(source.tree):
        if isinstance(node, (ast.Assign, ast.AugAssign)) and ast.unparse(node).startswith("__all__ "):
            names += ast.literal_eval(node.value)
    return sorted(names) or [name for name in map(name_of, source.tree.body) if is_public(name)]


def definitions(source: Module, name: str) -> Iterator[tuple[Module, ast.stmt]]:
    """Follows a name through the imports of the package. Overloads give several definitions."""
    for node in source.tree.body:
        if name_of(node) == name:
            yield source, node
        elif isinstance(node, ast.ImportFrom) and node.level and node.module:
            origin = file_of(source.file.parents[node.level - 1].joinpath(*node.module.split(".")))
            for alias in node.names:
                if (alias.asname or alias.name) == name:
                    yield from definitions(module(origin), alias.name)


def head(source: Module, node: ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef) -> list[str]:
    """Decorators, signature and docstring."""
    begin = min(it.lineno for it in [node, *node.decorator_list]) - 1
    first = node.body[0]
    if ast.get_docstring(node) is not None:
        return source.lines[begin : first.end_lineno]
    if source.lines[first.lineno - 1][: first.col_offset].strip():
        return source.lines[begin : first.lineno]
    end = min(it.lineno for it in [first, *getattr(first, "decorator_list", [])]) - 1
    lines = [it for it in source.lines[begin:end] if it.strip() and not it.lstrip().startswith("#")]
    return lines if isinstance(node, ast.ClassDef) else [*lines[:-1], f"{lines[-1]} ..."]


def statement(source: Module, node: ast.stmt) -> list[str]:
    """Returns a statement's lines and the comment above them."""
    begin = node.lineno - 1
    while source.lines[begin - 1].lstrip().startswith("#"):
        begin -= 1
    return source.lines[begin : node.end_lineno]


def attributes(source: Module, constructor: ast.FunctionDef) -> Iterator[str]:
    """Yields the public attributes that a constructor sets, typed by their annotations or source parameters."""
    types = {it.arg: it.annotation for it in ast.walk(constructor.args) if isinstance(it, ast.arg)}
    for node in constructor.body:
        owner, _, name = name_of(node).partition(".")
        if owner == "self" and is_public(name) and isinstance(node, (ast.Assign, ast.AnnAssign)):
            kind = node.annotation if isinstance(node, ast.AnnAssign) else types.get(ast.unparse(node.value or node))
            comment = [f"    {it.strip()}" for it in statement(source, node) if it.lstrip().startswith("#")]
            yield "\n".join([*comment, f"    {name}: {ast.unparse(kind) if kind else '...'}"])


def members(source: Module, node: ast.ClassDef, names: list[str]) -> dict[str, list[str]]:
    """Returns a class's public members, including those inherited from classes that are not in `names`."""
    found: dict[str, list[str]] = {}
    for base in (ast.unparse(it).partition("[")[0] for it in node.bases):
        for origin, parent in definitions(source, base):
            if base not in names and isinstance(parent, ast.ClassDef):
                found |= members(origin, parent, names)
    own: dict[str, list[str]] = {}
    for member in node.body:
        if is_public(name := name_of(member)):
            texts = own.setdefault(name, [])
            if isinstance(member, ast.FunctionDef) and name == "__init__":
                texts.extend(attributes(source, member))
            texts.append("\n".join(head(source, member) if isinstance(member, DEFINITIONS) else statement(source, member)))
    return found | own


def shown(source: Module, node: ast.stmt, names: list[str]) -> str:
    if isinstance(node, ast.ClassDef):
        inner = [text for texts in members(source, node, names).values() for text in texts]
        text = "\n\n".join(["\n".join(head(source, node)), *inner])
        return f"{text} ..." if text.endswith(":") else text.replace(":\n\n    ", ":\n    ", ast.get_docstring(node) is None)
    return textwrap.dedent("\n".join(head(source, node) if isinstance(node, DEFINITIONS) else statement(source, node)))


def part(name: str, source: Module) -> Part:
    names = exported(source)
    entries = [Entry(it, shown(origin, node, names)) for it in names for origin, node in definitions(source, it)]
    if lost := set(names) - {it.name for it in entries}:
        raise SystemExit(f"{source.file} exports {sorted(lost)}, whose definitions xtask/reference does not find")
    about = ast.get_docstring(source.tree)
    return Part(name, "\n".join(source.lines[: source.tree.body[0].end_lineno]) if about else "", gathered(entries))


def parts(package: Path) -> list[Part]:
    """The package, and its module `testing` if it has one."""
    files = {package.name: file_of(package), f"{package.name}.testing": file_of(package / "testing")}
    return [part(name, module(file)) for name, file in files.items() if file.exists()]
