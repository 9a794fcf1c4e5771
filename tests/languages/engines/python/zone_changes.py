"""Prints the name of each zone of the package `tzdata`, and the times of its listed changes."""

from importlib.resources import files
from typing import Any
from zoneinfo import _zoneinfo  # type: ignore[attr-defined]

for name in files("tzdata").joinpath("zones").read_text().split():
    with files("tzdata").joinpath(f"zoneinfo/{name}").open("rb") as file:
        zone: Any = _zoneinfo.ZoneInfo.from_file(file)
    print(name, *zone._trans_utc)
