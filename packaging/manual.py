"""Collects the Markdown manual for a package: the pages, and every repository file that they link to.

`python3 packaging/manual.py DIRECTORY` copies the files into that directory.
"""

import posixpath
import re
import sys
from collections.abc import Iterable
from pathlib import Path

from program import ROOT, tree

# Code is matched too, so that text such as `items[0](argument)` is not mistaken for a link. Only a relative link sets
# the group `path`.
CODE_OR_LINK = re.compile(r"```.*?```|`[^`]*`|\]\((?!\w+:)(?P<path>[^)#]+)", flags=re.DOTALL)


def read(name: str) -> str:
    """Returns the text of a repository file."""
    return (ROOT / name).read_text(encoding="utf-8-sig")


def resolve(page: str, link: str) -> str:
    """Returns the target of a link on `page`, relative to the repository root."""
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), link))


def reachable(names: Iterable[str]) -> dict[str, Path]:
    """Returns the given files and all files that they link to, directly or indirectly."""
    pending, found = list(names), {}
    while pending:
        name = pending.pop()
        if name not in found:
            found[name] = ROOT / name
            if name.endswith(".md"):
                pending.extend(resolve(name, link) for link in CODE_OR_LINK.findall(read(name)) if link)
    return found


def files() -> dict[str, Path]:
    """Returns the files to package. Each file keeps its path in the repository, so that no link has to change."""
    pages = sorted(str(file.relative_to(ROOT)) for file in (ROOT / "docs").rglob("*") if file.is_file())
    return reachable(["README.md", "LICENSE", *pages])


if __name__ == "__main__":
    tree(Path(sys.argv[1]), files())
