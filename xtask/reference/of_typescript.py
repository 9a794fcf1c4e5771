"""Extracts the exports of a TypeScript module."""

import re
from collections.abc import Iterator
from pathlib import Path

from outline import Declaration, declarations, enclosed, overview
from pages import Entry, Part, gathered, read

DECLARED = re.compile(r"export (?:declare |abstract |async )*(class|function|interface|type|const|enum)\*? (\w+)")
FROM_ELSEWHERE = re.compile(r'export (?:type )?(?:\*|\{(.*)\}) from "(\..*)\.js";', re.DOTALL)
PRIVATE = re.compile(r"(?:(?:readonly|static|async|get|set) |\*)*#|private |protected |override name\b")
FIELD = re.compile(r"\s*(?:\w+ )*\w+[?!]?(?::| =)")


def is_internal(declaration: Declaration) -> bool:
    return "@internal" in "".join(declaration.above)


def signature(function: Declaration) -> str:
    *lines, last = function.head()
    return function.shown([*lines, f"{last.removesuffix(';')};"])


def member(declaration: Declaration) -> str:
    if not FIELD.match(declaration.lines[0]):
        return signature(declaration)
    typed, has_value, _ = declaration.lines[0].partition(" = ")
    return declaration.shown([f"{typed};"] if has_value else None)


def shown(declaration: Declaration, kind: str) -> str:
    if kind == "function":
        return signature(declaration)
    if kind == "class":
        public = [it for it in declaration.members() if not PRIVATE.match(it.first) and not is_internal(it)]
        return declaration.shown(enclosed(declaration.head(), [member(it) for it in public]))
    return declaration.shown()


def exports(file: Path) -> Iterator[Entry]:
    for declaration in declarations(read(file).splitlines()):
        if is_internal(declaration):
            continue
        if declared := DECLARED.match(declaration.first):
            is_bare = file.name.endswith(".d.ts")
            yield Entry(declared[2], declaration.shown() if is_bare else shown(declaration, declared[1]))
        elif declaration.first.startswith("declare global"):
            yield Entry("globalThis", declaration.shown())
        elif passed := FROM_ELSEWHERE.match("\n".join(declaration.lines)):
            ending = ".d.ts" if file.name.endswith(".d.ts") else ".ts"
            names = re.findall(r"\w+", passed[1] or "")
            yield from (it for it in exports(file.parent / f"{passed[2]}{ending}") if not names or it.name in names)


def part(name: str, file: Path) -> Part:
    return Part(name, overview(read(file)), gathered(exports(file)))
