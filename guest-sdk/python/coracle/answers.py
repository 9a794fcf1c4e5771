"""The answer that the sender of a message receives (docs/reference/contract-messages.md)."""

from dataclasses import dataclass
from typing import Any, Literal, TypeVar

from .catalog import catalog
from .messages import check, to_json
from .text import FLOATS, parse

T = TypeVar("T")
Outcome = Literal["ok", "refused", "failed", "unknown"]

# The prefix that the host gives the arguments of a callback.
ANSWER_MARK = b'{ "answer":'
# A placeholder for the answer while the other arguments are parsed.
BLANK = b'{"answer":{"outcome":"ok"}'


@dataclass(frozen=True)
class Answer:
    """The outcome of a message, which is passed to the callback of `send`."""

    outcome: Outcome
    link: str = ""
    #: The message's id, which a webhook sends as `webhook-id`.
    id: str = ""
    #: The result of an fsm's method, as plain JSON.
    result: Any = None
    #: A human-readable explanation if the outcome is not ok.
    reason: str = ""
    #: The HTTP status and body of a webhook's response.
    status: int = 0
    body: str = ""
    #: True if the body or reason was truncated, or the result was omitted.
    truncated: bool = False

    @property
    def ok(self) -> bool:
        """True if the message was applied."""
        return self.outcome == "ok"

    @property
    def not_applied(self) -> bool:
        """True if the message was definitely not applied, so that a compensation such as a refund is safe."""
        return self.outcome in ("refused", "failed")

    @property
    def unknown(self) -> bool:
        """True if it is unknown whether the message was applied."""
        return not (self.ok or self.not_applied)

    def result_as(self, kind: type[T]) -> T:
        """Converts the result to a type, by the rules for arguments. Raises `ValueError` if it does not match."""
        value: T = catalog.of_type(kind).take(parse(to_json(self.result).decode()))
        return value

    def json(self) -> Any:
        """Parses the response body of a webhook as JSON. Returns None if the body is not valid JSON."""
        try:
            check(self.body.encode())
            return parse(self.body, FLOATS)
        except ValueError:
            return None


def split_answer(data: bytes) -> tuple[Answer, bytes]:
    """Separates the answer from a callback's other arguments, so that the limits on client input do not apply to it."""
    text = data.decode()
    members, end = FLOATS.raw_decode(text, len(ANSWER_MARK))
    known = {name: item for name, item in members.items() if name in Answer.__dataclass_fields__}
    return Answer(**known), BLANK + text[end:].encode()
