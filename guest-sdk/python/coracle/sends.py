"""Sends messages from a command to another machine or to a webhook."""

import re
from collections.abc import Callable
from functools import partial
from reprlib import repr as short
from typing import Any

from .host import running
from .messages import bare_message, to_json
from .methods import HEAD, LENGTH, outside_of_commands
from .signatures import NAME, WRONG_NAME, Method, canonical

Callback = Callable[..., object] | tuple[Any, ...]

SEND = 3
NEVER, BOUNCED, ALWAYS = range(3)
LINK = re.compile("[A-Za-z0-9_.-]{1,64}")
MAX_MESSAGE_BYTES = 256 << 10


def send(
    link: str, method: str, arguments: object = None, *, then: Callback | None = None, bounced: Callback | None = None
) -> None:
    """Calls a method at the other end of a link, if the command succeeds. `arguments` is a dictionary or a dataclass.

    The callback `then` receives every answer, whereas `bounced` receives only answers that are not ok. A callback is a
    `@timer` method with a parameter `answer: Answer`. Pass `self.refund`, or add arguments with `(self.refund, source,
    amount)` or `partial(self.refund, amount=5)`.
    """
    if running.effects is None:
        return outside_of_commands("send")
    if not LINK.fullmatch(link):
        raise ValueError(f"{short(link)} is not a valid link name: expected 1 to 64 of a-z, A-Z, 0-9, `_`, `-` and `.`")
    if not isinstance(method, str) or not NAME.fullmatch(method):
        raise ValueError(f"a message cannot call {short(method)}: {WRONG_NAME}")
    if then is not None and bounced is not None:
        raise TypeError("a message can have only one callback: omit `bounced`, since `then` receives every answer")
    json = {} if arguments is None else canonical(bare_message(arguments))
    if type(json) is not dict:
        raise TypeError(f"the arguments of {method} are {short(arguments)}: expected a dictionary or a dataclass")
    when, callback = (ALWAYS, then) if then is not None else (NEVER, None) if bounced is None else (BOUNCED, bounced)
    effect = b"%b%b%b%c" % (
        HEAD(SEND, len(link)),
        link.encode(),
        sized(b"%b %b" % (method.encode(), to_json(json))),
        when,
    )
    running.effects.append(effect if callback is None else effect + sized(call_of(callback)))


def sized(call: bytes) -> bytes:
    if len(call) > MAX_MESSAGE_BYTES:
        raise ValueError(
            f"a message has {len(call)} bytes, which exceeds the limit of {MAX_MESSAGE_BYTES}: send it in parts"
        )
    return LENGTH(len(call)) + call


def call_of(callback: Callback) -> bytes:
    function, *positional = callback if isinstance(callback, tuple) else (callback,)
    named: dict[str, Any] = {}
    if isinstance(function, partial):
        positional, named = [*function.args, *positional], function.keywords
        function = function.func
    method: Method | None = running.targets.get(getattr(function, "__func__", None))
    if method is None or not method.takes_answers:
        name = getattr(function, "__qualname__", function)
        raise TypeError(
            f"{name!r} cannot receive an answer: "
            "pass a method of the machine with `@timer` and a parameter `answer: Answer`"
        )
    if "answer" in named:
        raise TypeError(f"the host passes `answer` to {method.name}: omit that argument")
    running.writing = "timer"
    try:
        return method.command(method.bind(tuple(positional), named, is_callback=True), is_callback=True)
    finally:
        running.writing = ""
