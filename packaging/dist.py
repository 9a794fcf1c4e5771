"""Makes the files of a release. `cargo xtask dist` runs this with the tools of requirements.txt."""

import argparse
import hashlib
import os
import platform
import shutil
import subprocess
import sys
from pathlib import Path

import book
import formats
import image
import manual
import notices
from program import ARCHITECTURES, ROOT, VERSION, Program, run, tree

NEEDED = {"apt-get": "apt", "dpkg-deb": "dpkg", "npm": "npm", "umoci": "umoci"}


def manuals(program: Program, share: Path) -> None:
    """Writes the man pages, the shell completions and the manual into `share`."""
    command: list[str | Path] = [program.file]
    if program.machine != platform.machine():
        command = [f"qemu-{program.machine}", "-L", image.libc(program), *command]
    run(*command, "man", share / "man/man1")
    run("gzip", "-9nr", share / "man")
    scripts = {
        "bash-completion/completions/coracle": run(*command, "completions", "bash"),
        "zsh/vendor-completions/_coracle": run(*command, "completions", "zsh"),
        "fish/vendor_completions.d/coracle.fish": run(*command, "completions", "fish"),
    }
    tree(share, scripts)
    tree(share / "doc/coracle", manual.files() | {"alerts.yml": ROOT / "packaging/prometheus/alerts.yml"})
    book.build(share / "doc/coracle/html")


def crates(work: Path, out: Path) -> None:
    names = ["coracle", "coracle-proto", *(f"coracle-{crate.name}" for crate in (ROOT / "host/crates").iterdir())]
    # `--no-verify` saves a build: the test slice `sources` compiles the packaged crates.
    run("cargo", "package", "-q", "--locked", "--allow-dirty", "--no-verify", "--target-dir", work,
        *(f"--package={name}" for name in names))
    tree(out, {file: work / "package" / file for file in (f"{name}-{VERSION}.crate" for name in names)})


def checksums(out: Path) -> None:
    files = sorted(file for file in out.rglob("*") if file.is_file())
    lines = (f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.relative_to(out)}\n" for file in files)
    (out / "SHA256SUMS").write_text("".join(lines))


def release(target: Path, machines: list[str]) -> None:
    work = target / "dist-build/work"
    shutil.rmtree(work, ignore_errors=True)
    out, share = work / "dist", work / "share"
    shutil.copytree(target / "clients", out / "clients")
    tree(out, {name: ROOT / "packaging" / name for name in ["compose.yaml", "kubernetes.yaml", "kubernetes-update.sh"]})
    crates(work, out / "crates")
    # Build the native architecture first, because its executable generates the man pages without an emulator.
    for machine in sorted(machines, key=lambda name: name != platform.machine()):
        program = Program(machine, work / machine)
        program.build(target / "dist-build/cargo", out)
        if not share.exists():
            manuals(program, share)
        notices.write(program)
        formats.wheel(program, share, out)
        formats.archive(program, share, out)
        formats.deb(program, share, out)
        formats.npm(program, share, out)
        image.oci(program, out)
    checksums(out)
    shutil.rmtree(target / "dist", ignore_errors=True)
    out.rename(target / "dist")


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask dist", description="Makes the files of a release.")
    parser.add_argument("--target-dir", type=Path, required=True, help=argparse.SUPPRESS)
    parser.add_argument("--only", choices=ARCHITECTURES, help="build for one architecture only")
    arguments = parser.parse_args()
    if missing := [package for tool, package in NEEDED.items() if not shutil.which(tool)]:
        sys.exit(f"packaging tools are missing: on Debian or Ubuntu, run `apt-get install {' '.join(missing)}`")
    emulator = f"qemu-{arguments.only}"
    if arguments.only not in (None, platform.machine()) and not shutil.which(emulator):
        sys.exit(f"cannot generate the man pages without {emulator}: run `apt-get install qemu-user`")
    os.umask(0o022)
    try:
        # Report a missing mdBook before the long compilation.
        book.check_mdbook()
        release(arguments.target_dir, [arguments.only] if arguments.only else list(ARCHITECTURES))
    except (OSError, subprocess.CalledProcessError, notices.MissingNotice, book.BookError) as error:
        sys.exit(str(error))
    print(f"the release is in {arguments.target_dir / 'dist'}", file=sys.stderr)


if __name__ == "__main__":
    main()
