"""Takes each case through the generated clients of each machine.

A driver in clients/ answers each line of JSON with one line. The request's `verb` is one of these:

- `result`, `event`: read the `field` of the stored sample, or of the event after `index`. Answer its `type` and `json`.
- `argument`: read the field of the stored sample, and pass that value to `echo`.
- `invalid`: pass the value `json` to `echo`.
- `unsendable`: pass a value of the client's language that JSON cannot represent.
"""

import json
import math
import re

import pytest
from cases import CASES, LANGUAGES, Case, meaning
from generated_clients import TOOLCHAINS, Driver
from hosts import CallFailed, Node

VALID = [(machine, case) for machine in LANGUAGES for case in CASES if case.fits(machine)]
# A generated record has only the fields that its machine declares.
DECLARED = {(machine, case.field) for machine, case in VALID}
INVALID = [
    (machine, case)
    for machine in LANGUAGES
    for case in CASES
    if not case.fits(machine) and (machine, case.field) in DECLARED
]

# Patterns for the native types in Python, TypeScript and Go. See docs/authors/generated-clients.md.
NATIVE_TYPES = {
    "text": ("str", "String", "string"),
    "flag": ("bool", "Boolean", "bool"),
    "integer": ("int", "Number", "int64"),
    "big": ("int", "BigInt", "big.Int"),
    "real": ("float", "Number", "float64"),
    "blob": ("bytes", "Uint8Array", r"\[\]uint8"),
    "time": ("datetime", "Date", "time.Time"),
    "instant": ("datetime", "Date", "time.Time"),
    "duration": ("timedelta", "Number", "time.Duration"),
    "day": ("date", "String", "time.Time"),
    "amount": ("Decimal", "String", "coracle.Decimal"),
    "uuid": ("UUID", "String", "coracle.UUID"),
    "colour": ("Colour", "String", ".*Colour"),
    "reals": ("list", "Array", r".*List\[float64\]"),
    "tags": ("set", "Set", r".*List\[string\]"),
    "pair": ("tuple", "Array", r".*Tuple2\[int64,int64\]"),
    "counts": ("dict( of str)?", "Object", r".*Map\[int64\]"),
    "names": ("dict of int", "Map of number", r".*MapOf\[int64,string\]"),
    "line": (".*Line_?", "Object", ".*Line_?"),
}
# Where a machine's schema declares a more general type.
GENERAL_TYPES = {
    **{(machine, field): NATIVE_TYPES["text"] for machine in ("go", "javascript") for field in ("day", "uuid")},
    **{(machine, "big"): NATIVE_TYPES["integer"] for machine in ("python", "rust")},
    ("go", "pair"): ("list", "Array", r".*List\[int64\]"),
}
UNSENDABLE = {
    "python": ["real", "reals", "amount", "text"],
    "typescript": ["real", "reals", "time", "counts"],
    "go": ["real", "reals", "text", "counts", "time", "instant"],
}


@pytest.fixture(scope="module", params=TOOLCHAINS)
def driver(request, tmp_path_factory):
    started = Driver(request.param, tmp_path_factory.mktemp(request.param))
    yield started
    started.process.communicate()


def prepare(machine, case):
    """Stores and emits the value without a generated client, so that two conversion errors cannot cancel each other."""
    node = Node(machine)
    for method in "store", "echo":
        node.call(method, f'{{"value":{{"{case.field}":{case.json}}}}}')
    return node


def expected_value(client, machine, case):
    if case.field == "real":
        return float(case.expected(machine))
    # A duration in TypeScript is a float, which holds nanoseconds.
    if (client, case.field) == ("typescript", "duration"):
        return case.expected(machine)
    return case.expected(machine, "javascript" if client == "typescript" else client)


def expected_type(client, machine, case):
    if client == "typescript" and case.field in ("integer", "big") and abs(int(case.json)) > 2**53:
        return "BigInt"
    types = GENERAL_TYPES.get((machine, case.field), NATIVE_TYPES[case.field])
    return dict(zip(TOOLCHAINS, types))[client]


def exceeds_go_type(machine, case):
    if case.field == "big":
        is_int64 = (machine, "big") in GENERAL_TYPES
        return is_int64 and abs(int(case.json)) >= 2**63
    return case.field == "real" and isinstance(json.loads(case.json), str)


def check_unreadable(driver, machine, case):
    node = prepare(machine, case)
    for verb in "result", "event":
        # An error may quote the whole reply, so a name in quotation marks does not count.
        with pytest.raises(CallFailed, match=rf"\b{case.field}[: ]"):
            driver.ask(verb, machine, case.field, index=node.index - 1)


@pytest.mark.parametrize(("machine", "case"), VALID, ids=str)
def test_result_event_and_argument(driver, machine, case):
    if driver.language == "go" and exceeds_go_type(machine, case):
        check_unreadable(driver, machine, case)
        return
    node, expected = prepare(machine, case), expected_value(driver.language, machine, case)
    for verb in "result", "event":
        answer = driver.ask(verb, machine, case.field, index=node.index - 1)
        assert meaning(case.field, json.loads(answer["json"])) == expected
        assert re.fullmatch(expected_type(driver.language, machine, case), answer["type"])
    if isinstance(expected, float) and not math.isfinite(expected):
        with pytest.raises(CallFailed, match=rf"value\W+{case.field}\b"):
            driver.ask("argument", machine, case.field)
        return
    driver.ask("argument", machine, case.field)
    node.index += 1
    assert meaning(case.field, node.event("value/echo")[case.field]) == expected


def test_an_invalid_argument_is_named(driver):
    for machine, case in INVALID:
        # The Go compiler rejects the other invalid values.
        if driver.language != "go" or case.field in ("colour", "amount"):
            with pytest.raises(CallFailed, match=rf"value\W+{case.field}\b"):
                driver.ask("invalid", machine, case.field, json=case.json)
                pytest.fail(f"{machine} accepted {case}")


def test_keys_and_sets_of_many_types(driver):
    assert driver.run_exact_program().returncode == 0


def test_a_value_that_json_cannot_represent_is_named(driver):
    for field in UNSENDABLE[driver.language]:
        with pytest.raises(CallFailed, match=rf"value\W+{field}\b"):
            driver.ask("unsendable", "python", field)


@pytest.mark.parametrize(
    "case",
    [
        Case("time", '"2016-12-31T23:59:60Z"'),
        Case("instant", '{"secs_since_epoch":9000000000000,"nanos_since_epoch":0}'),
    ],
    ids=str,
)
def test_a_time_that_the_client_cannot_represent_is_named(driver, case):
    check_unreadable(driver, "rust", case)
