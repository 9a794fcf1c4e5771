"""Checks that no public Rust item of a release is removed or changes its signature.

Usage: rust_items.py CARGO_SEMVER_CHECKS SOURCES_OF_THE_RELEASE WORK_FOLDER

cargo-semver-checks compares what rustdoc says of each shipped crate. It compares no types, and does not follow an item
into another crate. So a program that uses every item with its released types is written, and has to compile.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

from signatures import Json, Release

ROOT = Path(__file__).resolve().parents[2]
CARGO = os.environ.get("CARGO", "cargo")

# The crates that the manual offers to users. All others are internal.
OFFERED = {"coracle-client", "coracle-guest"}

# The lints by which an enum or a struct gains a member, as those of internal crates may.
GROWTH = {
    "constructible_struct_adds_field",
    "constructible_struct_adds_private_field",
    "enum_struct_variant_field_added",
    "enum_variant_added",
}

# The crate that `coracle` has its modules from, and the items that it has not from there.
NODE = "coracle-node"
OF_THE_FACADE = {"main", "cli", "RELEASE"}


def shipped(sources: Path) -> dict[str, Path]:
    """Returns the folder of each crate that a release ships, by its name."""
    folders = [sources / it for it in ("host", "proto", "guest-sdk/rust")] + sorted(sources.glob("host/crates/*"))
    return {tomllib.loads((it / "Cargo.toml").read_text())["package"]["name"]: it for it in folders}


def describe(sources: Path, work: Path) -> dict[str, Json]:
    """Returns rustdoc's description of each shipped crate."""
    files = {name: work / "target/doc" / f"{name.replace('-', '_')}.json" for name in shipped(sources)}
    # Both versions are written to one place.
    shutil.rmtree(work / "target/doc", ignore_errors=True)
    flags = "-Z unstable-options --output-format json --document-private-items --document-hidden-items --cap-lints allow"
    packages = [f"--package={name}" for name in files]
    cargo(sources, work, ["doc", "--locked", "--no-deps", "--lib", *packages], RUSTDOCFLAGS=flags).check_returncode()
    return {name: json.loads(file.read_bytes()) for name, file in files.items()}


def cargo(folder: Path, work: Path, words: list[str], **variables: str) -> subprocess.CompletedProcess[bytes]:
    # A stable rustdoc writes JSON only with RUSTC_BOOTSTRAP. Build scripts watch it, so the target folder is another one.
    variables |= {"RUSTC_BOOTSTRAP": "1", "CARGO_TARGET_DIR": str(work / "target")}
    return subprocess.run([CARGO, *words], cwd=folder, env=os.environ | variables, check=False)


def with_root(crate: Json, name: str, without: set[str]) -> Json:
    """Returns a description whose root module has this name, and lacks these items."""
    index, root = crate["index"], str(crate["root"])
    module = index[root]["inner"]["module"]
    items = [it for it in module["items"] if index[str(it)]["name"] not in without]
    changed = index[root] | {"name": name, "inner": {"module": module | {"items": items}}}
    return crate | {"index": index | {root: changed}}


def breaks(tool: str, name: str, released: Json, today: Json, work: Path) -> bool:
    """Runs the tool on one crate, and prints what it has found against the promise."""
    before, after = work / "released.json", work / "today.json"
    before.write_text(json.dumps(released))
    after.write_text(json.dumps(today))
    line = [tool, "semver-checks", "--release-type=minor", "--color=never"]
    ran = subprocess.run(
        [*line, "--baseline-rustdoc", before, "--current-rustdoc", after], capture_output=True, text=True, check=False
    )
    found = re.findall(r"^--- failure (\w+):(.*?)(?=^--- |\Z)", ran.stdout, re.MULTILINE | re.DOTALL)
    checked = re.search(r"Checked .*", ran.stderr)
    if not checked or ran.returncode != 0 and not found:
        sys.exit(f"{name}: the tool has failed:\n{ran.stdout}{ran.stderr}")
    refused = [lint + text for lint, text in found if name in OFFERED or lint not in GROWTH]
    print(f"{name}: {checked[0]}; {len(refused)} against the promise", *refused, sep="\n", flush=True)
    return bool(refused)


def compiles(release: Release, work: Path) -> bool:
    """Writes the program that uses all items of the release, and checks it against today's crates."""
    folder = work / "program"
    (folder / "src").mkdir(parents=True, exist_ok=True)
    uses = list(release.uses())
    (folder / "src/lib.rs").write_text("\n".join(["#![allow(warnings)]", *uses]))
    ours = shipped(ROOT)
    workspace = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["dependencies"]
    lines = ["[package]", 'name = "uses-all"', 'edition = "2024"', "[workspace]", "[dependencies]"]
    for name in sorted(release.dependencies | set(ours)):
        if name in ours:
            lines.append(f"{name}.path = {json.dumps(str(ours[name]))}")
        else:
            package = name if name in workspace else name.replace("_", "-")
            wanted = workspace[package]
            version = wanted if isinstance(wanted, str) else wanted["version"]
            lines.append(f'{package} = {{ version = "{version}", default-features = false }}')
    (folder / "Cargo.toml").write_text("\n".join(lines))
    shutil.copy(ROOT / "Cargo.lock", folder)
    print(f"compiling {len(uses)} uses of items", flush=True)
    # From the checkout, for the sake of its toolchain.
    words = ["check", "--offline", "--manifest-path", str(folder / "Cargo.toml")]
    return cargo(ROOT, work, words).returncode == 0


def main(tool: str, sources: Path, work: Path) -> None:
    work.mkdir(parents=True, exist_ok=True)
    kept = sources / "rustdoc.json"
    if not kept.exists():
        (work / "partial").write_text(json.dumps(describe(sources, work)))
        (work / "partial").rename(kept)
    released, today = json.loads(kept.read_bytes()), describe(ROOT, work)
    pairs = {name: (crate, today[name]) for name, crate in released.items()}
    if NODE not in released:
        moved = with_root(released["coracle"], "coracle", OF_THE_FACADE)
        pairs["coracle"] = (moved, with_root(today[NODE], "coracle", set()))
    broken = [name for name, pair in pairs.items() if breaks(tool, name, *pair, work)]
    if not compiles(Release(list(released.values())), work):
        broken.append("the program that uses all items")
    if broken:
        sys.exit(f"the promise is broken, see above: {', '.join(broken)}. Keep the old item, and add one beside it")


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    main(sys.argv[1], Path(sys.argv[2]), Path(sys.argv[3]))
