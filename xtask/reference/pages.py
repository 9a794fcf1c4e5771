"""Types and formatting shared by all generated pages."""

from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
FOLDER = ROOT / "docs/reference"
NOTICE = "<!-- Written by `cargo xtask reference`. Change the source, not this page. -->"


class Entry(NamedTuple):
    """A public name with its declarations and their comments, but without bodies."""

    name: str
    text: str


class Part(NamedTuple):
    """An importable module or package."""

    name: str
    overview: str
    entries: list[Entry]


def block(language: str, text: str) -> str:
    """Wraps text in a code fence. Nested fences use the other fence syntax so that they cannot end the block."""
    return f"```{language}\n{text.strip(chr(10)).replace('```', '~~~')}\n```"


def page(title: str, paragraphs: Iterable[str]) -> str:
    return "\n\n".join([f"# {title}", NOTICE, *filter(None, paragraphs)]) + "\n"


def library_page(title: str, lead: str, language: str, parts: list[Part]) -> str:
    paragraphs = [lead]
    for part in parts:
        paragraphs += [f"## `{part.name}`", part.overview and block(language, part.overview)]
        for entry in part.entries:
            paragraphs += [f"### `{entry.name}`", block(language, entry.text)]
    if not any(part.overview or part.entries for part in parts):
        raise SystemExit(f"{title}: its sources declare nothing; see where xtask/reference looks for them")
    return page(title, paragraphs)


def gathered(entries: Iterable[Entry]) -> list[Entry]:
    """Joins the entries of one name. The order stays, because a comment may refer to the one before it."""
    texts: dict[str, list[str]] = {}
    for name, text in entries:
        if text not in texts.setdefault(name, []):
            texts[name].append(text)
    return [Entry(name, "\n\n".join(its)) for name, its in texts.items()]


def read(file: Path) -> str:
    return file.read_text(encoding="utf-8")
