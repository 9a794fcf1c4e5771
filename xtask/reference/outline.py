"""Cuts the source of a language with braces into declarations.

It goes by indentation, which the formatters make reliable, so that it needs no compiler.
"""

import re
from typing import NamedTuple

COMMENT = ("//", "/*", "*")
GOES_ON = re.compile(r"[)\]}>{]|where\b")


class Declaration(NamedTuple):
    # The comments and attributes right above it.
    above: list[str]
    lines: list[str]

    @property
    def first(self) -> str:
        return self.lines[0].strip()

    def shown(self, lines: list[str] | None = None) -> str:
        return "\n".join([*self.above, *(lines or self.lines)])

    def head(self) -> list[str]:
        """Returns the lines before the body's opening brace, or all lines if there is no body."""
        lines = self.lines
        if len(lines) == 1:
            return [before_body(lines[0])]
        if not lines[-1].strip().startswith("}"):
            return lines
        outer = [at for at, line in enumerate(lines[:-1]) if line and depth(line) == depth(lines[0])]
        last = next((at for at in range(outer[-1], len(lines)) if lines[at].endswith("{")), None)
        if last is None:
            return lines
        return [line for line in [*lines[:last], lines[last].removesuffix("{").rstrip()] if line]

    def members(self) -> list["Declaration"]:
        """Returns the declarations nested in the body."""
        begin = next((at + 1 for at in range(len(self.head()) - 1, len(self.lines)) if opens(self.lines[at])), None)
        return declarations(self.lines[begin:-1]) if begin else []


def opens(line: str) -> bool:
    return line.endswith("{")


def depth(line: str) -> int:
    return len(line) - len(line.lstrip())


def before_body(line: str) -> str:
    """A function on one line, without its body."""
    if not line.endswith("}"):
        return line
    level = 0
    for at, letter in enumerate(line):
        level += (letter in "([") - (letter in ")]")
        if level == 0 and line.startswith(" {", at):
            return line[:at]
    return line


def declarations(lines: list[str]) -> list[Declaration]:
    """Returns the declarations at the indentation of the first line."""
    level = next((depth(line) for line in lines if line.strip()), 0)
    found: list[Declaration] = []
    above: list[str] = []
    for line in lines:
        text = line.strip()
        is_inner = depth(line) > level or GOES_ON.match(text)
        if not text:
            if found and not above:
                found[-1].lines.append("")
            above = []
        elif is_inner and above:
            above.append(line)
        elif is_inner and found:
            found[-1].lines.append(line)
        elif text.startswith((*COMMENT, "#[", "#![")):
            above.append(line)
        else:
            found.append(Declaration(above, [line]))
            above = []
    for declaration in found:
        while not declaration.lines[-1]:
            declaration.lines.pop()
    return found


def overview(text: str, mark: str = "//") -> str:
    """The comment with which a file begins."""
    found = re.match(f"({re.escape(mark)}.*\n)+", text)
    return found[0] if found else ""


def enclosed(head: list[str], members: list[str], between: str = "\n\n") -> list[str]:
    """A type with the members that are shown."""
    if not members:
        return [*head[:-1], f"{head[-1]} {{}}"]
    return [*head[:-1], f"{head[-1]} {{", between.join(members), "}"]
