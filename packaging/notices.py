"""Collects the licences and copyright notices of the executable's dependencies, which every package must include."""

import html
import importlib.util
import json
import re
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from program import Program, run

Crate = dict[str, Any]

# The executable, and the example plugins that it embeds.
PRODUCTS = ["coracle", "kv", "kv-v2"]

NOTICE = re.compile(r"(licen[sc]e|unlicense|copying|copyright|notice)(?!.*\.(rs|py|sh|c|h)$)", re.IGNORECASE)

HEAD = """\
Coracle is under the Apache License 2.0: see LICENSE. The program is built from the works of others below, under their
own terms. Each text follows the names of the works that it came with.
"""


class MissingNotice(Exception):
    pass


def crates(program: Program) -> list[Crate]:
    """Returns the third-party crates, including build dependencies but excluding development dependencies."""
    targets = [program.target, "wasm32-unknown-unknown"]
    known = json.loads(run("cargo", "metadata", "--locked", "--format-version=1",
                           *(f"--filter-platform={target}" for target in targets)))
    packages = {package["id"]: package for package in known["packages"]}
    uses = {
        node["id"]: [dep["pkg"] for dep in node["deps"] if any(use["kind"] != "dev" for use in dep["dep_kinds"])]
        for node in known["resolve"]["nodes"]
    }
    members = {packages[member]["name"]: member for member in known["workspace_members"]}
    found, left = set(), [members[name] for name in PRODUCTS]
    while left:
        if (crate := left.pop()) not in found:
            found.add(crate)
            left += uses[crate]
    return [packages[key] for key in sorted(found) if packages[key]["source"]]


def own_texts(crate: Crate) -> list[str]:
    """Finds a crate's licence texts, including those of vendored code in its subdirectories."""
    top = Path(crate["manifest_path"]).parent
    files = {path for path in top.rglob("*") if NOTICE.match(path.name) or path.parent == top / "LICENSES"}
    if crate["license_file"]:
        files.add(top / crate["license_file"])
    return [path.read_text(errors="replace") for path in sorted(files) if path.is_file()]


def standard_texts(crate: Crate, rust: Path) -> list[str]:
    """Returns the standard licence text for a crate that names its licence but does not include it."""
    if crate["license"] == "0BSD":
        return ["The BSD Zero Clause License asks for no notice.\n"]
    for choice in re.split(r" OR |/", crate["license"] or "no licence"):
        files = [rust / "licenses" / f"{name.strip('() ')}.txt" for name in re.split(" AND | WITH ", choice)]
        if all(path.exists() for path in files):
            holders = ", ".join(crate["authors"]) or f"the authors of {crate['name']}"
            return [path.read_text().replace("<year> <copyright holders>", holders) for path in files]
    raise MissingNotice(f"{crate['name']} {crate['version']} has no text for its licence ({crate['license']})")


def works(program: Program) -> Iterator[tuple[str, list[str]]]:
    rust = Path(run("rustc", "--print=sysroot").strip()) / "share/doc/rust"
    for crate in crates(program):
        name = f"{crate['name']} {crate['version']} ({crate['license'] or 'its own licence'})"
        yield name, own_texts(crate) or standard_texts(crate, rust)

    page = re.sub(r"<[^>]*>", "", (rust / "COPYRIGHT-library.html").read_text())
    library = re.sub(r"\n\s*\n", "\n\n", html.unescape(page))
    named = [path for path in sorted((rust / "licenses").iterdir()) if path.stem in library]
    yield "Rust's standard library", [library, *(path.read_text() for path in named)]

    # Zig links the program, and adds its own routines for arithmetic and for unwinding.
    zig = importlib.util.find_spec("ziglang")
    if not zig or not zig.origin:
        raise MissingNotice("ziglang is not installed: see packaging/requirements.txt")
    for name, file in [("Zig's compiler_rt", "LICENSE"), ("LLVM's libunwind", "lib/libunwind/LICENSE.TXT")]:
        yield name, [(Path(zig.origin).parent / file).read_text()]


def write(program: Program) -> None:
    """Writes the notices file. A text that several dependencies share appears only once."""
    texts: dict[str, str] = {}
    users: dict[str, set[str]] = defaultdict(set)
    for name, own in works(program):
        for text in own:
            words = " ".join(text.split())
            texts.setdefault(words, text.strip("\n"))
            users[words].add(name)
    parts = ("\n".join(["=" * 80, *sorted(users[words]), "-" * 80, text, ""]) for words, text in texts.items())
    program.notices.write_text("\n".join([HEAD, *parts]))
