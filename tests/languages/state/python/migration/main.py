from dataclasses import dataclass, field

from coracle import machine, query


@dataclass
class Holder:
    name: str
    token: str


def migrate(state):
    state.pop("tokens", None)  # dropped
    for holder in state["held"].values():
        if "owner" in holder:
            holder["name"] = holder.pop("owner")  # renamed
            holder["token"] = str(holder["token"])  # retyped


@machine(migrate=migrate)
class Lock:
    held: dict[str, Holder] = field(default_factory=dict)

    def expire(self, lock: str) -> None:
        del self.held[lock]

    @query
    def holder(self, lock: str) -> Holder | None:
        return self.held.get(lock)
