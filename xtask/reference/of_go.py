"""Extracts the exports of the packages in a Go module."""

import re
from collections.abc import Iterator
from pathlib import Path

from outline import Declaration, declarations, enclosed
from pages import Entry, Part, gathered, read

FUNCTION = re.compile(r"func (?:\((?:\w+ )?\*?([A-Z]\w*)(?:\[.*?\])?\) )?([A-Z]\w*)")
NAMED = re.compile(r"(type|var|const) ([A-Z]\w*)")


def public(members: list[Declaration]) -> list[str]:
    return [it.shown() for it in members if it.first.lstrip("*")[0].isupper()]


def entries(source: list[Declaration]) -> Iterator[Entry]:
    """Types come before functions, so that each stands above its methods."""
    for it in source:
        if named := NAMED.match(it.first):
            is_compound = named[1] == "type" and it.first.endswith("{")
            shown = public(it.members())
            shown += ["\t// unexported members"] * (len(shown) < len(it.members()))
            yield Entry(named[2], it.shown(enclosed(it.head(), shown, "\n") if is_compound else None))
        elif it.first in ("var (", "const (") and (members := public(declarations(it.lines[1:-1]))):
            yield Entry("Variables" if "var" in it.first else "Constants", it.shown([it.first, *members, ")"]))
    for it in source:
        if function := FUNCTION.match(it.first):
            yield Entry(function[1] or function[2], it.shown(it.head()))


def parts(module: Path) -> list[Part]:
    """Lists the importable packages, which excludes programs."""
    found = []
    for folder in sorted({file.parent for file in module.rglob("*.go")}):
        files = sorted(file for file in folder.glob("*.go") if not file.name.endswith("_test.go"))
        source = [it for file in files for it in declarations(read(file).splitlines())]
        clauses = [it for it in source if it.first.startswith("package ")]
        if clauses and clauses[0].first != "package main" and "internal" not in folder.relative_to(module).parts:
            about = next((it for it in clauses if it.shown().startswith("// Package")), clauses[0])
            found.append(Part(clauses[0].first.removeprefix("package "), about.shown(), gathered(entries(source))))
    return found
