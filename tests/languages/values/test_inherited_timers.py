"""Sets timers in one language, upgrades the fsm to another language, and moves and cancels the timers there."""

import os
import subprocess
from itertools import permutations
from pathlib import Path

import pytest
from cases import CASES, LANGUAGES, RESOLUTION, Case
from generated_clients import environment
from hosts import Node
from test_matrix import HOUR, call

# The Python machine would otherwise write the other fields of the sample as null.
SUFFIX = dict.fromkeys(LANGUAGES, "") | {"python": "_present"}
# This variant of the Rust machine declares every field of bytes as `Vec<u8>`.
PROJECTS = {language: language for language in LANGUAGES} | {"rust": "rust-typed"}


def deploy(home, name, project, *command):
    plugin = Path(os.environ["VALUES_PROJECTS"], project, "values.wasm")
    arguments = [os.environ["CORACLE"], *command, name, plugin]
    return subprocess.run(arguments, env=environment(home), capture_output=True, text=True, check=False)


@pytest.mark.parametrize(("old", "new"), [*permutations(LANGUAGES, 2)])
def test_an_inherited_timer_is_moved_and_cancelled(old, new, tmp_path):
    name = f"{old}-to-{new}"
    fsm = Node(name)
    cases = [case for case in CASES if case.fits(old) and case.fits(new)]
    if RESOLUTION[old] > RESOLUTION[new]:
        cases = [case for case in cases if case.expected(old) == case.expected(new)]
    created = deploy(tmp_path, name, PROJECTS[old], "fsm", "create")
    assert created.returncode == 0, created.stderr
    for case in cases:
        call(fsm, "schedule" + SUFFIX[old], case, seconds=HOUR)

    if old == "go" and new != "javascript":
        refused = deploy(tmp_path, name, PROJECTS[new], "upgrade")
        assert "`value.duration` of a pending call to `ring`" in refused.stderr
        for case in [case for case in cases if case.field == "duration"]:
            call(fsm, "unschedule", case)
            cases.remove(case)

    upgraded = deploy(tmp_path, name, PROJECTS[new], "upgrade")
    assert upgraded.returncode == 0, upgraded.stderr
    for remaining, case in reversed([*enumerate(cases)]):
        if remaining % 2:
            call(fsm, "schedule" + SUFFIX[new], case, seconds=HOUR)
        call(fsm, "unschedule" + SUFFIX[new], case._replace(json=case.equal or case.json))
        assert fsm.timers() == remaining, case


@pytest.mark.parametrize(("old", "new"), [pair for pair in permutations(LANGUAGES, 2) if "rust" in pair])
def test_a_byte_buffer_prevents_a_change_of_language_while_a_timer_is_pending(old, new, tmp_path):
    """A timer passes a string to a `ByteBuf` as UTF-8, whereas the other languages decode the string as base64."""
    name, case = f"buffer-{old}-to-{new}", Case("buffer", "[181,235,45]")
    fsm = Node(name)
    created = deploy(tmp_path, name, old, "fsm", "create")
    assert created.returncode == 0, created.stderr
    call(fsm, "schedule" + SUFFIX[old], case, seconds=HOUR)
    assert "`value.buffer` changes between text and bytes" in deploy(tmp_path, name, new, "upgrade").stderr

    call(fsm, "unschedule" + SUFFIX[old], case)
    upgraded = deploy(tmp_path, name, new, "upgrade")
    assert upgraded.returncode == 0, upgraded.stderr
