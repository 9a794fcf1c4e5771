"""What the sender of a message is told (docs/reference/contract-messages.md)."""

from dataclasses import dataclass
from typing import Any, Literal, TypeVar

from .catalog import catalog
from .messages import check, to_json
from .text import FLOATS, parse

T = TypeVar("T")
Outcome = Literal["ok", "refused", "failed", "unknown"]

# The host begins the arguments of a callback so.
ANSWER_MARK = b'{ "answer":'
# Stands in for the answer while the other arguments are read.
BLANK = b'{"answer":{"outcome":"ok"}'


@dataclass(frozen=True)
class Answer:
    """What became of a message."""

    outcome: Outcome
    link: str = ""
    #: The message's id, which a hook sends as `webhook-id`.
    id: str = ""
    #: The result of an fsm's method, as plain JSON.
    result: Any = None
    #: The reason why the outcome is not ok, in words for people.
    reason: str = ""
    #: A hook's HTTP status and body.
    status: int = 0
    body: str = ""
    #: The body or reason is cut, or the result is left out.
    truncated: bool = False

    @property
    def ok(self) -> bool:
        """The message is applied."""
        return self.outcome == "ok"

    @property
    def not_applied(self) -> bool:
        """The message is certainly not applied, so a refund is safe."""
        return self.outcome in ("refused", "failed")

    @property
    def unknown(self) -> bool:
        """The message may be applied or not."""
        return not (self.ok or self.not_applied)

    def result_as(self, kind: type[T]) -> T:
        """The result, read as an argument of this type would be. Raises `ValueError`."""
        value: T = catalog.of_type(kind).take(parse(to_json(self.result).decode()))
        return value

    def json(self) -> Any:
        """A hook's body as plain JSON, or None if it is something else."""
        try:
            check(self.body.encode())
            return parse(self.body, FLOATS)
        except ValueError:
            return None


def split_answer(data: bytes) -> tuple[Answer, bytes]:
    """Takes the answer out of a callback's arguments. No limit for clients may keep a result from its method."""
    text = data.decode()
    members, end = FLOATS.raw_decode(text, len(ANSWER_MARK))
    known = {name: item for name, item in members.items() if name in Answer.__dataclass_fields__}
    return Answer(**known), BLANK + text[end:].encode()
