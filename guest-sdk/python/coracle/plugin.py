"""The contract with the host, where commands, answers and snapshots are bytes."""

import sys
from collections.abc import Callable
from io import BufferedReader, BufferedWriter, RawIOBase
from json import dumps
from os import _exit
from struct import Struct
from traceback import print_exc
from typing import Any, TypeVar

from . import host
from .base import Form, StateError
from .collector import Collector
from .forms import export
from .library import why_missing
from .messages import decoder_of, encode
from .scalars import BYTES

Err: Any = None
Description: Any = None
try:
    from componentize_py_types import Err  # type: ignore
    from wit_world.exports.machine import Description  # type: ignore
except ImportError:
    pass  # This is a test outside of a component.

F = TypeVar("F", bound=Callable[..., Any])

ANSWER = Struct("<BI").pack
PIECE = 1 << 18


class Refused(Exception):
    """Refuses a command or a query. The client gets the text."""


class TableRefused(Refused):
    """A table refuses."""


def text_of(error: Exception) -> bytes:
    return str(error).encode(errors="backslashreplace")


def refusal_for_host(error: Exception) -> Exception:
    return Err(text_of(error))


def refusing(*errors: type[Exception]) -> Callable[[F], F]:
    """Has the host told of these errors. All others are bugs, which end the call."""

    def decorate(method):
        def call(*arguments):
            try:
                return method(*arguments)
            except errors as error:
                raise refusal_for_host(error) from None
            except Exception as bug:
                if Err is None:
                    raise
                if reason := why_missing(bug):
                    bug.add_note(reason)
                print_exc()
                _exit(1)

        return call

    return decorate


class Plugin:
    """What the host calls."""

    state: Any
    # None in a unit test.
    collector: Collector | None = None

    def __init__(self, cls: Any, command: Form | None, question: Form | None):
        self.cls = cls
        self.on_apply = handler(cls.apply, command)
        self.on_query = handler(cls.query, question)

    def describe(self) -> Any:
        host.version5.enable()
        version = getattr(sys.modules[self.cls.__module__], "__version__", "0.1.0")
        return Description(self.cls.__name__.lower().encode(), version.encode())

    @refusing(Refused)
    def init(self):
        self.state = self.made(self.cls)
        self.begin_collecting()

    def made(self, make: Callable[[], Any]) -> Any:
        return make()

    def begin_collecting(self) -> None:
        if Err is not None:
            self.collector = Collector(host.version5)
            self.collector.collect(walks_frozen=False)

    @refusing()
    def apply(self, frame: bytes) -> bytes:
        end, answers, is_undone = 4, [frame[:4]], False
        while end < len(frame):
            start = end + 4
            end = start + int.from_bytes(frame[end:start], "little")
            try:
                refused, answer = 0, self.on_apply(self.state, frame[start:end])
            except Refused as refusal:
                refused, answer, is_undone = 1, text_of(refusal), True
            answers += ANSWER(refused, len(answer)), answer
        # The host discards a call with a refusal, so a collection would be wasted.
        if self.collector and not is_undone:
            self.collector.after_commands()
        return b"".join(answers)

    @refusing(Refused)
    def query(self, request: bytes) -> bytes:
        return self.on_query(self.state, request)

    @refusing(Refused, ValueError)
    def snapshot(self, sink):
        with BufferedWriter(Sink(sink), PIECE) as file:
            export(self.state, file)

    @refusing(Refused, ValueError)
    def restore(self, source):
        try:
            self.state = self.made(lambda: self.cls.restore(BufferedReader(Source(source), PIECE)))
        except StateError as wrong:
            # The host asks so for the field that a rollback must drop.
            if host.environment and host.config("coracle.unknown_field"):
                raise Refused(dumps({"unknown_field": wrong.unknown_field})) from None
            raise
        self.begin_collecting()


def handler(method: Callable, form: Form | None) -> Callable[[Any, bytes], bytes]:
    """The method with its command and its answer as bytes."""
    if form is None:
        return lambda state, _: encode(method(state))
    decode = bytes if form is BYTES else decoder_of(form)

    def handle(state, data):
        try:
            command = decode(data)
        except ValueError as error:
            raise Refused(f"malformed: {error}") from None
        return encode(method(state, command))

    return handle


class Sink(RawIOBase):
    """A snapshot to be written, as a file."""

    def __init__(self, sink):
        self.sink = sink

    def writable(self):
        return True

    def write(self, data):
        piece = bytes(data[:PIECE])
        self.sink.write(piece)
        return len(piece)


class Source(RawIOBase):
    """A snapshot to be read, as a file."""

    def __init__(self, source):
        self.source = source

    def readable(self):
        return True

    def readinto(self, buffer):
        piece = self.source.read(len(buffer))
        buffer[: len(piece)] = piece
        return len(piece)
