"""Checks that each library page declares all public names of its library.

The generators parse sources without a compiler, so they can overlook unfamiliar syntax. This module deliberately shares
no parsing code with them: it finds names with simpler patterns that need not understand a whole declaration.
"""

import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from of_headers import ZIG_HOOKS
from pages import ROOT, read

SDKS, CLIENTS = ROOT / "guest-sdk", ROOT / "clients"
# The rest of a top-level declaration: everything up to the next line that starts another declaration.
BODY = r"(.*\n(?:(?:[ \t){>].*|where)?\n)*)"
RUST_HIDDEN = r'^( *)#\[(?:doc\(hidden\)|cfg\(test\)|cfg\(feature = "fuzzing"\))\]\n(?:\1[#/].*\n)*.*\n(?:\1 .*\n|\n)*'
RUST_ITEM = r"pub (?:(?:const|async|unsafe|fn|struct|enum|trait|type|static|mod) )+(\w+)"


class Name(NamedTuple):
    """A public name. A member is required only if its owner, the enclosing type, is exported."""

    name: str
    owner: str = ""


def find(pattern: str, text: str) -> list[str]:
    return re.findall(pattern, text, re.MULTILINE)


def join_sources(files: Iterable[Path]) -> str:
    return "\n".join(map(read, sorted(files)))


def listed_names(pattern: str, text: str) -> Iterator[Name]:
    """Yields the names that import or export lists bind, such as `a` and `c` for `a, b as c`."""
    for names in find(pattern, text):
        yield from map(Name, find(r"(\w+)\s*(?:[,})]|\Z)", names))


def member_names(owner_pattern: str, member_pattern: str, text: str) -> Iterator[Name]:
    for owner, body in re.findall(owner_pattern + BODY, text, re.MULTILINE):
        yield from (Name(name, owner) for name in find(member_pattern, body))


def python_names(package: Path) -> Iterator[Name]:
    roots = join_sources([package / "__init__.py", *package.glob("testing/__init__.py")])
    yield from listed_names(r"^from \.\S+ import (\([^)]*\)|.*)", roots)
    yield from map(Name, find(r"^(?:class|def|async def) ([A-Za-z]\w*)", roots))
    modules = find(r"^from \.(\w+) import", roots)
    sources = join_sources(file for file in package.rglob("*.py") if file.stem in modules)
    yield from member_names(r"^class (\w+)", r"^    (?:async )?def ([a-z]\w*)", sources)


def javascript_names(entry_points: list[Path], modules: Iterable[Path]) -> Iterator[Name]:
    roots = join_sources(entry_points)
    yield from listed_names(r"^export (?:type )?\{([^}]*)\}", roots)
    yield from map(Name, find(r"^export (?:async )?(?:class|function\*?|const|let|interface|type) (\w+)", roots))
    sources = re.sub(r"@internal[\s\S]*?\*/\n.*", "", join_sources(modules))
    yield from member_names(r"^export class (\w+)", r"^  (?:\w+ )*\*?(?!constructor)([a-z]\w*)[(<]", sources)


def go_names(module: Path) -> Iterator[Name]:
    for file in module.rglob("*.go"):
        text = read(file)
        if file.name.endswith("_test.go") or "internal" in file.relative_to(module).parts:
            continue
        if find(r"^package main$", text):
            continue
        yield from map(Name, find(r"^(?:func|type|var|const) ([A-Z]\w*)", text))
        for group in find(r"^(?:type|var|const) \(" + BODY, text):
            yield from map(Name, find(r"^\t([A-Z]\w*)", group))
        yield from member_names(r"^type ([A-Z]\w*)", r"^\t([A-Z]\w*)", text)
        yield from member_names(r"^func \((?:\w+ )?\*?(\w+)", r"\A[^)]*\) ([A-Z]\w*)", text)


def rust_source(file: Path) -> str:
    return re.sub(RUST_HIDDEN, "", read(file), flags=re.MULTILINE)


def rust_exports(file: Path) -> Iterator[Name]:
    text = rust_source(file)
    yield from listed_names(r"^pub use ([^;]*);", text)
    yield from map(Name, find(r"^(?!pub mod \w+;)" + RUST_ITEM, text))
    directory = file.parent if file.name == "lib.rs" else file.with_suffix("")
    for module in find(r"^pub mod (\w+);", text) + find(r"^pub use ([\w:]+)::\*;", text):
        yield from rust_exports(directory / f"{module.replace('::', '/')}.rs")


def rust_names(directory: Path) -> Iterator[Name]:
    # Re-exporting a hidden item does not make the item visible.
    hidden = find(r"^#\[doc\(hidden\)\]\n(?:#.*\n)*" + RUST_ITEM, join_sources(directory.rglob("*.rs")))
    yield from (export for export in rust_exports(directory / "lib.rs") if export.name not in hidden)
    for text in map(rust_source, directory.rglob("*.rs")):
        yield from map(Name, find(r"^#\[macro_export\]\nmacro_rules! ([a-z]\w*)", text))
        yield from member_names(r"^impl(?:<.*?>)? (?:\w+::)*(\w+)", "^    " + RUST_ITEM, text)
        yield from member_names(r"^pub struct (\w+)", r"^    pub (\w+):", text)
        yield from member_names(r"^pub enum (\w+)", r"^    ([A-Z]\w*)", text)
        yield from member_names(r"^pub trait (\w+)", r"^    (?:fn|type|const) (\w+)", text)


def header_names(language: str, pattern: str) -> Iterator[Name]:
    """Headers have no visibility rules, so a name counts as public if a template or the guide uses it."""
    users = [*(SDKS / language).glob(f"templates/*.{language}"), ROOT / f"docs/authors/{language}.md"]
    return map(Name, find(pattern, join_sources(users)))


def zig_names() -> Iterator[Name]:
    sources = join_sources(SDKS / "zig" / name for name in ("coracle.zig", "coracle_store.zig"))
    return (Name(name) for name in find(r"^pub (?:inline )?(?:fn|const|var) (\w+)", sources) if name not in ZIG_HOOKS)


def public_names() -> dict[str, Iterator[Name]]:
    """Returns the names that each page must declare."""
    javascript = [SDKS / "javascript/coracle.js", SDKS / "javascript/coracle/testing.js"]
    declarations = [file.with_suffix(".d.ts") for file in javascript]
    typescript = CLIENTS / "typescript/src"
    return {
        "python-sdk.md": python_names(SDKS / "python/coracle"),
        "javascript-sdk.md": javascript_names(javascript + declarations, declarations),
        "go-sdk.md": go_names(SDKS / "go"),
        "rust-sdk.md": rust_names(SDKS / "rust/src"),
        "c-sdk.md": header_names("c", r"\b((?:CORACLE|coracle_|json_)\w*)\("),
        "cpp-sdk.md": header_names("cpp", r"(?:coracle::(?:store::)?|\b(?=CORACLE))(\w+)"),
        "zig-sdk.md": zig_names(),
        "python-client.md": python_names(CLIENTS / "python/coracle_client"),
        "typescript-client.md": javascript_names([typescript / "index.ts"], typescript.rglob("*.ts")),
        "go-client.md": go_names(CLIENTS / "go"),
        "rust-client.md": rust_names(ROOT / "host/crates/client/src"),
    }


def declared_names(page: str) -> dict[str, set[str]]:
    """Maps each entry's heading to the identifiers in its code, and the empty string to the top-level names."""
    code = re.sub(r'"""[\s\S]*?"""|/\*\*[\s\S]*?\*/|//.*', "", page)
    declared: dict[str, set[str]] = {"": set(find(r"^### `(\w+)", page))}
    for heading, text in re.findall(r"^##+ `(.*)`\n((?:(?!##+ `).*\n)*)", code, re.MULTILINE):
        # Header files and Go's grouped declarations have no heading for each name.
        is_group = heading in ("Constants", "Variables") or heading.endswith((".h", ".hpp"))
        declared.setdefault("" if is_group else heading, set()).update(find(r"\w+", text))
    return declared


def missing_names(pages: dict[str, str]) -> Iterator[str]:
    """Yields a line for each public name that the library pages lack."""
    libraries = public_names()
    for file, page in pages.items():
        names, declared = sorted(set(libraries[file])), declared_names(page)
        if not names:
            raise SystemExit(f"{file}: found no public names; update the paths in xtask/reference/completeness.py")
        for name, owner in names:
            if owner in declared and name not in declared[owner]:
                yield f"{file}: {owner}.{name}" if owner else f"{file}: {name}"
