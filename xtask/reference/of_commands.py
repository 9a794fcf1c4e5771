"""Generates the command-line reference from the program's help output."""

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from pages import block, page

GLOBAL = "Options of all commands"
# The lists of a command's help. All other headings are those of the first page's groups, or of examples.
LISTS = re.compile(f"(Commands|Arguments|Options|{GLOBAL}|For .*):\n")
ROW = re.compile(r" {2,6}(\S.*?)(?: {2,}(.*))?")
EVERYWHERE = ("help", "-h, --help", "-V, --version")

Rows = list[tuple[str, str]]


class Help(NamedTuple):
    words: list[str]
    about: list[str]
    usage: str
    lists: dict[str, Rows]
    notes: list[str]

    @property
    def commands(self) -> list[str]:
        lists = (rows for title, rows in self.lists.items() if lists_commands(title))
        return [name for rows in lists for name, _ in rows]


def lists_commands(title: str) -> bool:
    return title.startswith(("Commands", "For "))


def rows_of(lines: list[str]) -> Rows:
    rows: Rows = []
    for line in lines:
        if row := ROW.fullmatch(line):
            rows.append((row[1], row[2] or ""))
        else:
            rows[-1] = (rows[-1][0], f"{rows[-1][1]} {line.strip()}".strip())
    return [row for row in rows if row[0] not in EVERYWHERE]


def ask(program: Path, words: list[str]) -> Help:
    # The help shows the name under which the program runs, and the values of its variables.
    asked = ["coracle", *words, "--help"]
    text = subprocess.run(asked, executable=program, env={}, check=True, stdout=subprocess.PIPE, encoding="utf-8").stdout
    about, _, rest = text.partition("\n\nUsage: ")
    # A paragraph begins with a line that is not indented.
    usage, *paragraphs = re.split(r"\n\s*\n(?=\S)", rest.strip())
    lists = {it.partition(":")[0]: rows_of(it.splitlines()[1:]) for it in paragraphs if LISTS.match(it)}
    notes = [it for it in paragraphs if not LISTS.match(it)]
    return Help(words, about.split("\n\n"), re.sub("\n +", "\n", usage), lists, notes)


def plain(text: str) -> str:
    """Escapes Markdown syntax in a text, except for backticks."""
    parts = re.sub(r"\[env: (\w+)=\]", r"[env: \1]", text).split("`")
    return "`".join(it if at % 2 else re.sub(r"([\\<*~$])", r"\\\1", it) for at, it in enumerate(parts))


def note(text: str) -> Iterator[str]:
    """Formats prose as text, and indented lines as a code block."""
    for found in re.finditer(r"((?:^  .*\n+)+)|((?:^\S.*\n)+)", f"{text}\n", re.MULTILINE):
        yield block("text", re.sub("(?m)^  ", "", found[1])) if found[1] else plain(found[2].strip())


def table(head: str, rows: Rows) -> str:
    lines = [f"| {' | '.join(cell.replace('|', chr(92) + '|') for cell in (name, plain(about)))} |" for name, about in rows]
    return "\n".join([f"| {head} | meaning |", "|---|---|", *lines]) if rows else ""


def quoted(rows: Rows) -> Rows:
    return [(f"`{name}`", about) for name, about in rows]


def described(program: Path, words: list[str]) -> Iterator[str]:
    """Lists a command, followed by all of its subcommands."""
    found = ask(program, words)
    yield from (f"{plain(it).rstrip('.')}." for it in found.about)
    yield block("text", found.usage)
    anchor = "-".join(["#coracle", *words])
    yield table("command", [(f"[`{name}`]({anchor}-{name})", about) for name, about in found.lists.get("Commands", [])])
    yield table("argument", quoted(found.lists.get("Arguments", [])))
    yield table("option", quoted(found.lists.get("Options", [])))
    for text in found.notes:
        yield from note(text)
    for name in found.commands:
        yield f"## `coracle {' '.join(words)} {name}`"
        yield from described(program, [*words, name])


def pages(program: Path) -> dict[str, str]:
    top = ask(program, [])
    index = ["`coracle COMMAND --help` and `man coracle-COMMAND` show the same texts.", block("text", top.usage)]
    for title, rows in top.lists.items():
        if lists_commands(title):
            index += [f"## {title}", table("command", [(f"[`{name}`]({name}.md)", about) for name, about in rows])]
    everywhere = [*top.lists[GLOBAL], ("-h, --help", "Print help"), ("-V, --version", "Print version")]
    index += [f"## {GLOBAL}", table("option", quoted(everywhere)), "## First steps and exit codes"]
    index += [paragraph for text in top.notes for paragraph in note(text)]
    found = {"commands/README.md": page("The command line", index)}
    for name in top.commands:
        see = f"See also the [{GLOBAL.lower()}](README.md#{GLOBAL.lower().replace(' ', '-')})."
        found[f"commands/{name}.md"] = page(f"`coracle {name}`", [*described(program, [name]), see])
    return found
