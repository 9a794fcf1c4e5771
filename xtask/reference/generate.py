"""Writes docs/reference from the sources of the SDKs and client libraries, and from the help of the program."""

import argparse
import sys
from pathlib import Path

sys.dont_write_bytecode = True
import of_commands
import of_go
import of_headers
import of_python
import of_typescript
from completeness import missing_names
from of_rust import Crate
from pages import FOLDER, NOTICE, ROOT, Part, library_page, read

SDKS, CLIENTS = ROOT / "guest-sdk", ROOT / "clients"


def sdk(title: str, guide: str, language: str, parts: list[Part]) -> tuple[str, str]:
    lead = f"The public API of the SDK. For an introduction, see [the guide](../authors/{guide}.md)."
    return f"{guide}-sdk.md", library_page(f"The SDK for {title}", lead, language, parts)


def client(title: str, guide: str, language: str, parts: list[Part]) -> tuple[str, str]:
    lead = f"The public API of the client library. For an introduction, see [the guide](../authors/{guide}.md)."
    return f"{title.lower()}-client.md", library_page(f"The client library for {title}", lead, language, parts)


def libraries() -> dict[str, str]:
    top = SDKS / "javascript"
    declared = sorted(it for it in top.rglob("*.d.ts") if "node_modules" not in it.parts)
    javascript = [of_typescript.part(str(it.relative_to(top)).replace(".d.ts", ".js"), it) for it in declared]
    typescript = [of_typescript.part("coracle-client", CLIENTS / "typescript/src/index.ts")]
    return dict([
        sdk("Python", "python", "python", of_python.parts(SDKS / "python/coracle")),
        sdk("JavaScript and TypeScript", "javascript", "ts", sorted(javascript, key=lambda it: it.name)),
        sdk("Go", "go", "go", of_go.parts(SDKS / "go")),
        sdk("Rust", "rust", "rust", list(Crate(SDKS / "rust").parts("coracle_guest"))),
        sdk(
            "C",
            "c",
            "c",
            [
                of_headers.header(SDKS / "c/coracle.h", "// The plugin's display name"),
                of_headers.header(SDKS / "c/coracle_store.h", "enum { CORACLE_MAX_KEY"),
            ],
        ),
        sdk(
            "C++",
            "cpp",
            "cpp",
            [
                of_headers.header(SDKS / "cpp/coracle.hpp", "namespace coracle {"),
                of_headers.header(SDKS / "cpp/coracle_store.hpp", "namespace coracle::store {"),
            ],
        ),
        sdk("Zig", "zig", "zig", [of_headers.zig(SDKS / "zig" / it) for it in ("coracle.zig", "coracle_store.zig")]),
        client("Python", "clients", "python", of_python.parts(CLIENTS / "python/coracle_client")),
        client("TypeScript", "clients", "ts", typescript),
        client("Go", "clients", "go", of_go.parts(CLIENTS / "go")),
        client("Rust", "rust-client", "rust", list(Crate(ROOT / "host/crates/client").parts("coracle_client"))),
    ])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--program", type=Path, help="a build of coracle; without it, the pages of commands stay as they are")
    parser.add_argument("--check", action="store_true", help="write nothing, and fail if a page is outdated")
    options = parser.parse_args()
    pages = libraries()
    if missing := list(missing_names(pages)):
        sys.exit("\n  ".join(["the references lack these public names; export them, or fix the generator:", *missing]))
    if options.program:
        pages |= of_commands.pages(options.program.resolve())
    present = {str(it.relative_to(FOLDER)): read(it) for it in FOLDER.glob("**/*.md" if options.program else "*.md")}
    # The directory also contains handwritten pages, which must not be removed.
    present = {name: text for name, text in present.items() if NOTICE in text}
    outdated = sorted(name for name in pages | present if pages.get(name) != present.get(name))
    if options.check and outdated:
        sys.exit(f"outdated in docs/reference: {', '.join(outdated)}\nrun `cargo xtask reference`")
    for name in outdated:
        file = FOLDER / name
        if name in pages:
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(pages[name], encoding="utf-8")
        else:
            file.unlink()
        print(file.relative_to(ROOT), file=sys.stderr)


if __name__ == "__main__":
    main()
