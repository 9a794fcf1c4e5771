"""Builds the programs of `loads/` for both systems, and installs the client libraries that they need."""

import json
import os
import re
import shutil
import sys
from functools import cache
from pathlib import Path

from clusters import GO_SOURCES, install_etcd, run, say

LOADS = Path(__file__).resolve().parent / "loads"
ROOT = LOADS.parents[3]
BUILT = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "peers"
# aetcd is python-etcd3 for asyncio. That one has a thread for each call in flight, and its last release is of 2020.
FOR_PYTHON = ["aetcd==1.0.0", "aiohttp>=3.10,<4"]
FOR_NODE = {"etcd3": "1.1.2"}
OLDEST_GO = 24

Command = list[str | Path]


def go_compiler() -> str | Path:
    """Finds Go. Debian's version is too old for the client library, so `.ci/run` may have installed another."""
    for program in [shutil.which("go"), *Path.home().glob(".local/share/coracle-ci/go-*/bin/go")]:
        release = re.search(r"go1\.(\d+)", run(program, "version")) if program else None
        if program and release and int(release[1]) >= OLDEST_GO:
            return program
    raise SystemExit(f"Go 1.{OLDEST_GO} or later is missing; get it from https://go.dev/dl")


@cache
def go(system: str) -> Command:
    say(f"building the loads for {system}")
    program, compiler = BUILT / f"loads-{system}", go_compiler()
    # The Go of conda wants a C compiler of its own.
    pure = os.environ | {"CGO_ENABLED": "0"}
    if system == "etcd":
        install_etcd()
        debian = pure | {"GO111MODULE": "off", "GOPATH": str(GO_SOURCES)}
        run(compiler, "build", "-tags", "etcd", "-o", program, "main.go", "etcd.go", cwd=LOADS, env=debian)
    else:
        run(compiler, "build", "-buildvcs=false", "-o", program, ".", cwd=LOADS, env=pure)
    return [program]


@cache
def python() -> Command:
    say("installing the libraries for Python")
    program = BUILT / "python/bin/python"
    if not program.exists():
        run(sys.executable, "-m", "venv", BUILT / "python")
    run(program, "-m", "pip", "install", "--quiet", *FOR_PYTHON)
    return ["env", f"PYTHONPATH={ROOT / 'clients/python'}", program, "-B", LOADS / "calls.py"]


@cache
def node() -> Command:
    say("installing the libraries for Node.js")
    folder, ours = BUILT / "node", BUILT / "node/coracle-client"
    shutil.rmtree(ours, ignore_errors=True)
    shutil.copytree(ROOT / "clients/typescript", ours, ignore=shutil.ignore_patterns("node_modules", "dist"))
    manifest = {"private": True, "workspaces": [ours.name], "dependencies": FOR_NODE}
    (folder / "package.json").write_text(json.dumps(manifest))
    run("npm", "install", "--include=dev", "--ignore-scripts", "--prefer-offline", "--no-audit", cwd=folder)
    run(folder / "node_modules/.bin/tsc", cwd=ours)
    return ["node", shutil.copy(LOADS / "calls.mjs", folder)]
