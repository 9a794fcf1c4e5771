"""Extracts the exports of a Rust crate, with the methods and traits of its types."""

import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from outline import Declaration, declarations, enclosed, overview
from pages import Entry, Part, gathered, read

ITEM = re.compile(r"pub (?:(?:const |async |unsafe )*(fn)|(struct|enum|trait|type|const|static|mod)) (\w+)")
TYPE = re.compile(r"(?:pub\S* )?(?:struct|enum|trait|type) (\w+)")
USE = re.compile(r"pub use ([\w:]+)::(?:\{(.*)\}|(\w+|\*));", re.DOTALL)
RENAMED = re.compile(r"\w+ as (\w+)")
KEPT_ABOVE = ("///", "#[derive", "#[non_exhaustive", "#[deprecated", "#[cfg(")
UNSEEN = ("#[doc(hidden)]", "#[cfg(test)]", '#[cfg(feature = "fuzzing")]')


@cache
def source(file: Path) -> list[Declaration]:
    found = declarations(read(file).splitlines())
    return [it for it in found if not any(line.strip() in UNSEEN for line in it.above)]


def comments(lines: list[str]) -> list[str]:
    """Doc comments as rustdoc shows them: an example is indented, and lacks its hidden lines."""
    shown, is_example = [], False
    for line in lines:
        parts = re.fullmatch(r"(\s*//[/!]) ?(.*)", line)
        if not parts:
            shown.append(line)
        elif parts[2].startswith("```"):
            is_example = not is_example
        elif not is_example or not re.match("#( |$)", parts[2]):
            shown.append(f"{parts[1]} {'    ' * is_example}{parts[2]}".rstrip())
    return shown


def shown(item: Declaration, lines: list[str] | None = None) -> str:
    above, is_kept = [], False
    for line in item.above:
        # Any other line continues a multi-line attribute.
        if line.lstrip().startswith(("//", "#")):
            is_kept = line.lstrip().startswith(KEPT_ABOVE)
        if is_kept:
            above.append(line)
    return "\n".join([*comments(above), *(lines or item.lines)])


def signature(item: Declaration) -> str:
    if " fn " not in f" {item.first}":
        return shown(item)
    *lines, last = item.head()
    return shown(item, [*lines, f"{last.rstrip(',;')};"])


def is_seen(member: Declaration) -> bool:
    return not any(line.strip() in UNSEEN for line in member.above)


def declared(item: Declaration, kind: str) -> str:
    members = [it for it in item.members() if is_seen(it)]
    if kind == "fn":
        return signature(item)
    if kind == "trait" and members:
        provided = [signature(it) if it.lines == it.head() else f"{signature(it)} // has a default" for it in members]
        return shown(item, enclosed(item.head(), provided))
    if kind == "struct" and members:
        fields = [shown(it) for it in members if it.first.startswith("pub ")]
        private = ["    // private fields"] * (len(fields) < len(members))
        return shown(item, enclosed(item.head(), fields + private, "\n"))
    if kind == "struct" and item.first.endswith(");") and "(pub " not in item.first:
        return shown(item, [f"{item.first.partition('(')[0]}(/* private fields */);"])
    if kind == "enum" and members:
        return shown(item, enclosed(item.head(), [shown(it) for it in members], "\n"))
    return shown(item)


def implemented(block: Declaration) -> str:
    """The name of the type that an `impl` is for."""
    text = " ".join(block.head()).replace("->", "")
    while (plainer := re.sub("<[^<>]*>", "", text)) != text:
        text = plainer
    found = re.match(r"impl (?:.* for )?\s*(?:\w+::)*(\w+)", text)
    return found[1] if found else ""


class Crate:
    def __init__(self, folder: Path) -> None:
        self.top = folder / "src/lib.rs"
        self.files = sorted((it for it in self.top.parent.rglob("*.rs") if it.name != "tests.rs"), key=self.order)

    @staticmethod
    def order(file: Path) -> tuple[str, ...]:
        """A module comes before those within it."""
        return file.with_suffix("").parts

    def follow(self, file: Path, path: str) -> Path:
        """Resolves a module path in `file`. For a module of another crate, the returned file does not exist."""
        folder = file.parent if file == self.top else file.with_suffix("")
        for step in path.split("::"):
            folder = {"crate": self.top.parent, "self": folder, "super": folder.parent}.get(step, folder / step)
        return self.top if folder == self.top.parent else folder.with_suffix(".rs")

    def blocks(self, home: Path, name: str) -> Iterator[str]:
        """Yields the `impl` blocks of a type, skipping files that define another type with the same name."""
        methods, traits = [], []
        for file in [home, *(it for it in self.files if it != home)]:
            if file != home and any((kind := TYPE.match(it.first)) and kind[1] == name for it in source(file)):
                continue
            for block in source(file):
                if not block.first.startswith("impl") or implemented(block) != name:
                    continue
                head = [" ".join(it.strip() for it in block.head()).rstrip(",")]
                public = [it for it in block.members() if it.first.startswith("pub ") and is_seen(it)]
                if public:
                    methods.append((head[0], "\n\n".join(map(signature, public))))
                elif " for " in head[0]:
                    traits.append(f"{head[0]} {{}}")
        for same in dict.fromkeys(head for head, _ in methods):
            yield "\n".join(enclosed([same], [text for head, text in methods if head == same]))
        if traits:
            yield "\n".join(traits)

    def made_by_macro(self, file: Path, name: str) -> Iterator[Entry]:
        """A type that a macro of the file writes, followed by the call that lists its members."""
        for macro in (it for it in source(file) if it.first.startswith("macro_rules!")):
            inner = declarations([it.removeprefix(" " * 8) for it in macro.lines if it.startswith(" " * 8)])
            for item in (it for it in inner if (kind := TYPE.match(it.first)) and kind[1] == name):
                calls = [it for it in source(file) if it.first.startswith(f"{macro.first.split()[1]}!")]
                texts = [shown(item, [f"{item.first} .. }}"]), *map(shown, calls), *self.blocks(file, name)]
                yield Entry(name, "\n\n".join(texts))

    def exports(self, file: Path) -> Iterator[Entry]:
        for item in source(file):
            text = "\n".join(item.lines)
            if text.startswith("pub use "):
                yield from (Entry(alias, shown(item)) for alias in RENAMED.findall(text))
            if used := USE.match(text):
                origin = self.follow(file, used[1])
                names = re.findall(r"[\w*]+", RENAMED.sub("", used[2] or used[3]))
                if origin.exists():
                    yield from (it for it in self.exports(origin) if it.name in names or "*" in names)
                    yield from (it for name in names for it in self.made_by_macro(origin, name))
                else:
                    yield from (Entry(name, shown(item)) for name in names)
            elif (own := ITEM.match(item.first)) and not (own[2] == "mod" and ";" in item.first):
                blocks = self.blocks(file, own[3]) if own[2] in ("struct", "enum") else []
                yield Entry(own[3], "\n\n".join([declared(item, own[1] or own[2]), *blocks]))

    def macros(self) -> Iterator[Entry]:
        for item in (it for file in self.files for it in source(file) if "#[macro_export]" in it.above):
            yield Entry(f"{item.first.split()[1]}!", shown(item, [f"{item.first} .. }}"]))

    def parts(self, name: str, file: Path | None = None) -> Iterator[Part]:
        """The crate, and each public module that has a file."""
        file = file or self.top
        about = "\n".join(comments(overview(read(file), "//!").splitlines()))
        macros = self.macros() if file == self.top else []
        yield Part(name, about, gathered([*macros, *sorted(self.exports(file), key=lambda it: it.name.lower())]))
        for item in source(file):
            if inner := re.match(r"pub mod (\w+);", item.first):
                yield from self.parts(f"{name}::{inner[1]}", self.follow(file, inner[1]))
