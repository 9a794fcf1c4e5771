"""Builds the executable that all packages for one architecture share."""

import shutil
import subprocess
import tomllib
import zipfile
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parent.parent
VERSION: str = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
SUMMARY = "Replicated state machines as WebAssembly plugins"
NOTICES = "THIRD-PARTY-NOTICES.txt"


class Architecture(NamedTuple):
    debian: str
    """The architecture's name in Debian packages and container images."""
    npm: str
    loader: str


ARCHITECTURES = {
    "x86_64": Architecture("amd64", "x64", "lib64/ld-linux-x86-64.so.2"),
    "aarch64": Architecture("arm64", "arm64", "lib/ld-linux-aarch64.so.1"),
}


def run(*words: str | Path, at: Path = ROOT) -> str:
    """Runs a command and returns its standard output. Standard error is not captured."""
    return subprocess.run([str(word) for word in words], cwd=at, check=True, stdout=subprocess.PIPE, text=True).stdout


def tree(top: Path, files: Mapping[str, str | Path]) -> Path:
    """Writes strings, and copies files and directories, into `top`. The modes of copied files are normalised."""
    for name, source in files.items():
        file = top / name
        file.parent.mkdir(parents=True, exist_ok=True)
        if isinstance(source, str):
            file.write_text(source)
        elif source.is_dir():
            tree(file, {path.name: path for path in source.iterdir()})
        else:
            shutil.copyfile(source, file)
            file.chmod(0o755 if source.stat().st_mode & 0o100 else 0o644)
    return top


@dataclass(frozen=True)
class Program:
    machine: str
    work: Path

    @property
    def architecture(self) -> Architecture:
        return ARCHITECTURES[self.machine]

    @property
    def name(self) -> str:
        return f"coracle-{VERSION}-{self.machine}-linux"

    @property
    def file(self) -> Path:
        return self.work / "coracle"

    @property
    def target(self) -> str:
        return f"{self.machine}-unknown-linux-gnu"

    @property
    def wheel(self) -> Path:
        """The wheel that maturin built, without the notices and the manual."""
        [wheel] = self.work.glob("*.whl")
        return wheel

    @property
    def notices(self) -> Path:
        return self.work / NOTICES

    def build(self, target_dir: Path, out: Path) -> None:
        """Builds the wheel and extracts its executable and SBOM. maturin verifies compatibility with an old glibc."""
        run("rustup", "-q", "target", "add", self.target)
        run("maturin", "build", "--release", "--locked", "--zig", "--target", self.target, "--target-dir", target_dir,
            "--out", self.work, at=ROOT / "packaging/wheel")
        with zipfile.ZipFile(self.wheel) as packed:
            for ending, file in [("/scripts/coracle", self.file), (".cyclonedx.json", out / f"{self.name}.cdx.json")]:
                [member] = (name for name in packed.namelist() if name.endswith(ending))
                file.write_bytes(packed.read(member))
        self.file.chmod(0o755)
