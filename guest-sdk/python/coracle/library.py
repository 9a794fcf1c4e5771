"""Bundles the standard modules that Python normally loads on demand, because a plugin has no file system."""

import os
import sys
import zlib
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType
from typing import Any

# Modules that need a screen, a terminal or other processes, or are of use only to Python's own developers.
LEFT_OUT = frozenset(
    [
        "__pycache__",
        "_pyrepl",
        "curses",
        "ensurepip",
        "idlelib",
        "pydoc_data",
        "test",
        "tkinter",
        "turtle.py",
        "turtledemo",
        "venv",
    ]
)
# Common modules are imported at build time. Compiling a module costs much fuel, and is repeated after a query or a
# refusal is undone.
COMMON = ["_pylong", "_strptime", "heapq"]
COMMON += [
    f"encodings.{name}"
    for name in ("ascii", "cp1252", "idna", "latin_1", "utf_8_sig", "utf_16", "utf_16_be", "utf_16_le")
]


class Library:
    """An importer for in-memory copies of the modules of a directory."""

    def __init__(self, folder: str) -> None:
        # The path and the compressed source of each module.
        self.modules: dict[str, tuple[str, bytes]] = {}
        self.add(folder, "")

    def add(self, folder: str, prefix: str) -> None:
        for entry in sorted(set(os.listdir(folder)) - LEFT_OUT):
            path = f"{folder}/{entry}"
            name = prefix[:-1] if entry == "__init__.py" else prefix + entry.removesuffix(".py")
            if entry.endswith(".py") and name not in sys.modules:
                self.modules[name] = path, packed(path)
            elif entry.isidentifier() and os.path.isdir(path):
                self.add(path, f"{name}.")

    def find_spec(self, name: str, *_: object) -> ModuleSpec | None:
        if name not in self.modules:
            return None
        path, _source = self.modules[name]
        loader: Any = self
        spec = ModuleSpec(name, loader, origin=path)
        spec.has_location = True
        if path.endswith("/__init__.py"):
            spec.submodule_search_locations = [os.path.dirname(path)]
        return spec

    def create_module(self, _: ModuleSpec) -> None:
        """Returns None to request Python's default module creation."""

    def exec_module(self, module: ModuleType) -> None:
        path, source = self.modules[module.__name__]
        exec(compile(zlib.decompress(source), path, "exec", dont_inherit=True), vars(module))  # noqa: S102


def packed(path: str) -> bytes:
    with open(path, "rb") as file:
        return zlib.compress(file.read())


def take_along() -> None:
    """Puts the standard library into the plugin. The build calls this once the author's modules have run."""
    for name in COMMON:
        import_module(name)
    library: Any = Library(os.path.dirname(sys.modules["encodings"].__path__[0]))
    finders: list[Any] = sys.meta_path
    finders.insert(finders.index(PathFinder), library)


def why_missing(error: BaseException) -> str | None:
    """Explains an error that occurs only inside a plugin. Returns None for other errors."""
    name = error.name if isinstance(error, ModuleNotFoundError) else None
    if name and name.partition(".")[0] in sys.stdlib_module_names:
        return f"Python for WebAssembly lacks the module `{name}`."
    if isinstance(error, FileNotFoundError):
        return "A plugin has no files but those of its packages: read other files at the top of a module."
    return None
