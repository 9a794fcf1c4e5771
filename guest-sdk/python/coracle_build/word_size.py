"""Gives `sys.maxsize` the value that it has in unit tests, although the plugin's interpreter is a 32-bit program."""

import sys

INTERPRETER_MAXSIZE = sys.maxsize
USUAL_MAXSIZE = 2**63 - 1
# The standard library and the SDK pass `sys.maxsize` to C functions, which accept only the interpreter's value.
INTERPRETER_FILES = ("/python/", "<frozen ", "/0/coracle/")


def missing_attribute(name: str) -> int:
    if name != "maxsize":
        raise AttributeError(f"module 'sys' has no attribute {name!r}", name=name, obj=sys)
    reader = sys._getframe(1).f_code.co_filename
    return INTERPRETER_MAXSIZE if reader.startswith(INTERPRETER_FILES) else USUAL_MAXSIZE


def install() -> None:
    del vars(sys)["maxsize"]
    vars(sys)["__getattr__"] = missing_attribute
