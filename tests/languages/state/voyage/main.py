"""Takes the state over from JavaScript."""

import math
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any

from coracle import machine

WHEN = datetime(2026, 12, 27, 8, 30, 0, 250_000, UTC)
BIG = 2**100 + 1


@dataclass
class Job:
    log: str


@machine
class Voyage:
    floats: list[float] = field(default_factory=list)
    big: int = 0
    when: datetime = datetime.min.replace(tzinfo=UTC)
    raw: bytes = b""
    tags: set[str] = field(default_factory=set)
    notes: dict[str, str] = field(default_factory=dict)
    cargo: Any = None
    jobs: dict[str, Job] = field(default_factory=dict)
    waiting: list[Job] = field(default_factory=list)

    def apply(self, _: str) -> None:
        self.jobs["a"].log += " python"

    def query(self) -> dict[str, Any]:
        cargo = self.cargo
        holds = {
            "floats": math.isnan(self.floats[0]) and self.floats[1:] == [math.inf, -math.inf, 0.1],
            "declared": (self.big, self.when, self.raw) == (BIG, WHEN, b"\0\xff"),
            "tags": self.tags == {"oar"},
            "notes": self.notes == {"~#ref": "only a key"},
            "cargo": (cargo["when"], cargo["raw"], cargo["set"]) == (WHEN, b"\0\xff", {1})
            and math.isnan(cargo["map"][True]),
        }
        return {"wrong": [name for name, it in holds.items() if not it], "log": self.waiting[0].log}
