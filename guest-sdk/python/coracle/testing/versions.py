"""Pairs the classes of two versions of a machine.

A plugin has one version, so a saved class name finds the new class after an upgrade. A test has both versions loaded.
"""

import sys
from os.path import commonprefix
from pathlib import Path

from .. import names


def successors(old: type, new: type, earlier: dict[type, type]) -> dict[type, type]:
    """Maps the classes of the old machine, and of `earlier` upgrades, to the new machine's classes of the same name."""
    found: dict[type, type] = {}
    for namesakes in names.classes.values():
        before = [cls for cls in namesakes if closeness(cls, old) > closeness(cls, new)]
        after = [cls for cls in namesakes if closeness(cls, new) > closeness(cls, old)]
        if len(before) == len(after) == 1 and before[0] not in after[0].__mro__:
            found[before[0]] = after[0]
    return {cls: found.get(successor, successor) for cls, successor in earlier.items()} | found


def closeness(*classes: type) -> int:
    """Returns the number of leading path components that the source files of these classes share."""
    files = [getattr(sys.modules.get(cls.__module__), "__file__", None) or "" for cls in classes]
    return len(commonprefix([Path(file).parts for file in files]))
