"""The SDKs of C, C++ and Zig, each of which has its public names in one file."""

import re
from collections.abc import Iterator
from pathlib import Path

from outline import declarations, overview
from pages import Entry, Part, gathered, read

END = "// Implementation details follow."
# Zig's standard library requires these names to be public. Plugins do not use them.
ZIG_HOOKS = {"panic", "std_options", "std_options_debug_io"}


def header(file: Path, begin: str) -> Part:
    """Returns a header's opening comment, the macros that the comment names, and the text from `begin` to `END`."""
    text = read(file)
    if begin not in text or END not in text:
        raise SystemExit(f"{file}: expected the public declarations between the lines {begin!r} and {END!r}")
    comment, public = overview(text), text[text.index(begin) : text.index(END)]
    macros = re.findall(r"^(#define (CORACLE\w*\().*?\))", text.replace(public, ""), re.MULTILINE)
    signatures = "".join(f"{signature} /* ... */\n" for signature, call in macros if call in comment)
    return Part(file.name, "\n".join(filter(None, [comment, signatures, public])), [])


def zig_entries(file: Path) -> Iterator[Entry]:
    """Yields the public declarations. A re-exported struct is followed by its fields."""
    for item in declarations(read(file).splitlines()):
        named = re.match(r"pub (fn|const) (\w+)", item.first)
        if not named or named[2] in ZIG_HOOKS:
            continue
        yield Entry(named[2], item.shown(item.head() if named[1] == "fn" else None))
        if imported := re.search(r'= @import\("(\w+\.zig)"\)\.(\w+);', item.first):
            for origin in declarations(read(file.with_name(imported[1])).splitlines()):
                if origin.first == f"pub const {imported[2]} = struct {{":
                    fields = [field.shown() for field in origin.members() if re.match(r"\w+:", field.first)]
                    yield Entry(named[2], origin.shown([origin.first, *fields, "};"]))


def zig(file: Path) -> Part:
    return Part(file.name, overview(read(file)), gathered(zig_entries(file)))
