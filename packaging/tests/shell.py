"""Runs programs, and waits for conditions."""

import os
import platform
import shutil
import subprocess
import time
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CORACLE_TARGET", ROOT / "target"))
MACHINE = platform.machine()
DEBIAN, NPM = {"x86_64": ("amd64", "x64"), "aarch64": ("arm64", "arm64")}[MACHINE]
EXAMPLES = ROOT / "host/crates/cli/src/demo"
DEMO = "apply put boat coracle\n.kill n1\n.restart n1\n.upgrade kv kv-v2.wasm\nquery get boat\n"


def released(pattern):
    [file] = (TARGET / "dist").glob(pattern)
    return file


def run(*words, timeout=600, **options):
    done = subprocess.run([str(word) for word in words], capture_output=True, text=True, check=False, timeout=timeout,
                          **options)
    assert done.returncode == 0, f"{words} ended with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout.strip()


def eventually(check, seconds=180):
    deadline = time.monotonic() + seconds
    while True:
        try:
            found = check()
            assert found
            return found
        except AssertionError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)


def needs(*programs, root=False):
    missing = [name for name in programs if not shutil.which(name)] + ["root"] * (root and os.geteuid() != 0)
    if missing:
        (pytest.fail if "CI" in os.environ else pytest.skip)(f"needs {', '.join(missing)}")


def child_of(process):
    """Returns the id of the first process in the namespaces that `unshare --fork` created."""
    return int(eventually(Path(f"/proc/{process.pid}/task/{process.pid}/children").read_text))
