"""Holds compressed copies of files, and the names of the files that were left out."""

import os
import zlib
from errno import EISDIR, ENOENT, ENOTDIR
from stat import S_IFDIR, S_IFREG


class LeftOut(Exception):
    """The path may have existed during the build, but the archive has no copy."""


class Archive:
    def __init__(self) -> None:
        # The size and the compressed content of each file.
        self.files: dict[str, tuple[int, bytes]] = {}
        # The names in each directory. A name that is neither in `files` nor in `folders` was left out.
        self.folders: dict[str, list[str]] = {}
        # The directories of the search path, whose listings include files that are unrelated to the machine.
        self.roots: set[str] = set()
        # The sources of modules that are loaded. A traceback looks for them, and works without them.
        self.loaded: set[str] = set()

    def covers(self, path: str) -> bool:
        return any(path == root or path.startswith(f"{root}/") for root in self.roots)

    def error_for(self, path: str) -> Exception:
        """Returns the error for a covered path that is neither a file nor a directory of the archive."""
        folder, name = os.path.split(path)
        while folder not in self.folders and folder not in self.files:
            folder, name = os.path.split(folder)
        if folder in self.files:
            return os_error(ENOTDIR, path)
        return LeftOut() if name in self.folders[folder] and path not in self.loaded else os_error(ENOENT, path)

    def read(self, path: str) -> bytes:
        if path in self.files:
            return zlib.decompress(self.files[path][1])
        raise os_error(EISDIR, path) if path in self.folders else self.error_for(path)

    def stat(self, path: str) -> os.stat_result:
        if path in self.files:
            mode, size = S_IFREG | 0o444, self.files[path][0]
        elif path in self.folders:
            mode, size = S_IFDIR | 0o555, 0
        else:
            raise self.error_for(path)
        return os.stat_result((mode, 0, 0, 1, 0, 0, size, 0, 0, 0))

    def names(self, path: str) -> list[str]:
        if path in self.folders:
            return [*self.folders[path]]
        raise os_error(ENOTDIR, path) if path in self.files else self.error_for(path)


def os_error(code: int, path: str) -> OSError:
    return OSError(code, os.strerror(code), path)
