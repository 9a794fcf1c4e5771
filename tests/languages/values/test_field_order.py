"""Positional fields of a generated record keep their meaning, but are reported where the declared order differs."""

import copy
import dataclasses
import inspect
import json
import pickle
import re
import subprocess
import sys
from importlib import import_module

import pytest
from cases import LANGUAGES
from generated_clients import BUILD_GO, MODES, ROOT, environment, generate

pytestmark = pytest.mark.filterwarnings("error::UserWarning")

# The fields in their declared order. A question mark makes a field optional.
RECORDS = {
    "Posting": "debit credit",
    "Span": "start? end?",
    "Transfer": "amount to by",
    "Note": "author? text",
    "Job": "name attempts?",
}


def parameter(title, fields):
    properties = {name.rstrip("?"): {"type": "string"} for name in fields.split()}
    required = [name for name in fields.split() if not name.endswith("?")]
    return {"name": title, "type": {"type": "object", "title": title, "properties": properties, "required": required}}


@pytest.fixture
def folder(tmp_path, monkeypatch):
    method = {"name": "post", "kind": "command", "params": [parameter(*record) for record in RECORDS.items()]}
    (tmp_path / "schema.json").write_text(json.dumps({"methods": [method]}))
    monkeypatch.syspath_prepend(ROOT / "clients/python")
    monkeypatch.syspath_prepend(tmp_path)
    yield tmp_path
    sys.modules.pop("books", None)


@pytest.fixture(params=MODES)
def books(request, folder):
    generate(folder, "books", "python", "books.py", "--schema", "schema.json", *MODES[request.param])
    return import_module("books")


def test_moved_fields_warn_at_the_call_and_keep_their_positions(books):
    for title, names in ("Posting", "credit debit"), ("Span", "end"), ("Transfer", "amount by to"), ("Note", "text"):
        with pytest.warns(UserWarning, match=f"positional fields of {title}") as warned:
            record = getattr(books, title)(*names.split())
        assert [getattr(record, name) for name in names.split()] == names.split()
        assert warned[0].filename == __file__


def test_a_positional_pattern_warns(books):
    def unpack(posting):
        match posting:
            case books.Posting(first, second):
                return first, second

    with pytest.warns(UserWarning, match="credit, debit"):
        assert unpack(books.Posting(debit="cash", credit="sales")) == ("sales", "cash")


def test_unambiguous_uses_do_not_warn(books):
    assert books.Job("paint", "3").attempts == "3"
    transfer = books.Transfer("7", to="ann", by="bob")
    assert transfer == dataclasses.replace(transfer) == copy.deepcopy(transfer) == pickle.loads(pickle.dumps(transfer))
    assert list(inspect.signature(books.Transfer).parameters) == ["amount", "by", "to"]


def test_the_type_checker_refuses_only_moved_fields(books, folder):
    wrong = ['Posting("a", "b")', 'Span("a")', 'Transfer("a", "b", "c")', 'Note("a")']
    right = ['Posting(debit="a", credit="b")', 'Transfer("a", to="b", by="c")', 'Job("a", "b")']
    lines = ["from books import *", *wrong, *right]
    (folder / "use.py").write_text("\n".join(lines))
    command = ["mypy", "--strict", "--follow-imports=silent", "--cache-dir=../mypy", "use.py", "books.py"]
    report = subprocess.run(command, cwd=folder, env=environment(folder), capture_output=True, text=True, check=False)
    errors = re.findall(r"(\w+)\.py:(\d+): error", report.stdout)
    assert set(errors) == {("use", str(lines.index(line) + 1)) for line in wrong}, report


def test_an_unkeyed_go_literal_compiles_and_fails_go_vet(folder):
    generate(folder, "books", "go", "books/books.go", "--schema", "schema.json")
    program = 'package main\nimport "driver/books"\nfunc main() { println(books.Posting{"first", "second"}.Credit) }'
    (folder / "main.go").write_text(program)
    command = ["sh", "-ec", BUILD_GO + "./driver; CGO_ENABLED=0 go vet ."]
    report = subprocess.run(command, cwd=folder, env=environment(folder), capture_output=True, text=True, check=False)
    assert "first\n" in report.stderr and "Posting struct literal uses unkeyed fields" in report.stderr


def test_with_exact_types_the_go_compiler_refuses_only_moved_fields(folder):
    generate(folder, "books", "go", "books.go", "--schema", "schema.json", "--exact-types", "--package", "main")
    literals = ['Posting{"a", "b"}', 'Posting{Debit: "a", Credit: "b"}', 'Job{"a", nil}']
    (folder / "main.go").write_text("\nvar _ = ".join(["package main", *literals]))
    command = ["sh", "-ec", BUILD_GO]
    report = subprocess.run(command, cwd=folder, env=environment(folder), capture_output=True, text=True, check=False)
    assert set(re.findall(r"\w+\.go:\d+", report.stderr)) == {"main.go:2"}, report


@pytest.mark.parametrize("machine", LANGUAGES)
def test_the_declared_order_passes_through_the_node(machine, folder):
    """The sample's fields are all optional, so `required` does not reveal their order."""
    generate(folder, machine, "python", "books.py")
    echo = getattr(import_module("books"), machine.title()).echo
    sample = inspect.get_annotations(echo, eval_str=True)["value"]
    with pytest.warns(UserWarning, match="positional fields"):
        sample(None)
