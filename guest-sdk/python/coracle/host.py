"""What a machine may ask of the host."""

import logging
import random
import sys
from types import BuiltinMethodType, MethodType, ModuleType
from typing import Any

from .options import HostRandom, format_time, refuse_what_is_ignored, strftime

environment: Any = None
log: Any = None
callers: Any = None
methods: Any = None
store: Any = None
rows: Any = None
version5: Any = None
try:
    from wit_world.imports import environment, log  # type: ignore
    from wit_world.imports import caller as callers  # type: ignore
except ImportError:
    pass  # This is a test outside of a component, or a machine that never asks for its caller.
try:
    from wit_world.imports import methods  # type: ignore
except ImportError:
    pass  # The same, or a machine with one `apply`.
try:
    from wit_world.imports import store  # type: ignore  # noqa: F401
except ImportError:
    pass  # The same, or a machine without tables.
try:
    from wit_world.imports import rows  # type: ignore  # noqa: F401
except ImportError:
    pass  # The same, or a build by an older `coracle`.
if environment:
    from wit_world.imports import version5  # type: ignore  # noqa: F401


class Running:
    """The call that a machine with methods is carrying out."""

    def __init__(self) -> None:
        # Those of the command so far. None outside of commands.
        self.effects: list[bytes] | None = None
        # The time of the timer in nanoseconds, or 0.
        self.due = 0
        # The place of the command in its frame. None in a machine with one `apply`.
        self.position: int | None = None
        # The arguments of the call, as JSON.
        self.arguments = b""
        # "message", "result" or "timer" while such a value is being converted to JSON.
        self.writing = ""
        # A test harness sets this to a function that checks the topic and data of an event.
        self.check_event: Any = None
        # The `Method` of each function that timers may call.
        self.targets: dict[object, Any] = {}
        # The `Database`. None between calls, and in a machine without tables.
        self.database: Any = None


running = Running()


def index() -> int:
    """The number of the log entry that is being applied. It never falls, but commands that came together have the same."""
    return environment.index() if environment else 0


def config(key: str) -> str | None:
    """A setting that was given with `coracle fsm create --config`."""
    value = environment.config(key.encode()) if environment else None
    return None if value is None else value.decode()


def caller() -> str | None:
    """The name of the access token with which somebody gives the command."""
    if environment is None:
        return None
    name = callers.client() if running.position is None else methods.client(running.position)
    return None if name is None else name.decode()


def is_message() -> bool:
    """True if another fsm has sent the running command."""
    return running.effects is not None and (caller() or "").startswith("fsm:")


class Log(logging.Handler):
    """Sends what Python logs to the log of the node."""

    def emit(self, record: logging.LogRecord) -> None:
        log.write(min(record.levelno // 10, 4), self.format(record).encode(errors="backslashreplace"))


def prepare(module: ModuleType) -> None:
    """Has the module's functions for random numbers ask the host: Python's generator has a state that no snapshot keeps."""
    if environment is None:
        return
    generator = random._inst  # type: ignore
    generator.__class__ = HostRandom
    for name, value in [*vars(module).items()]:
        if type(value) in (BuiltinMethodType, MethodType) and value.__self__ is generator:
            setattr(module, name, getattr(generator, value.__name__))


def prepare_loaded_modules() -> None:
    """Replaces functions in `random` and `time`, and in the modules that have already imported them by name."""
    for module in [*sys.modules.values()]:
        if type(module) is ModuleType:
            prepare(module)
            if vars(module).get("strftime") is format_time:
                vars(module)["strftime"] = strftime


if environment:
    prepare_loaded_modules()
    refuse_what_is_ignored()
    logging.root.addHandler(Log())
    logging.root.setLevel(logging.INFO)
    sys.stdout.reconfigure(line_buffering=True, write_through=False, errors="backslashreplace")  # type: ignore
