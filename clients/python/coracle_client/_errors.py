"""What a call can end with, and how a node's problem document becomes that."""

import base64
import json
from dataclasses import dataclass

# What to do about an unknown outcome.
REPEAT = "the same call may be repeated"
TAKE_A_KEY = "only a command with an idempotency key may be repeated"


class CoracleError(Exception):
    """Any error of this package. `code` is one of docs/reference/http.md, or of docs/authors/clients.md."""

    def __init__(self, message: str, code: str = "", index: int | None = None) -> None:
        super().__init__(message)
        self.code = code
        self.index = index


class Refused(CoracleError):
    """The machine said no."""

    def __init__(self, reason: str, code: str = "refused", index: int | None = None) -> None:
        super().__init__(reason, code, index)
        self.reason = reason


class NotYet(Refused):
    """The machine said "not yet", and the time to wait is over."""

    def __init__(self, topic: str, code: str = "not-yet", index: int | None = None) -> None:
        super().__init__(topic, code, index)
        self.topic = topic

    def __str__(self) -> str:
        return f"not yet: the call waits for an event on {self.topic!r}"


class NotApplied(CoracleError):
    """The call had no effect and never will."""


class BadCall(NotApplied):
    """There is no such method, or the arguments do not fit it."""


class Unknown(CoracleError):
    """The command may have been applied, or may still be, but at most once.

    If it had an idempotency key, repeat it with that key to learn its outcome.
    """


class Gap(CoracleError):
    """Events are missing: query again, and watch from the index of that."""


@dataclass(frozen=True)
class Problem:
    """Why a request has failed, in a node's words or in ours."""

    code: str
    detail: str
    unknown: bool = False
    retryable: bool = False
    reply: str | None = None
    index: int | None = None

    @staticmethod
    def read(body: bytes, status: int = 0) -> "Problem":
        try:
            said = json.loads(body)
            reply = said.get("reply")
            if "reply_base64" in said:
                reply = base64.b64decode(said["reply_base64"]).decode(errors="replace")
            detail = "; ".join([said["detail"], *said.get("details", []), *filter(None, [said.get("hint")])])
            unknown = said["outcome"] not in ("applied", "not_applied")
            code = said["type"].rpartition(":")[2]
            return Problem(code, detail, unknown, said["retryable"], reply, said.get("index"))
        except (ValueError, KeyError, TypeError, AttributeError):
            if status == 413:
                return Problem("too-large", "a proxy in front of the node takes no body of this size")
            # A proxy's page, say, which does not tell how far the request got.
            return Problem.lost(f"the answer is not that of a Coracle node: {body[:80]!r}")

    @staticmethod
    def lost(detail: str) -> "Problem":
        return Problem("no-answer", detail, unknown=True, retryable=True)

    @staticmethod
    def unreachable(detail: str) -> "Problem":
        return Problem("unreachable", detail, retryable=True)

    def is_verdict(self) -> bool:
        """Whether the log has decided about the command, so that no earlier attempt can still be applied."""
        return self.code == "key-reused" or (self.index is not None and not self.unknown and not self.retryable)

    def error(self, in_doubt: bool = False, remedy: str = TAKE_A_KEY) -> CoracleError:
        """`in_doubt`: a command may have been applied, whatever this problem says of the last attempt."""
        if in_doubt:
            return Unknown(f"the outcome is unknown: {self.detail}; {remedy}", self.code)
        if self.code == "not-yet":
            return NotYet(self.reply or "", index=self.index)
        if self.code == "refused":
            return Refused(self.reply or "", index=self.index)
        if self.code in ("bad-call", "unknown-method"):
            return BadCall(self.detail, self.code, self.index)
        kind = Gap if self.code in ("reset", "compacted") else NotApplied
        return kind(self.detail, self.code, self.index)


CLOSED = Problem("closed", "the client is closed")
