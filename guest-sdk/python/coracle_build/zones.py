"""Connects `zoneinfo` to the package `tzdata`, whose version the project pins and the SDK records with its tables."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import import_module
from importlib.util import find_spec
from typing import Any, BinaryIO

from .failure import fail


@contextmanager
def without_system_zones() -> Iterator[None]:
    """`zoneinfo` reads this variable when it is imported."""
    os.environ["PYTHONTZPATH"] = ""
    yield
    del os.environ["PYTHONTZPATH"]


def lack_tzdata(key: str) -> BinaryIO:
    fail(f"ZoneInfo({key!r}) needs the package `tzdata` in a plugin. Run `.venv/bin/pip install tzdata`, and rebuild.")


def connect_tzdata() -> None:
    """Replaces the loader of `zoneinfo`, which would import a module for each region during a call."""
    zoneinfo: Any = import_module("zoneinfo")
    if not find_spec("tzdata"):
        zoneinfo._common.load_tzdata = lack_tzdata
        return
    folder = import_module("tzdata").__path__[0]
    # `available_timezones` imports these.
    import_module("importlib.resources")
    import_module("importlib.readers")

    def load(key: str) -> BinaryIO:
        path = f"{folder}/zoneinfo/{key}"
        if not os.path.isfile(path):
            raise zoneinfo.ZoneInfoNotFoundError(f"No time zone found with key {key}")
        return open(path, "rb")

    zoneinfo._common.load_tzdata = load
