"""Sets timers in one language, upgrades the fsm to another language, and moves and cancels the timers there."""

import os
import subprocess
from itertools import permutations
from pathlib import Path

import pytest
from cases import CASES, LANGUAGES, RESOLUTION
from generated_clients import environment
from hosts import Node
from test_matrix import HOUR, call

# The Python machine would otherwise write the other fields of the sample as null.
SUFFIX = dict.fromkeys(LANGUAGES, "") | {"python": "_present"}


@pytest.mark.parametrize(("old", "new"), [*permutations(LANGUAGES, 2)])
def test_an_inherited_timer_is_moved_and_cancelled(old, new, tmp_path):
    name = f"{old}-to-{new}"
    fsm = Node(name)

    def deploy(language, *command):
        plugin = Path(os.environ["VALUES_PROJECTS"], language, "values.wasm")
        arguments = [os.environ["CORACLE"], *command, name, plugin]
        return subprocess.run(arguments, env=environment(tmp_path), capture_output=True, text=True, check=False)

    cases = [case for case in CASES if case.fits(old) and case.fits(new)]
    if RESOLUTION[old] > RESOLUTION[new]:
        cases = [case for case in cases if case.expected(old) == case.expected(new)]
    created = deploy(old, "fsm", "create")
    assert created.returncode == 0, created.stderr
    for case in cases:
        call(fsm, "schedule" + SUFFIX[old], case, seconds=HOUR)

    if old == "go" and new != "javascript":
        assert "`value.duration` of a pending call to `ring`" in deploy(new, "upgrade").stderr
        for case in [case for case in cases if case.field == "duration"]:
            call(fsm, "unschedule", case)
            cases.remove(case)

    upgraded = deploy(new, "upgrade")
    assert upgraded.returncode == 0, upgraded.stderr
    for remaining, case in reversed([*enumerate(cases)]):
        if remaining % 2:
            call(fsm, "schedule" + SUFFIX[new], case, seconds=HOUR)
        call(fsm, "unschedule" + SUFFIX[new], case._replace(json=case.equal or case.json))
        assert fsm.timers() == remaining, case
