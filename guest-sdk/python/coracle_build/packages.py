"""Chooses the packages whose files a plugin contains, and copies them.

A plugin contains each package that the project imports anywhere, also inside a function, and the packages that those
require. It contains none of the project's other files, which may be secret.
"""

import os
import re
import sys
import zlib
from collections.abc import Iterator
from itertools import accumulate

from .archive import Archive
from .files import (
    BUILD_FOLDER,
    PROJECT,
    SYSTEM_ZONES,
    ZONES_COPY,
    unrecorded_listdir,
    unrecorded_open,
)

# The limit for all copies after compression, which leaves the interpreter and the program most of a plugin's 32 MiB.
# The largest packages are left out first.
MAX_BYTES = 4 << 20
# Files that a plugin's interpreter would never use.
IGNORED = ("__pycache__", ".pyc", ".pyi", ".so", ".pyd", ".dylib")
TEST_FOLDERS = {"test", "tests"}

IMPORT = re.compile(rb"^[ \t]*(?:lazy +)?(?:from +(\w+)|import +([\w., \t]+))", re.MULTILINE)
REQUIREMENT = re.compile(r"^Requires-Dist: *([\w.-]+)(?!.*\bextra *==)", re.MULTILINE)
INSTALLED_NAME = re.compile(r"^(\w+)(?:/|\.py,)", re.MULTILINE)


def read(path: str) -> bytes:
    with unrecorded_open(path, "rb") as file:
        return bytes(file.read())


def package_roots() -> list[str]:
    """componentize-py mounts the directories of the search path at /0, /1 and so on."""
    return [path for path in sys.path if path[1:].isdigit() and path not in (PROJECT, BUILD_FOLDER)]


def loaded_sources() -> set[str]:
    paths = (getattr(module, "__dict__", {}).get("__file__") for module in [*sys.modules.values()])
    return {path for path in paths if isinstance(path, str)}


def imported_names(source: bytes) -> Iterator[str]:
    for package, modules in IMPORT.findall(source):
        for module in (package or modules).decode().split(","):
            yield from module.replace(".", " ").split()[:1]


def normalised(distribution: str) -> str:
    return re.sub(r"[-_.]+", "_", distribution).lower()


class Distribution:
    """An installed distribution: its directory of metadata, its top-level modules and its requirements."""

    def __init__(self, folder: str) -> None:
        self.folder = folder
        texts = dict.fromkeys(["RECORD", "METADATA"], "")
        for name in texts.keys() & unrecorded_listdir(folder):
            texts[name] = read(f"{folder}/{name}").decode(errors="replace")
        self.modules = set(INSTALLED_NAME.findall(texts["RECORD"]))
        self.requires = {normalised(name) for name in REQUIREMENT.findall(texts["METADATA"])}


class Wanted:
    """The top-level modules that a call may import, and the distributions that provide them."""

    def __init__(self) -> None:
        self.listings = {root: unrecorded_listdir(root) for root in package_roots()}
        self.modules = {name.partition(".")[0] for name in sys.modules} - {"sitecustomize"}
        self.distributions: list[Distribution] = []
        for path in loaded_sources():
            if path.startswith(f"{PROJECT}/") and not path.startswith(f"{PROJECT}/coracle/") and path.endswith(".py"):
                self.modules.update(imported_names(read(path)))
        if self.paths():
            self.add_requirements()

    def add_requirements(self) -> None:
        installed: dict[str, Distribution] = {}
        for root, names in self.listings.items():
            for name in names:
                key = normalised(name.partition("-")[0])
                if name.endswith(".dist-info") and key not in installed:
                    installed[key] = Distribution(f"{root}/{name}")
        pending = [key for key, distribution in installed.items() if distribution.modules & self.modules]
        while pending:
            if distribution := installed.pop(pending.pop(), None):
                self.distributions.append(distribution)
                self.modules |= distribution.modules
                pending += distribution.requires

    def paths(self) -> list[str]:
        """Returns the directory or file of each wanted package. A later root adds only parts of namespace packages."""
        own = {path.split("/")[2].removesuffix(".py") for path in loaded_sources() if path.startswith(f"{PROJECT}/")}
        paths, found = [], own | sys.stdlib_module_names
        for root, names in self.listings.items():
            for name in sorted(names):
                module, path = name.removesuffix(".py"), f"{root}/{name}"
                if module in self.modules and module not in found and module != "__pycache__":
                    paths.append(path)
                    if name != module or os.path.isfile(f"{path}/__init__.py"):
                        found.add(module)
        return paths


class Tree:
    """The listing of a package's file or directory, which a plugin sees under `path`."""

    def __init__(self, source: str, path: str) -> None:
        self.source, self.path = source, path
        self.files: list[str] = []
        self.folders: dict[str, list[str]] = {}
        self.bytes = 0
        self.add("")

    def add(self, part: str) -> None:
        if os.path.isdir(self.source + part):
            names = [name for name in listing(self.source + part) if not name.startswith(".")]
            self.folders[self.path + part] = names
            for name in names:
                if name not in TEST_FOLDERS:
                    self.add(f"{part}/{name}")
        elif os.path.isfile(self.source + part):
            self.files.append(part)
            self.bytes += os.path.getsize(self.source + part)

    def contents(self) -> Iterator[tuple[str, bytes]]:
        for part in self.files:
            with open(self.source + part, "rb") as file:
                yield self.path + part, file.read()


def listing(folder: str) -> list[str]:
    return sorted(name for name in unrecorded_listdir(folder) if not name.endswith(IGNORED))


class Capture:
    """The files of a plugin. `add_wanted` may be repeated after more modules have been imported."""

    def __init__(self) -> None:
        self.archive = Archive()
        self.tried: set[str] = set()
        # Many time zones have the same content, which is stored once.
        self.packed: dict[bytes, bytes] = {}
        self.room = MAX_BYTES
        self.uses_zoneinfo = self.uses_system_zones = False
        roots = {root: root for root in (PROJECT, *package_roots())} | {SYSTEM_ZONES: ZONES_COPY}
        for path, source in roots.items():
            self.archive.roots.add(path)
            self.archive.folders[path] = listing(source)

    def add(self, tree: Tree) -> None:
        """Copies all files of a tree, or none if they do not fit."""
        # Measure first, because even freed memory would make the plugin larger.
        if tree.bytes > self.room and not self.fits(tree):
            return
        for path, content in tree.contents():
            packed = zlib.compress(content)
            self.room -= 0 if packed in self.packed else len(packed)
            self.archive.files[path] = len(content), self.packed.setdefault(packed, packed)
            if path.endswith(".py") and b"zoneinfo" in content:
                self.uses_zoneinfo |= "zoneinfo" in imported_names(content)
                self.uses_system_zones |= SYSTEM_ZONES.encode() in content
        self.archive.folders |= tree.folders

    def fits(self, tree: Tree) -> bool:
        sizes = accumulate(len(zlib.compress(content)) for _, content in tree.contents())
        return all(size <= self.room for size in sizes)

    def add_wanted(self) -> None:
        wanted = Wanted()
        self.uses_zoneinfo |= "zoneinfo" in wanted.modules
        trees = [Tree(path, path) for path in wanted.paths() if path not in self.tried]
        for distribution in wanted.distributions:
            # `importlib.metadata.version` reads this file. The others differ between installations.
            metadata = f"{distribution.folder}/METADATA"
            self.archive.folders[distribution.folder] = listing(distribution.folder)
            trees += [] if metadata in self.tried else [Tree(metadata, metadata)]
        for tree in sorted(trees, key=lambda tree: (tree.bytes, tree.path)):
            self.tried.add(tree.path)
            self.add(tree)
            if self.uses_system_zones and SYSTEM_ZONES not in self.tried:
                self.tried.add(SYSTEM_ZONES)
                self.add(Tree(ZONES_COPY, SYSTEM_ZONES))

    def finish(self) -> Archive:
        self.add_wanted()
        self.archive.loaded = loaded_sources()
        return self.archive
