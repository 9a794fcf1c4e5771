"""The archive, and the packages for Debian and npm."""

import json
import os
from pathlib import Path

from program import ROOT, SUMMARY, VERSION, Program, run, tree


def archive(program: Program, share: Path, out: Path) -> None:
    files = {"bin/coracle": program.file, "share": share}
    files["share/doc/coracle/coracle.service"] = ROOT / "packaging/debian/coracle.service"
    tree(program.work / program.name, files)
    run("tar", "--owner=0", "--group=0", "--sort=name", "-czf", out / f"{program.name}.tar.gz", program.name,
        at=program.work)


def deb(program: Program, share: Path, out: Path) -> None:
    ours = ROOT / "packaging/debian"
    top = tree(program.work / "deb", {
        "usr/bin/coracle": program.file,
        "usr/share": share,
        "usr/share/doc/coracle/copyright": ROOT / "LICENSE",
        "usr/lib/systemd/system/coracle.service": ours / "coracle.service",
        "etc/default/coracle": ours / "default",
        "DEBIAN/conffiles": "/etc/default/coracle\n",
        **{f"DEBIAN/{script}": ours / script for script in ["postinst", "prerm", "postrm"]},
    })
    # It will hold the cluster's secret.
    (top / "etc/default/coracle").chmod(0o600)
    control = (ours / "control").read_text().format(
        version=f"{VERSION}-{revision()}",
        architecture=program.architecture.debian,
        size=run("du", "-sk", top).split()[0],
        maintainer=os.environ.get("DEBEMAIL", "The Coracle project"),
    )
    tree(top, {"DEBIAN/control": control})
    run("dpkg-deb", "--root-owner-group", "-Zxz", "--build", top, out)


def revision() -> str:
    """Releases may share a version number, and apt has to know which is the newer."""
    return run("git", "log", "-1", "--format=%ct").strip() if (ROOT / ".git").exists() else "1"


def npm(program: Program, out: Path) -> None:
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
        "LICENSE": ROOT / "LICENSE",
        "README.md": ROOT / "README.md",
    })
    (top / run("npm", "pack", "--loglevel=error", at=top).strip()).rename(out / f"coracle-cli-{VERSION}-linux-{cpu}.tgz")
