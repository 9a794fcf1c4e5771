"""Serves the files of packages from memory, because a plugin has no file system.

The built-in functions that read files are replaced before the author's code is imported. Until `seal`, they read the
disk. Afterwards, they read the archive. Python's import system uses the same functions.
"""

import os
import sys
from collections.abc import Callable, Iterator
from importlib import import_module
from io import BufferedReader, BytesIO, TextIOWrapper
from stat import S_ISDIR
from typing import Any, Self

from .archive import Archive, LeftOut
from .failure import fail

PROJECT = "/0"
# Packages such as dateutil read the system's time zones. `coracle build` puts a copy of them next to this package.
SYSTEM_ZONES = "/usr/share/zoneinfo"
BUILD_FOLDER = os.path.dirname(os.path.dirname(__file__))
ZONES_COPY = f"{BUILD_FOLDER}/zones"
# The modules that list the search path to find a name.
SEARCHERS = {"_frozen_importlib_external", "importlib._bootstrap_external", "importlib.metadata"}

LEFT_OUT = (
    "{path} is not in the plugin, which has only the files of the packages that the project imports, up to a limit. "
    "Import the module, or read the file, at the top of a module, which runs during the build."
)
NO_ZONES = "This plugin lacks {path}. Import `zoneinfo` at the top of a module, and install the package `tzdata`."
RELATIVE = (
    "{path} is a relative path, but the project is not the current directory of a plugin. Start the path from "
    "`Path(__file__).parent`, and read the file at the top of a module."
)

# These bypass `record_inputs.py`, for information that must not change the source digest.
unrecorded_open: Any = getattr(open, "__wrapped__", open)
unrecorded_listdir: Callable[[str], list[str]] = getattr(os.listdir, "__wrapped__", os.listdir)

archive: Archive | None = None
project_names: set[str] = set()


def absolute(target: object) -> str | None:
    """Returns the normalised path of an argument, or None for a file descriptor."""
    if not isinstance(target, (str, bytes, os.PathLike)):
        return None
    path = os.path.normpath(os.fsdecode(target))
    if path.partition("/")[0] in project_names:
        fail(RELATIVE.format(path=path))
    return path


class Replaced:
    """Wraps a built-in function that takes a path. Like the original, it does not become a method in a class body."""

    def __init__(self, function: Callable[..., Any], from_archive: Callable[..., Any]) -> None:
        self.__wrapped__ = function
        self.__name__ = function.__name__
        self.from_archive = from_archive

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        keyword = "file" if "file" in kwargs else "path"
        target = args[0] if args else kwargs.get(keyword)
        path = absolute(target)
        if path is None:
            return self.__wrapped__(*args, **kwargs)
        others = {name: value for name, value in kwargs.items() if name != keyword}
        if archive is None and f"{path}/".startswith(f"{SYSTEM_ZONES}/"):
            return self.__wrapped__(ZONES_COPY + path.removeprefix(SYSTEM_ZONES), *args[1:], **others)
        if archive is None or not archive.covers(path):
            return self.__wrapped__(*args, **kwargs)
        try:
            return self.from_archive(archive, path, *args[1:], **others)
        except LeftOut:
            fail((NO_ZONES if path.startswith(SYSTEM_ZONES) else LEFT_OUT).format(path=path))


class Content(BytesIO):
    def __init__(self, source: Archive, path: str) -> None:
        super().__init__(source.read(path))
        self.name = path


def open_file(
    source: Archive,
    path: str,
    mode: str = "r",
    buffering: int = -1,
    encoding: str | None = None,
    errors: str | None = None,
    newline: str | None = None,
    *_: object,
    **__: object,
) -> Any:
    if not set(mode) <= set("rbt"):
        raise PermissionError(f"a plugin cannot write to {path}")
    content: Any = Content(source, path)
    file = BufferedReader(content)
    return file if "b" in mode else TextIOWrapper(file, encoding, errors, newline)


def open_descriptor(source: Archive, path: str, *_: object, **__: object) -> int:
    source.stat(path)
    fail(f"a plugin has no file descriptors: read {path} with `open`")


def stat(source: Archive, path: str, **_: object) -> os.stat_result:
    return source.stat(path)


def access(source: Archive, path: str, mode: int, **_: object) -> bool:
    try:
        source.stat(path)
    except OSError:
        return False
    return not mode & os.W_OK


def listdir(source: Archive, path: str) -> list[str]:
    # The caller is two frames up, behind `Replaced.__call__`.
    is_search = sys._getframe(2).f_globals.get("__name__") in SEARCHERS
    if path in source.roots and path != SYSTEM_ZONES and not is_search:
        raise LeftOut
    return source.names(path)


class Entry:
    """Stands in for `os.DirEntry`."""

    def __init__(self, folder: str, name: str) -> None:
        self.name = name
        self.path = f"{folder}/{name}"

    def __fspath__(self) -> str:
        return self.path

    def stat(self, **_: object) -> os.stat_result:
        return os.stat(self.path)

    def is_dir(self, **_: object) -> bool:
        return S_ISDIR(self.stat().st_mode)

    def is_file(self, **_: object) -> bool:
        return not self.is_dir()

    def is_symlink(self) -> bool:
        return False

    is_junction = is_symlink


class Scan:
    """Stands in for the iterator of `os.scandir`."""

    def __init__(self, source: Archive, path: str) -> None:
        self.entries = iter([Entry(path, name) for name in listdir(source, path)])

    def __iter__(self) -> Iterator[Entry]:
        return self

    def __next__(self) -> Entry:
        return next(self.entries)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self.entries = iter([])


def replaced_file_io(original: Any) -> type:
    class AcceptsOriginal(type(original)):  # type: ignore[misc]
        def __instancecheck__(cls, value: object) -> bool:
            return isinstance(value, original) if cls is FileIO else type.__instancecheck__(cls, value)

    class FileIO(original, metaclass=AcceptsOriginal):  # type: ignore[misc]
        def __new__(cls, file: object, mode: str = "r", *_: object, **__: object) -> Any:
            path = absolute(file)
            if archive is not None and path is not None and archive.covers(path):
                return open(path, mode.replace("b", "") + "b")
            return super().__new__(cls)

    return FileIO


def install() -> None:
    project_names.update(unrecorded_listdir(PROJECT))
    functions: list[tuple[list[str], str, Callable[..., Any]]] = [
        (["_io", "io", "builtins"], "open", open_file),
        (["posix", "os"], "open", open_descriptor),
        (["posix", "os"], "stat", stat),
        (["posix", "os"], "lstat", stat),
        (["posix", "os"], "access", access),
        (["posix", "os"], "listdir", listdir),
        (["posix", "os"], "scandir", Scan),
    ]
    for modules, name, from_archive in functions:
        replace(modules, name, Replaced(getattr(import_module(modules[0]), name), from_archive))
    replace(["_io", "io"], "FileIO", replaced_file_io(import_module("_io").FileIO))


def replace(modules: list[str], name: str, replacement: object) -> None:
    for module in modules:
        setattr(import_module(module), name, replacement)


def seal(captured: Archive) -> None:
    """Switches from the disk to the archive, at the end of the build."""
    global archive
    archive = captured
