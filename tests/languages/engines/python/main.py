"""Answers with the results of a group of cases."""

import os
from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from random import Random, getrandbits

import language
import packages
from coracle import machine

GROUPS = language.GROUPS | packages.GROUPS

generator = Random()


def new_id(draw: Callable[[int], int] = getrandbits) -> str:
    from bson import ObjectId

    return f"{generator.getrandbits(64)} {draw(64)} {str(ObjectId())[8:]}"


# What a plugin lacks. Each must fail the call, although its error is caught.
TRIALS: dict[str, Callable[[], object]] = {
    "file": lambda: Path(__file__).with_name("script.txt").read_text(),
    "relative": lambda: os.path.exists("script.txt"),
    "module": lambda: import_module("native"),
}


def outcome(run: Callable[[], object]) -> str:
    try:
        return ascii(run())
    except Exception as error:  # noqa: BLE001
        return type(error).__name__


@machine
class Cases:
    def apply(self, name: str) -> str:
        if name in GROUPS:
            return self.query(name)
        return new_id() if name == "id" else outcome(TRIALS[name])

    def query(self, group: str) -> str:
        return "\n".join(f"{label}: {outcome(run)}" for label, run in GROUPS[group]())
