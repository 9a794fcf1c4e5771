"""A generated record distinguishes null from an omitted field, which gets the machine's default."""

import json
import pickle
import subprocess
import sys
from dataclasses import asdict, dataclass, replace
from importlib import import_module

import pytest
from generated_clients import BUILD_GO, ROOT, environment, generate

FIELDS = {"name": {"type": "string"}, "remind-in": {"anyOf": [{"type": "integer"}, {"type": "null"}]}, "tag": {}}


@pytest.fixture
def patient(tmp_path, monkeypatch):
    record = {"type": "object", "title": "Patient", "properties": FIELDS}
    method = {"name": "save", "kind": "command", "params": [{"name": "patient", "type": record}]}
    (tmp_path / "schema.json").write_text(json.dumps({"methods": [method]}))
    monkeypatch.syspath_prepend(ROOT / "clients/python")
    monkeypatch.syspath_prepend(tmp_path)
    generate(tmp_path, "clinic", "python", "clinic.py", "--schema", "schema.json")
    yield import_module("clinic").Patient
    del sys.modules["clinic"]


def test_none_is_null_and_an_omitted_field_selects_the_default(patient):
    assert patient()._json() == patient(name=None)._json() == {}
    assert patient(remind_in=None)._json() == {"remind-in": None}
    assert replace(patient(tag=None), name="ann")._json() == {"name": "ann", "tag": None}
    assert replace(patient(), name="ann")._json() == {"name": "ann"}
    assert replace(replace(patient(), remind_in=2), remind_in=None)._json() == {"remind-in": None}


def test_a_received_record_is_sent_back_unchanged(patient):
    for data in {}, {"remind-in": None}, {"remind-in": 2, "tag": None}:
        received = pickle.loads(pickle.dumps(patient._read(data)))
        assert replace(received, name="ann")._json() == data | {"name": "ann"}


def test_subclasses_keep_their_constructors(patient):
    @dataclass(frozen=True)
    class Validated(patient):
        def __post_init__(self):
            assert self.name

    class Custom(patient):
        def __init__(self, name, **others):
            super().__init__(name=name, **others)

    for cls in Validated, Custom:
        assert replace(cls(name="ann"), name="bo")._json() == {"name": "bo"}


def test_the_record_keeps_its_fields_and_types(patient, tmp_path):
    assert patient() == patient(remind_in=None)
    assert vars(patient()) == asdict(patient())
    assert tuple(asdict(patient())) == ("name", "remind_in", "tag")
    (tmp_path / "use.py").write_text("import clinic, dataclasses\ndataclasses.replace(clinic.Patient(), name='ann')")
    command = ["mypy", "--strict", "--follow-imports=silent", "--cache-dir=../mypy", "use.py", "clinic.py"]
    subprocess.run(command, cwd=tmp_path, env=environment(tmp_path), check=True)


GO_PROGRAM = """package main

import (
	"fmt"
	"os"

	coracle "coracle.dev/client"
)

func main() {
	for _, text := range os.Args[1:] {
		var patient Patient
		if err := coracle.Unmarshal([]byte(text), &patient); err != nil {
			panic(err)
		}
		patient.Name, patient.RemindIn = nil, nil
		data, _ := coracle.Marshal(SaveArgs{Patient: patient})
		fmt.Println(string(data))
	}
}
"""


def test_a_go_record_sends_null_for_a_received_field(tmp_path):
    record = {"type": "object", "title": "Patient", "properties": FIELDS | {"MarshalJSON": {}}}
    method = {"name": "save", "kind": "command", "params": [{"name": "patient", "type": record}]}
    (tmp_path / "schema.json").write_text(json.dumps({"methods": [method]}))
    generate(tmp_path, "clinic", "go", "clinic.go", "--schema", "schema.json", "--package", "main")
    (tmp_path / "main.go").write_text(GO_PROGRAM)
    script = BUILD_GO + 'gofmt -d clinic.go; CGO_ENABLED=0 go vet .; ./driver "$@"'
    received = [{}, {"name": "ann", "remind-in": None}, {"remind-in": 2, "tag": 2**64 + 1}, {"tag": None}]
    command = ["sh", "-ec", script, "sh", *map(json.dumps, received)]
    lines = subprocess.check_output(command, cwd=tmp_path, env=environment(tmp_path)).splitlines()
    sent = [json.loads(line)["patient"] for line in lines]
    assert sent == [{}, {"remind-in": None}, {"remind-in": None, "tag": 2**64 + 1}, {"tag": None}]
