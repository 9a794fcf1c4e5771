"""Tests that each package supports the main workflow outside the repository."""

import base64
import hashlib
import json
import re
import sys
import tarfile
import zipfile

from shell import DEBIAN, MACHINE, NPM, released, run


def has_site_and_markdown(directory):
    assert (directory / "docs/../host/crates/log/README.md").is_file()
    assert 'href="operators/backups.html"' in (directory / "html/index.html").read_text()
    assert (directory / "html/repository/host/crates/log/index.html").is_file()
    [search_index] = directory.glob("html/searchindex*.js")
    assert "operators/backups.html" in search_index.read_text()


def has_manuals(share):
    has_site_and_markdown(share / "doc/coracle")
    assert "CORACLE_PEERS" in run("zcat", share / "man/man1/coracle-start.1.gz")
    complete = '. "$0"; COMP_WORDS=(coracle upg); COMP_CWORD=1; _coracle coracle upg coracle; echo $COMPREPLY'
    assert run("bash", "-c", complete, share / "bash-completion/completions/coracle") == "upgrade"


def test_the_wheel_is_all_that_an_author_in_python_needs(home):
    # As pipx and uv install it: only the program itself is on the path.
    home.run(sys.executable, "-m", "venv", "venv")
    home.run("venv/bin/pip", "install", released(f"*{MACHINE}.whl"))
    home.link(home.folder / "venv/bin/coracle")
    has_site_and_markdown(home.folder / "venv/share/doc/coracle")
    home.journey("python")


def test_the_package_for_npm(home):
    home.run("npm", "install", "--global", "--no-audit", "--prefix", home.bin.parent, released(f"*-{NPM}.tgz"))
    has_site_and_markdown(home.bin.parent / "lib/node_modules/coracle-cli")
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
    assert len(checked) == sum(path.is_file() for path in folder.rglob("*")) - 1


def test_the_sbom_names_what_is_in_the_program_and_not_what_tests_it():
    names = {component["name"] for component in json.loads(released(f"*{MACHINE}*.cdx.json").read_text())["components"]}
    assert {"wasmtime", "redb", "quinn", "coracle-proto"} <= names
    assert not {"proptest", "coracle-doubles"} & names


def member(archive, ending):
    [name] = (entry for entry in archive.getnames() if entry.endswith(ending))
    return archive.extractfile(name).read().decode()


def in_the_image(*endings):
    with tarfile.open(released(f"*{MACHINE}-linux.oci.tar")) as image:
        [layer] = json.loads(member(image, "manifest.json"))[0]["Layers"]
        with tarfile.open(fileobj=image.extractfile(layer)) as files:
            return [member(files, ending) for ending in endings]


def test_every_package_has_the_notices_of_all_that_is_in_the_program(tmp_path):
    name = "THIRD-PARTY-NOTICES.txt"
    [notices] = in_the_image(name)
    for crate in json.loads(released(f"*{MACHINE}*.cdx.json").read_text())["components"]:
        assert crate["name"].startswith("coracle") or f"\n{crate['name']} {crate['version']} (" in notices
    for words in ["Brian Smith", "Tokio Contributors", "LLVM Exceptions", "Rust's standard library", "\nwit-bindgen "]:
        assert words in notices
    assert "\nproptest " not in notices

    for pattern in [f"*{MACHINE}-linux.tar.gz", f"*-{NPM}.tgz"]:
        with tarfile.open(released(pattern)) as archive:
            assert member(archive, name) == notices
    run("dpkg-deb", "--extract", released(f"*_{DEBIAN}.deb"), tmp_path)
    assert notices in (tmp_path / "usr/share/doc/coracle/copyright").read_text()
    with zipfile.ZipFile(released(f"*{MACHINE}.whl")) as wheel:
        files = {path.split("/")[-1]: wheel.read(path) for path in wheel.namelist()}
    assert files[name].decode() == notices
    assert f"License-File: {name}\n" in files["METADATA"].decode()
    record = files.pop("RECORD")
    for file, contents in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(contents).digest()).rstrip(b"=")
        assert b"/%s,sha256=%s,%d\n" % (file.encode(), digest, len(contents)) in record


def test_the_image_trusts_the_public_authorities_and_has_their_terms():
    bundle, *terms = in_the_image("etc/ssl/certs/ca-certificates.crt", "ca-certificates/copyright", "/LGPL-2.1")
    assert bundle.splitlines().count("-----BEGIN CERTIFICATE-----") > 100
    assert all(terms)


def test_the_package_for_debian_has_what_its_policy_asks_for(tmp_path):
    def field(name):
        return run("dpkg-deb", "--field", released(f"*_{DEBIAN}.deb"), name)

    assert field("Recommends") == "ca-certificates"
    assert re.fullmatch(r"[^<>]+ <\S+@\S+>", field("Maintainer"))
    run("dpkg-deb", "--extract", released(f"*_{DEBIAN}.deb"), tmp_path)
    changelog = run("zcat", tmp_path / "usr/share/doc/coracle/changelog.Debian.gz")
    assert changelog.startswith(f"coracle ({field('Version')}) ")
    assert f"\n -- {field('Maintainer')}  " in changelog
