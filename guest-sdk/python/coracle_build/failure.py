"""Ends a call, or the build, for a reason that the author's unit tests could not have shown."""

import os
import sys
from traceback import TracebackException, extract_stack, format_list
from typing import NoReturn

# The frames of the import system and of this package would only hide the author's.
MACHINERY = ("<frozen ", "/python/importlib/", os.path.dirname(__file__))


def fail(reason: str) -> NoReturn:
    """Exits instead of raising, because a package could catch an exception and continue with a wrong result."""
    sys.stderr.write("Traceback (most recent call last):\n")
    sys.stderr.writelines(format_list([it for it in extract_stack() if not it.filename.startswith(MACHINERY)]))
    sys.stderr.write(f"{reason}\n")
    sys.stderr.flush()
    os._exit(1)


def described(error: Exception) -> str:
    report = TracebackException.from_exception(error)
    report.stack[:] = [frame for frame in report.stack if not frame.filename.startswith(MACHINERY)] or report.stack
    return "".join(report.format()).rstrip()
