"""A generated record takes its fields only by name, so their order cannot swap two values."""

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

import pytest
from generated_clients import BUILD_GO, ROOT, environment, generate


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    fields = {"debit": {"type": "string"}, "credit": {"type": "string"}}
    record = {"type": "object", "title": "Posting", "properties": fields, "required": [*fields]}
    method = {"name": "post", "kind": "command", "params": [{"name": "posting", "type": record}]}
    (tmp_path / "schema.json").write_text(json.dumps({"methods": [method]}))
    monkeypatch.syspath_prepend(ROOT / "clients/python")
    monkeypatch.syspath_prepend(tmp_path)
    yield tmp_path
    sys.modules.pop("books", None)


def test_python_refuses_positional_fields_and_patterns(folder: Path) -> None:
    generate(folder, "books", "python", "books.py", "--schema", "schema.json")
    books = import_module("books")
    posting = books.Posting(debit="cash", credit="sales")
    assert posting._json() == {"debit": "cash", "credit": "sales"}
    with pytest.raises(TypeError, match="positional"):
        books.Posting("cash", "sales")
    with pytest.raises(TypeError, match="positional"):
        match posting:
            case books.Posting(_, _):
                pass


def test_go_refuses_an_unkeyed_literal(folder: Path) -> None:
    generate(folder, "books", "go", "books.go", "--schema", "schema.json", "--exact-types", "--package", "main")
    literals = ['Posting{"a", "b"}', 'Posting{Debit: "a", Credit: "b"}']
    (folder / "main.go").write_text("\nvar _ = ".join(["package main", *literals]))
    command = ["sh", "-ec", BUILD_GO]
    report = subprocess.run(command, cwd=folder, env=environment(folder), capture_output=True, text=True, check=False)
    assert set(re.findall(r"\w+\.go:\d+", report.stderr)) == {"main.go:2"}, report
