"""Records which files a machine reads while componentize-py imports it.

`coracle build` installs this module as `sitecustomize`, so it runs in the plugin's interpreter before the author's
code. It computes the plugin's source digest from the lines that this module appends to `inputs.txt`.

An audit hook would be shorter. However, it cannot be removed, and would cost fuel in every later call of `id()`.
"""

import os
import sys
from importlib import import_module
from stat import S_ISDIR

# The originals, which record nothing.
file_io = import_module("_io").FileIO
stat = os.stat
listdir = os.listdir
# `hashlib` would load every other algorithm into the plugin's memory too.
sha256 = import_module("_sha2" if sys.version_info >= (3, 12) else "hashlib").sha256

# Importing `typing` here would load modules that keep references to the original functions.
TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

    Describe = Callable[[str], str]

CHUNK_BYTES = 1 << 16
MISSING = "missing"
# A line with this prefix tells `coracle build` why the record is incomplete.
UNTRACKED = "untracked: "
# These modules list whole directories of the search path, but their results depend only on the files they then access.
SEARCHERS = {"_frozen_importlib_external", "importlib._bootstrap_external", "importlib.metadata"}
# This module wraps the same functions once more.
WRAPPER = "coracle_build.files"


def content(path: str) -> str:
    digest = sha256()
    with file_io(path) as file:
        while chunk := file.read(CHUNK_BYTES):
            digest.update(chunk)
    return str(digest.hexdigest())


def size(path: str) -> str:
    try:
        status = stat(path)
    except OSError:
        return MISSING
    return "directory" if S_ISDIR(status.st_mode) else str(status.st_size)


def entries(path: str) -> str:
    """Omits what builds and tests leave behind, because a fresh checkout lacks it."""
    listed = listdir(path)
    # A build writes the plugin next to `main.py`. WebAssembly files in other directories may be data.
    outputs = (".wasm", ".wasm.sig") if "main.py" in listed else ()
    generated = (*outputs, "__pycache__", ".pytest_cache", ".mypy_cache", ".ruff_cache")
    names = sorted(name for name in listed if not name.endswith(generated))
    # Record the sizes too, because `os.scandir` reveals kinds and sizes without a call that could be intercepted.
    return ascii([(name, size(f"{path}/{name}")) for name in names])


def portable_name(path: str) -> str | None:
    """Returns a name that is equal on every machine, or None for a file that belongs to the toolchain.

    componentize-py mounts the project at /0, and directories of packages at /1, /2 and so on.
    """
    mount, _, rest = os.path.abspath(path).lstrip("/").partition("/")
    if not mount.isdigit():
        return None
    return f"project/{rest}" if mount == "0" else f"packages/{rest}"


class Recorder:
    """Appends a line to `inputs.txt` in `folder` for each access to a file that has a portable name."""

    def __init__(self, folder: str, name_of: "Callable[[str], str | None]") -> None:
        self.folder = folder
        self.name_of = name_of

    def record(self, describe: "Describe", target: object) -> None:
        # A file descriptor was recorded when it was opened.
        if not isinstance(target, (str, bytes, os.PathLike)):
            return
        path = os.fsdecode(target)
        if (name := self.name_of(path)) is None:
            return
        try:
            description = describe(path)
        except IsADirectoryError:
            # Paths that are relative to an open directory cannot be resolved here.
            self.write(f"{UNTRACKED}it opens the directory {name!a}")
            return
        except (OSError, ValueError):
            description = MISSING
        # A missing file needs no line: the record changes as soon as the file exists.
        if description == MISSING:
            return
        if path.endswith(".so"):
            # A native extension can open files in C, which bypasses the replaced functions.
            self.write(f"{UNTRACKED}it uses the native extension {name!a}")
        else:
            self.write(f"{describe.__name__} {name!a} {description}")

    def find_spec(self, name: str, *_: object) -> None:
        """Notices the only module of the standard library that opens files in C."""
        # The directory no longer exists when the plugin runs on a node.
        if name == "_sqlite3" and size(self.folder) != MISSING:
            self.write(f"{UNTRACKED}it imports sqlite3")

    def write(self, line: str) -> None:
        remaining = f"{line}\n".encode()
        try:
            with file_io(f"{self.folder}/inputs.txt", "a") as file:
                while remaining:
                    remaining = remaining[file.write(remaining) :]
        except OSError as error:
            # The author's code might catch an OSError, and the record would then be silently incomplete.
            sys.exit(f"cannot record the inputs of the build in the temporary directory: {error}")


class Recorded:
    """Wraps a built-in function that takes a path. Like the original, it does not become a method in a class body."""

    def __init__(self, recorder: Recorder, describe: "Describe", function: "Callable[..., Any]") -> None:
        self.recorder = recorder
        self.describe = describe
        self.__wrapped__ = function
        self.__name__ = function.__name__

    def __call__(self, *args: object, **kwargs: object) -> object:
        target = args[0] if args else kwargs.get("file", kwargs.get("path"))
        if target is None and self.describe is entries:
            target = "."
        caller = sys._getframe(1)
        if caller.f_globals.get("__name__") == WRAPPER:
            caller = sys._getframe(2)
        if self.describe is not entries or caller.f_globals.get("__name__") not in SEARCHERS:
            self.recorder.record(self.describe, target)
        return self.__wrapped__(*args, **kwargs)


def recorded_file_io(recorder: Recorder) -> type:
    class AcceptsOriginal(type):
        def __instancecheck__(cls, value: object) -> bool:
            return isinstance(value, file_io) if cls is FileIO else super().__instancecheck__(value)

    class FileIO(file_io, metaclass=AcceptsOriginal):  # type: ignore[misc, valid-type]
        def __init__(self, file: object, *args: object, **kwargs: object) -> None:
            recorder.record(content, file)
            super().__init__(file, *args, **kwargs)

    return FileIO


def install(recorder: Recorder) -> None:
    """Replaces every built-in function through which Python code can read the file system."""
    # Disable the bytecode cache, so that each import reads its source file and is recorded.
    sys.dont_write_bytecode = True
    sys.pycache_prefix = "/no-bytecode"
    sys.meta_path.insert(0, recorder)
    functions: list[tuple[list[str], list[str], Describe]] = [
        (["_io", "io", "builtins"], ["open"], content),
        (["posix", "os"], ["open"], content),
        (["posix", "os"], ["stat", "lstat", "access"], size),
        (["posix", "os"], ["listdir", "scandir"], entries),
        (["posix", "os"], ["readlink"], os.readlink),
    ]
    for modules, names, describe in functions:
        for name in names:
            replace(modules, name, Recorded(recorder, describe, getattr(import_module(modules[0]), name)))
    replace(["_io", "io"], "FileIO", recorded_file_io(recorder))


def replace(modules: list[str], name: str, replacement: object) -> None:
    for module in modules:
        setattr(import_module(module), name, replacement)


if __name__ == "sitecustomize":
    install(Recorder(os.path.dirname(__file__), portable_name))
