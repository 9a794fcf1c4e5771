"""Takes each case along each path, in each language, in the test kit and on a node."""

import json

import pytest
from cases import LANGUAGES, MACHINE_CASES, Case, meaning
from hosts import CallFailed, Kit, Node

HOUR = 3600
VALID = [(language, case) for language in LANGUAGES for case in MACHINE_CASES if case.fits(language)]
INVALID = [(language, case) for language in LANGUAGES for case in MACHINE_CASES if not case.fits(language)]
each_value = pytest.mark.parametrize(("language", "case"), VALID, ids=str)


@pytest.fixture(scope="module")
def kits():
    started = {}
    yield started
    for kit in started.values():
        kit.driver.communicate()


@pytest.fixture(params=["kit", "node"])
def host(request, language, kits):
    if request.param == "node":
        return Node(language)
    if language not in kits:
        kits[language] = Kit(language)
    return kits[language]


def call(host, method, case, **others):
    """Passes the case's JSON verbatim, so that the test rounds no number."""
    rest = "".join(f',"{name}":{json.dumps(value)}' for name, value in others.items())
    return host.call(method, f'{{"value":{{"{case.field}":{case.json}}}{rest}}}')


def check(host, case, sample, *other_languages):
    assert isinstance(sample, dict), sample
    if isinstance(host, Kit) and host.language == "rust" and isinstance(sample.get("big"), str):
        # A serde_json::Value has no integers beyond 64 bits, so the kit gives their digits.
        sample = sample | {"big": int(sample["big"])}
    if host.language == "go" and "waits" in sample:
        sample = sample | {"waits": {f"{key}e-9": item for key, item in sample["waits"].items()}}
    arrived = {field: meaning(field, value) for field, value in sample.items() if value is not None}
    assert arrived == {case.field: case.expected(host.language, *other_languages)}


@pytest.mark.parametrize(("language", "case"), INVALID, ids=str)
def test_an_invalid_argument_is_named(host, case):
    with pytest.raises(CallFailed, match=rf"value\W+{case.field}\b"):
        call(host, "echo", case)


@each_value
def test_argument_result_and_event(host, case):
    for spelling in filter(None, [case.json, case.equal]):
        check(host, case, call(host, "echo", case._replace(json=spelling)))
        check(host, case, host.event("value/echo"))


@each_value
def test_row(host, case):
    call(host, "store", case)
    check(host, case, host.call("load", "{}"))


@each_value
def test_timer_argument(host, case):
    call(host, "schedule", case, seconds=0)
    check(host, case, host.event("value/timer"))


@each_value
def test_an_equal_value_adds_a_timer_and_cancels_them_all(host, case):
    call(host, "unschedule", case)
    before = host.timers()
    equal = case._replace(json=case.equal or case.json)
    for first, second in (case, equal), (equal, case):
        call(host, "schedule", second, seconds=HOUR)
        call(host, "schedule", first, seconds=HOUR)
        call(host, "schedule", first, seconds=2 * HOUR)
        assert host.timers() == before + 3
        call(host, "unschedule", second)
        assert host.timers() == before


@pytest.mark.parametrize("language", LANGUAGES)
def test_different_values_name_different_timers(host):
    lookalikes = ['"1.5"', '"1.50"', '"2027-01-05T08:30:00Z"', '"2027-01-05T09:30:00+01:00"']
    cases = [case for case in MACHINE_CASES if case.fits(host.language)]
    cases += [Case("text", text) for text in lookalikes]
    call(host, "unschedule", cases[0])
    before = host.timers()
    for case in cases:
        call(host, "schedule", case, seconds=HOUR)
    added = host.timers() - before
    for case in cases:
        call(host, "unschedule", case)
    assert added == len({(case.field, repr(case.expected(host.language))) for case in cases})


def check_message(host, case, receiver):
    call(host, "forward", case, link=receiver)
    check(host, case, host.event("value/callback"))
    answer = host.event("value/answer", "refused")
    if case.fits(receiver):
        check(host, case, answer, receiver)
    else:
        assert isinstance(answer, str) and case.field in answer


@each_value
@pytest.mark.parametrize("host", ["kit"], indirect=True)
def test_message_within_a_language(host, case):
    check_message(host, case, host.language)


@each_value
@pytest.mark.parametrize("receiver", LANGUAGES)
def test_message_between_languages_on_a_node(language, case, receiver):
    sender, peer = Node(language), Node(receiver)
    peer.call("echo", '{"value":{}}')
    peer.index += 1
    check_message(sender, case, receiver)
    if case.fits(receiver):
        # The answer alone would hide two conversion errors that cancel each other.
        check(peer, case, peer.event("value/echo"), language)
