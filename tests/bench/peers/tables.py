"""The tables of docs/performance.md, each between a comment with its name and `<!-- end -->`."""

import re
from collections.abc import Iterable, Sequence
from pathlib import Path

PAGE = Path(__file__).resolve().parents[3] / "docs/performance.md"


def number(value: float) -> str:
    return f"{value:.0f}" if value >= 100 else f"{value:.3g}"


def table(head: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    lines = [head, ["---"] * len(head), *rows]
    return "".join(f"| {' | '.join(map(str, line))} |\n" for line in lines)


def marked(name: str) -> re.Pattern[str]:
    return re.compile(f"(<!-- {name} -->\n)(.*?)(<!-- end -->)", re.DOTALL)


def published(name: str, page: Path) -> dict[str, list[str]]:
    """The rows that a table has now, by their first cells."""
    found = marked(name).search(page.read_text())
    rows = [line[2:-2].split(" | ") for line in (found[2] if found else "").splitlines() if line.startswith("| ")]
    return {row[0]: row for row in rows}


def publish(name: str, text: str, page: Path = PAGE) -> None:
    print(text, flush=True)
    written, places = marked(name).subn(lambda found: f"{found[1]}\n{text}\n{found[3]}", page.read_text())
    if not places:
        raise SystemExit(f"{page} has no place for this table: add the lines <!-- {name} --> and <!-- end -->")
    page.write_text(written)
