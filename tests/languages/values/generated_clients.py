"""Generates the clients of all four machines in one language, and runs that language's driver on top of them."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any, NamedTuple

from cases import LANGUAGES
from hosts import CallFailed

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]

BUILD_TYPESCRIPT = """
    cp "$ROOT/tests/clients/typescript/package.json" .
    npm install --include=dev --prefer-offline --no-audit
    library=node_modules/coracle-client
    node_modules/.bin/tsc -p "$ROOT/clients/typescript" --outDir $library/dist --typeRoots node_modules/@types
    cp "$ROOT/clients/typescript/package.json" $library
    node_modules/.bin/tsc --strict --skipLibCheck --target es2022 --module nodenext --types node *.ts
"""
BUILD_GO = """
    go mod init driver
    go mod edit -require coracle.dev/client@v0.0.0 -replace "coracle.dev/client=$ROOT/clients/go"
    CGO_ENABLED=0 go build -buildvcs=false
"""


class Toolchain(NamedTuple):
    driver: str
    generated_file: str
    build: str
    run: list[str]


TOOLCHAINS = {
    "python": Toolchain("driver.py", "{0}.py", "", [sys.executable, "-B", "-Werror::UserWarning", "driver.py"]),
    "typescript": Toolchain("driver.js", "{0}.ts", BUILD_TYPESCRIPT, ["node", "driver.js"]),
    "go": Toolchain("driver.go.txt", "{0}/client.go", BUILD_GO, ["./driver"]),
}
# The program that uses exact types: its source, its place beside the generated clients, and the script that runs it.
EXACT_PROGRAMS = {
    "python": ("exact.py", "exact.py", "python3 -B exact.py; mypy --strict --follow-imports=silent *exact.py"),
    "typescript": ("exact.ts.txt", "exact.ts", "node exact.js"),
    "go": ("exact.go.txt", "exact/main.go", "CGO_ENABLED=0 go run -buildvcs=false ./exact; gofmt -d *exact"),
}


def environment(folder: Path) -> dict[str, str]:
    return os.environ | {
        "ROOT": str(ROOT),
        "PYTHONPATH": str(ROOT / "clients/python"),
        "CORACLE_CONTEXTS": str(folder / "contexts.toml"),
        "CORACLE_ENDPOINTS": f"http://{os.environ['VALUES_NODE']}",
        "CORACLE_TOKEN": os.environ["VALUES_TOKEN"],
    }


def generate(folder: Path, fsm: str, language: str, file: str, *options: str) -> None:
    command = [os.environ["CORACLE"], "client", fsm, "--lang", language, "--out", file, *options]
    subprocess.run(command, cwd=folder, env=environment(folder), check=True)


class Driver:
    def __init__(self, language: str, folder: Path) -> None:
        self.language, self.folder = language, folder
        tools = TOOLCHAINS[language]
        for machine in LANGUAGES:
            package = ["--package", machine + "exact"] if language == "go" else []
            generate(folder, machine, language, tools.generated_file.format(machine + "exact"), *package)
        shutil.copy(HERE / "clients" / tools.driver, folder / tools.driver.removesuffix(".txt"))
        source, place, _ = EXACT_PROGRAMS[language]
        (folder / place).parent.mkdir(exist_ok=True)
        shutil.copy(HERE / "clients" / source, folder / place)
        env = environment(folder)
        subprocess.run(["sh", "-ec", tools.build], cwd=folder, env=env, check=True)
        self.process = subprocess.Popen(tools.run, cwd=folder, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def run_exact_program(self) -> subprocess.CompletedProcess[bytes]:
        command = ["sh", "-ec", EXACT_PROGRAMS[self.language][-1]]
        return subprocess.run(command, cwd=self.folder, env=environment(self.folder), check=False)

    def ask(self, verb: str, machine: str, field: str, **others: Any) -> Any:
        assert self.process.stdin and self.process.stdout
        request = {"verb": verb, "module": machine + "exact", "fsm": machine, "field": field, **others}
        self.process.stdin.write(json.dumps(request).encode() + b"\n")
        self.process.stdin.flush()
        answer = json.loads(self.process.stdout.readline())
        if "error" in answer:
            raise CallFailed(answer["error"])
        return answer
