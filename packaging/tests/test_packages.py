"""Each package does the main job far from the checkout."""

import json
import re
import sys

from shell import DEBIAN, MACHINE, NPM, released, run


def has_manuals(share):
    assert "CORACLE_PEERS" in run("zcat", share / "man/man1/coracle-start.1.gz")
    complete = '. "$0"; COMP_WORDS=(coracle upg); COMP_CWORD=1; _coracle coracle upg coracle; echo $COMPREPLY'
    assert run("bash", "-c", complete, share / "bash-completion/completions/coracle") == "upgrade"


def test_the_wheel_is_all_that_an_author_in_python_needs(home):
    # As pipx and uv install it: only the program itself is on the path.
    home.run(sys.executable, "-m", "venv", "venv")
    home.run("venv/bin/pip", "install", released(f"*{MACHINE}.whl"))
    home.link(home.folder / "venv/bin/coracle")
    home.journey("python")


def test_the_package_for_npm(home):
    home.run("npm", "install", "--global", "--no-audit", "--prefix", home.bin.parent, released(f"*-{NPM}.tgz"))
    home.journey("javascript")


def test_the_archive(home):
    run("tar", "-xf", released(f"*{MACHINE}-linux.tar.gz"), "--strip-components=1", "-C", home.bin.parent)
    described = run("readelf", "--sections", "--version-info", home.bin / "coracle")
    assert ".symtab" not in described
    assert max(map(int, re.findall(r"GLIBC_2\.(\d+)", described))) <= 28
    has_manuals(home.bin.parent / "share")
    home.journey("javascript")


def test_the_files_of_the_package_for_debian(home):
    run("dpkg-deb", "--extract", released(f"*_{DEBIAN}.deb"), home.folder / "root")
    home.link(home.folder / "root/usr/bin/coracle")
    has_manuals(home.folder / "root/usr/share")
    home.journey("javascript")


def test_every_file_has_its_checksum():
    folder = released("SHA256SUMS").parent
    checked = run("sha256sum", "--check", "SHA256SUMS", cwd=folder).splitlines()
    assert len(checked) == sum(it.is_file() for it in folder.rglob("*")) - 1


def test_the_sbom_names_what_is_in_the_program_and_not_what_tests_it():
    names = {it["name"] for it in json.loads(released(f"*{MACHINE}*.cdx.json").read_text())["components"]}
    assert {"wasmtime", "redb", "quinn", "coracle-proto"} <= names
    assert not {"proptest", "coracle-doubles"} & names
