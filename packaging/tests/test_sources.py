"""Tests `cargo install`, with the demo profile, which saves ten minutes for each build."""

import re
import sys

from shell import ROOT, TARGET, run


def install(home, *arguments):
    # Run in the checkout, so that rustup selects the pinned toolchain.
    run("cargo", "install", "--profile=demo", "--root", home.bin.parent, "--target-dir", TARGET / "dist-build/installed",
        *arguments, cwd=ROOT, timeout=3600)
    assert run("git", "rev-parse", "HEAD", cwd=ROOT)[:7] in home.coracle("--version")


def test_from_git(home):
    install(home, "--locked", "--git", ROOT.as_uri(), "coracle")
    home.journey("javascript")


def test_from_the_crates(home, tmp_path):
    make = "import dist, pathlib, sys; dist.crates(*map(pathlib.Path, sys.argv[1:]))"
    run(sys.executable, "-c", make, tmp_path / "work", tmp_path, cwd=ROOT / "packaging")
    folders = {}
    for crate in tmp_path.glob("*.crate"):
        run("tar", "-xmf", crate, "-C", tmp_path)
        folders[crate.stem.rsplit("-", 1)[0]] = crate.with_suffix("")
    program = folders.pop("coracle")
    # Patch in the unpublished crates, and add the build profiles, which a packaged crate lacks.
    profiles = re.findall(r"^\[profile\.(?:demo|release).*?\n\n", (ROOT / "Cargo.toml").read_text(), re.DOTALL | re.MULTILINE)
    patches = [f"{name}.path = '{folder}'\n" for name, folder in folders.items()]
    with (program / "Cargo.toml").open("a") as manifest:
        manifest.writelines([*profiles, "[patch.crates-io]\n", *patches])
    run("cargo", "update", "--workspace", "--manifest-path", program / "Cargo.toml", cwd=ROOT)
    install(home, "--locked", "--path", program)
    home.journey("javascript")
