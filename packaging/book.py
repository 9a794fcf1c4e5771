"""Builds the manual as a searchable site with mdBook, and checks the links of the result.

`python3 packaging/book.py TARGET` replaces the directory TARGET/manual with the site.
"""

import argparse
import html
import posixpath
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import unquote, urlsplit

import manual
from program import ROOT, run, tree

MDBOOK_VERSION = "0.5.2"
INDEX = "docs/README.md"
COMMAND_INDEX = "docs/reference/commands/README.md"
IMAGE_SUFFIXES = (".png", ".svg")


class BookError(Exception):
    """mdBook is unavailable, or the site has broken links."""


def check_mdbook() -> None:
    """Requires the pinned version, because the configuration keys and the heading anchors vary between versions."""
    found = run("mdbook", "--version").strip() if shutil.which("mdbook") else "no mdbook on the PATH"
    if found != f"mdbook v{MDBOOK_VERSION}":
        raise BookError(
            f"cannot build the manual: expected mdbook v{MDBOOK_VERSION}, found {found}; "
            f"run `cargo install mdbook --locked --version={MDBOOK_VERSION}`"
        )


def book_path(name: str) -> str:
    """Maps the path of a repository file to its path among the book's sources."""
    path = name.removeprefix("docs/") if name.startswith("docs/") else f"repository/{name}"
    return path.replace("README.md", "index.md") if path.endswith((".md", *IMAGE_SUFFIXES)) else f"{path}.md"


def chapter(name: str) -> str:
    """Returns a repository file as a chapter. Source code becomes a listing, because a browser would download it."""
    text = manual.read(name)
    if not name.endswith(".md"):
        return f"# `{name}`\n\n````{Path(name).suffix.removeprefix('.')}\n{text.rstrip()}\n````\n"

    def relocate(match: re.Match[str]) -> str:
        if not match["path"]:
            return match[0]
        target = book_path(manual.resolve(name, match["path"]))
        return f"]({posixpath.relpath(target, posixpath.dirname(book_path(name)) or '.')}"

    return manual.CODE_OR_LINK.sub(relocate, text)


def summary(chapters: list[str]) -> Iterator[str]:
    """Yields the lines of SUMMARY.md: the lists of the index, followed by the other files that pages link to."""
    unlisted = set(chapters) - {INDEX}

    def entry(indent: str, title: str, name: str) -> str:
        unlisted.discard(name)
        return f"{indent}- [{title}]({book_path(name)})"

    yield f"[Contents and glossary]({book_path(INDEX)})"
    for section in manual.read(INDEX).split("\n## "):
        items = re.findall(r"^( *)- \[(.+?)\]\((.+?)\)", section, flags=re.MULTILINE)
        if items:
            yield f"\n# {section.splitlines()[0]}\n"
        for indent, title, link in items:
            name = manual.resolve(INDEX, link)
            yield entry(indent, title, name)
            if name == COMMAND_INDEX:
                for command in sorted(page for page in unlisted if Path(page).parent == Path(name).parent):
                    yield entry(f"{indent}  ", f"coracle {Path(command).stem}", command)
    yield "- [Files from the repository]()"
    for name in sorted(unlisted):
        yield entry("  ", name, name)


def broken_links(site: Path) -> Iterator[str]:
    """Yields each relative link whose file or anchor is not part of the site."""
    files = {file for file in site.resolve().rglob("*") if file.is_file()}
    pages = {file: file.read_text(encoding="utf-8") for file in sorted(files) if file.suffix == ".html"}
    for page, text in pages.items():
        for link in re.findall(r'<\w[^<>]*? (?:href|src)="([^"]*)"', text):
            url = urlsplit(html.unescape(link))
            if url.scheme:
                continue
            target = (page.parent / unquote(url.path)).resolve() if url.path else page
            if target not in files or (url.fragment and f' id="{unquote(url.fragment)}"' not in pages.get(target, "")):
                yield f"{page}: broken link to {link}"


def build(site: Path) -> None:
    """Replaces the contents of the directory `site` with the manual."""
    check_mdbook()
    # Nothing links to a forwarding page, so those pages stay out of the navigation and the search results.
    files = manual.reachable([INDEX])
    chapters = [name for name in files if not name.endswith(IMAGE_SUFFIXES)]
    sources: dict[str, str | Path] = {"SUMMARY.md": "\n".join(summary(chapters))}
    for name, file in files.items():
        sources[book_path(name)] = chapter(name) if name in chapters else file
    with tempfile.TemporaryDirectory() as work:
        shutil.copytree(ROOT / "packaging/site", work, dirs_exist_ok=True)
        tree(Path(work) / "src", sources)
        run("mdbook", "build", work, "--dest-dir", site.resolve())
    if broken := list(broken_links(site)):
        raise BookError("\n".join(broken))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("target", type=Path, help="Cargo's target directory")
    site = parser.parse_args().target / "manual"
    try:
        build(site)
    except (BookError, OSError, subprocess.CalledProcessError) as error:
        sys.exit(str(error))
    print(f"open {site / 'index.html'} in a browser", file=sys.stderr)


if __name__ == "__main__":
    main()
