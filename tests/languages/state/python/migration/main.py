from dataclasses import dataclass, field
from datetime import UTC, datetime

from coracle import machine


@dataclass
class Holder:
    name: str
    until: datetime


def migrate(state):
    state.pop("tokens", None)  # dropped
    for holder in state["held"].values():
        if "owner" in holder:
            holder["name"] = holder.pop("owner")  # renamed
            holder["until"] = datetime.fromtimestamp(holder["until"], UTC)  # retyped


@machine(migrate=migrate)
class Lock:
    held: dict[str, Holder] = field(default_factory=dict)

    def apply(self, lock: str) -> None:
        self.held.pop(lock, None)

    def query(self, lock: str) -> Holder | None:
        return self.held.get(lock)
