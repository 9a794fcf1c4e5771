"""The client's exceptions, and their conversion from a node's problem documents."""

import base64
import json
from dataclasses import dataclass

# The remedies that an error suggests for an unknown outcome.
REPEAT = "the same call may be repeated"
USE_IDEMPOTENCY_KEY = "only a command with an idempotency key may be repeated"


class CoracleError(Exception):
    """The base class of all errors. docs/reference/http.md and docs/authors/clients.md list the values of `code`."""

    def __init__(self, message: str, code: str = "", index: int | None = None) -> None:
        super().__init__(message)
        self.code = code
        self.index = index


class Refused(CoracleError):
    """The state machine refused the call. `reason` contains its message."""

    def __init__(self, reason: str, code: str = "refused", index: int | None = None) -> None:
        super().__init__(reason, code, index)
        self.reason = reason


class NotYet(Refused):
    """The state machine answered "not yet", and the wait has timed out."""

    def __init__(self, topic: str, code: str = "not-yet", index: int | None = None) -> None:
        super().__init__(topic, code, index)
        self.topic = topic

    def __str__(self) -> str:
        return f"not yet: the call waits for an event on {self.topic!r}"


class NotApplied(CoracleError):
    """The call had no effect and never will."""


class BadCall(NotApplied):
    """The method does not exist, or the arguments do not match its parameters."""


class Unknown(CoracleError):
    """The command may have been applied, or may still be, but at most once.

    If it had an idempotency key, repeat it with that key to learn its outcome.
    """


class Gap(CoracleError):
    """A watch has missed events. Query the state again, and watch from the index of that query."""


@dataclass(frozen=True)
class Problem:
    """The cause of a failed request, as reported by a node or detected by the client."""

    code: str
    detail: str
    unknown: bool = False
    retryable: bool = False
    reply: str | None = None
    index: int | None = None

    @staticmethod
    def read(body: bytes, status: int = 0) -> "Problem":
        try:
            document = json.loads(body)
            reply = document.get("reply")
            if "reply_base64" in document:
                reply = base64.b64decode(document["reply_base64"]).decode(errors="replace")
            detail = "; ".join(
                [document["detail"], *document.get("details", []), *filter(None, [document.get("hint")])]
            )
            unknown = document["outcome"] not in ("applied", "not_applied")
            code = document["type"].rpartition(":")[2]
            return Problem(code, detail, unknown, document["retryable"], reply, document.get("index"))
        except (ValueError, KeyError, TypeError, AttributeError):
            if status == 413:
                return Problem("too-large", "a proxy in front of the node rejected the request body as too large")
            # The body may be a proxy's error page, which does not show whether a node received the request.
            return Problem.lost(f"the response is not from a Coracle node: {body[:80]!r}")

    @staticmethod
    def lost(detail: str) -> "Problem":
        return Problem("no-answer", detail, unknown=True, retryable=True)

    @staticmethod
    def unreachable(detail: str) -> "Problem":
        return Problem("unreachable", detail, retryable=True)

    def is_final(self) -> bool:
        """Returns True if the command's outcome is final, so that no earlier attempt can still be applied."""
        return self.code == "key-reused" or (self.index is not None and not self.unknown and not self.retryable)

    def error(self, in_doubt: bool = False, remedy: str = USE_IDEMPOTENCY_KEY) -> CoracleError:
        """Returns the exception for this problem. `in_doubt` means that some attempt may have been applied."""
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
