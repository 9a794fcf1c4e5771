"""Upgrades an fsm while commands change the data that its migration reads. See README.md."""

import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from run import cli, request

from plugins import build

# For each language, the inputs and the schema that reads them.
INTERPRETED = dict.fromkeys(["constant", "table", "state", "copy", "timestamp", "random", "rare"], 2)
INPUTS = {
    "javascript": INTERPRETED | {"private": 2, "default": 2, "global": 2},
    "python": INTERPRETED,
    "go": {"constant": 2, "map": 2, "state": 3, "copy": 3},
}


def check(fsm: str, source: str, old: str, new: str) -> None:
    def call(method: str) -> Any:
        succeeded, result = request("POST", f"{fsm}/call/{method}", {})
        assert succeeded, (fsm, method, result)
        return result

    cli("fsm", "create", fsm, old, "--config", f"input={source}")
    for _ in range(6):
        call("add")
    with ThreadPoolExecutor() as pool:
        upgrade = pool.submit(request, "POST", f"{fsm}/upgrade", {"plugin": new})
        while not upgrade.done():
            call("change")
    succeeded, result = upgrade.result()
    if source == "random":
        assert not succeeded and "depends on a random value" in str(result), (fsm, result)
        return
    assert succeeded, (fsm, result)
    rows = call("rows")
    values, expected = {row["value"] for row in rows}, call("expected")
    assert values == {expected}, f"{fsm} has {values} instead of {expected}"
    if source == "constant":
        assert len({row["time"] for row in rows}) > 1, f"{fsm} was not converted in the background"


def main() -> None:
    for argument in sys.argv[1:]:
        language, project = argument.split("=", 1)
        digests = {
            schema: cli("plugin", "add", str(build(language, Path(project), schema, "inputs")))
            for schema in sorted({1, *INPUTS[language].values()})
        }
        for source, schema in INPUTS[language].items():
            check(f"{language}-{source}", source, digests[1], digests[schema])


if __name__ == "__main__":
    main()
