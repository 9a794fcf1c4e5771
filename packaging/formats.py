"""Builds the tar archive and the packages for pip, Debian and npm."""

import base64
import copy
import email.utils
import hashlib
import json
import os
import zipfile
from pathlib import Path

import manual
from program import NOTICES, ROOT, SUMMARY, VERSION, Program, run, tree


def wheel(program: Program, share: Path, out: Path) -> None:
    """Adds the notices and the manual to maturin's wheel, which takes such files only from the checkout."""
    with zipfile.ZipFile(program.wheel) as made:
        entries = {entry.filename: entry for entry in made.infolist()}
        files = {name: made.read(name) for name in entries}
    [record] = (name for name in files if name.endswith(".dist-info/RECORD"))
    info = record.removesuffix("/RECORD")
    metadata = f"{info}/METADATA"
    # pip installs the contents of NAME.data/data at the root of the environment.
    data = f"{info.removesuffix('.dist-info')}.data/data/share"
    added = {f"{data}/{file.relative_to(share)}": file for file in sorted(share.glob("doc/**/*")) if file.is_file()}
    added[f"{info}/licenses/{NOTICES}"] = program.notices
    for name, source in added.items():
        entries[name] = copy.copy(entries[metadata])
        entries[name].filename = name
        files[name] = source.read_bytes()
    files[metadata] = files[metadata].replace(b"License-File:", f"License-File: {NOTICES}\nLicense-File:".encode(), 1)

    def row(name: str) -> str:
        digest = base64.urlsafe_b64encode(hashlib.sha256(files[name]).digest()).decode().rstrip("=")
        return f"{name},sha256={digest},{len(files[name])}\n"

    del files[record]
    files[record] = "".join([*map(row, files), f"{record},,\n"]).encode()
    with zipfile.ZipFile(out / program.wheel.name, "w") as packed:
        for name, contents in files.items():
            packed.writestr(entries[name], contents)


def archive(program: Program, share: Path, out: Path) -> None:
    files = {"bin/coracle": program.file, "share": share, f"share/doc/coracle/{NOTICES}": program.notices}
    files["share/doc/coracle/coracle.service"] = ROOT / "packaging/debian/coracle.service"
    tree(program.work / program.name, files)
    run("tar", "--owner=0", "--group=0", "--sort=name", "-czf", out / f"{program.name}.tar.gz", program.name,
        at=program.work)


def deb(program: Program, share: Path, out: Path) -> None:
    ours = ROOT / "packaging/debian"
    version = f"{VERSION}-{revision()}"
    top = tree(program.work / "deb", {
        "usr/bin/coracle": program.file,
        "usr/share": share,
        # Debian policy requires all licence terms in this file.
        "usr/share/doc/coracle/copyright": f"{(ROOT / 'LICENSE').read_text()}\n{program.notices.read_text()}",
        f"usr/share/doc/coracle/{NOTICES}": program.notices,
        "usr/share/doc/coracle/changelog.Debian": changelog(version),
        "usr/lib/systemd/system/coracle.service": ours / "coracle.service",
        "etc/default/coracle": ours / "default",
        "DEBIAN/conffiles": "/etc/default/coracle\n",
        **{f"DEBIAN/{script}": ours / script for script in ["postinst", "prerm", "postrm"]},
    })
    run("gzip", "-9n", top / "usr/share/doc/coracle/changelog.Debian")
    # This file will contain the cluster's secret.
    (top / "etc/default/coracle").chmod(0o600)
    control = (ours / "control").read_text().format(
        version=version,
        architecture=program.architecture.debian,
        size=run("du", "-sk", top).split()[0],
        maintainer=maintainer(),
    )
    tree(top, {"DEBIAN/control": control})
    run("dpkg-deb", "--root-owner-group", "-Zxz", "--build", top, out)


def last_commit(form: str) -> str | None:
    return run("git", "log", "-1", f"--format={form}").strip() if (ROOT / ".git").exists() else None


def maintainer() -> str:
    """Returns the maintainer's name and address, from the environment variables that Debian's tools use."""
    name, address = email.utils.parseaddr(os.environ.get("DEBEMAIL", ""))
    name = os.environ.get("DEBFULLNAME") or name or "The Coracle project"
    return f"{name} <{address or last_commit('%ce') or 'root@localhost'}>"


def changelog(version: str) -> str:
    date = last_commit("%cD") or email.utils.formatdate(localtime=True)
    entry = f"Coracle {VERSION}. Before an upgrade, read docs/operators/upgrading.md in this directory."
    return f"coracle ({version}) stable; urgency=medium\n\n  * {entry}\n\n -- {maintainer()}  {date}\n"


def revision() -> str:
    """Returns the commit time as the Debian revision, so that apt can order releases with the same version number."""
    return last_commit("%ct") or "1"


def npm(program: Program, share: Path, out: Path) -> None:
    cpu = program.architecture.npm
    manifest = {
        "name": "coracle-cli",
        "version": VERSION,
        "description": SUMMARY,
        "license": "Apache-2.0",
        "bin": {"coracle": "coracle"},
        "os": ["linux"],
        "cpu": [cpu],
        "libc": ["glibc"],
    }
    top = tree(program.work / "npm", {
        "package.json": json.dumps(manifest, indent=2),
        "coracle": program.file,
        NOTICES: program.notices,
        "html": share / "doc/coracle/html",
        **manual.files(),
    })
    (top / run("npm", "pack", "--loglevel=error", at=top).strip()).rename(out / f"coracle-cli-{VERSION}-linux-{cpu}.tgz")
