"""Three processes of Coracle or of etcd on this machine, and the loads that they are given."""

import json
import os
import random
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any, Self

GO_SOURCES = Path("/usr/share/gocode")
PACKAGES = ["etcd-server", "golang-etcd-server-dev", "golang-go"]


def say(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def run(*command: object, **more: Any) -> str:
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, check=False, **more)
    if done.returncode != 0:
        raise SystemExit(f"{' '.join(done.args)} failed: {done.stderr}")
    return str(done.stdout)


def install_etcd() -> None:
    """Debian's server, and the sources of its client for Go."""
    if not (shutil.which("etcd") and Path("/usr/bin/go").exists() and (GO_SOURCES / "src/go.etcd.io/etcd").exists()):
        if os.geteuid() != 0 or not shutil.which("apt-get"):
            raise SystemExit(f"etcd is missing; install it with `apt-get install {' '.join(PACKAGES)}`")
        say(f"installing {', '.join(PACKAGES)}")
        run("apt-get", "update")
        run("apt-get", "install", "-y", "--no-install-recommends", *PACKAGES)


def free_ports() -> int:
    """Returns the first of six consecutive ports below the ephemeral range."""
    while True:
        first = random.randrange(10_000, 30_000)
        try:
            for port in range(first, first + 6):
                socket.create_server(("127.0.0.1", port)).close()
            return first
        except OSError:
            pass


class Cluster:
    def __init__(self, where: str | None = None) -> None:
        self.temporary = tempfile.TemporaryDirectory(dir=where)
        self.folder, self.port = Path(self.temporary.name), free_ports()
        self.nodes: list[subprocess.Popen[bytes]] = []

    def start(self) -> None:
        raise NotImplementedError

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for node in self.nodes:
            node.kill()
            node.wait()
        self.temporary.cleanup()

    def spawn(self, *command: str | Path, env: dict[str, str] | None = None) -> None:
        with open(self.folder / "nodes.log", "a") as log:
            self.nodes.append(subprocess.Popen(command, stdout=log, stderr=log, env=env))

    def cpu_seconds(self) -> float:
        fields = [Path(f"/proc/{node.pid}/stat").read_text().split() for node in self.nodes]
        return sum(int(it[13]) + int(it[14]) for it in fields) / os.sysconf("SC_CLK_TCK")


class Etcd(Cluster):
    def __init__(self, client: Path, seconds: float) -> None:
        super().__init__()
        self.client, self.seconds = client, seconds
        self.urls = [f"http://127.0.0.1:{self.port + at}" for at in range(6)]

    def start(self) -> None:
        members = ",".join(f"n{at}={self.urls[3 + at]}" for at in range(3))
        for at in range(3):
            clients, peers = self.urls[at], self.urls[3 + at]
            self.spawn(
                "etcd", f"--name=n{at}", f"--data-dir={self.folder}/n{at}", f"--initial-cluster={members}",
                f"--listen-client-urls={clients}", f"--advertise-client-urls={clients}",
                f"--listen-peer-urls={peers}", f"--initial-advertise-peer-urls={peers}",
            )

    def load(self, kind: str, clients: int) -> Any:
        return json.loads(run(self.client, kind, clients, self.seconds, *self.urls[:3]))


class Coracle(Cluster):
    voters = 3
    # Keeps compiled plugins between clusters, if set.
    compiled_dir: Path | None = None

    def __init__(self, program: Path, plugin: Path, seconds: float, steady_disk: Path | None = None) -> None:
        super().__init__("/dev/shm" if steady_disk else None)
        self.program, self.plugin, self.seconds = program, plugin, seconds
        self.env = {name: value for name, value in os.environ.items() if not name.startswith("CORACLE_")}
        self.env["CORACLE_CONTEXTS"] = f"{self.folder}/contexts.toml"
        if steady_disk:
            self.env["LD_PRELOAD"] = str(steady_disk)

    def start(self) -> None:
        run(self.program, "init", self.folder / "cluster", f"--nodes={self.voters}", "--base-port", self.port, env=self.env)
        for node in sorted(self.folder.glob("cluster/n?")):
            if self.compiled_dir:
                config = node / "coracle.toml"
                config.write_text(config.read_text().replace('"../compiled"', json.dumps(str(self.compiled_dir))))
            self.spawn(self.program, "start", node, env=self.env)
        self.token = (self.folder / "cluster/admin.token").read_text().strip()
        self.urls = self.ask("context", "list")[0]["endpoints"]
        self.env["CORACLE_ENDPOINTS"] = ",".join(self.urls)
        self.create()

    def create(self) -> None:
        self.ask("fsm", "create", "kv", self.plugin)

    def ask(self, *words: object) -> Any:
        return json.loads(run(self.program, *words, "-o", "json", env=self.env))

    def write(self, clients: int, *more: object) -> Any:
        before = self.cpu_seconds()
        report = self.ask(
            "bench", "apply", self.plugin, "--sizes", 128, "--clients", clients, "--seconds", self.seconds,
            "--dir", self.folder, *more,
        )
        cell = report["results"][0]
        if cell["errors"]:
            raise SystemExit(f"commands have failed: {cell}")
        return cell | {
            "rate": cell["commands_per_second"],
            "cpu_us": (self.cpu_seconds() - before) * 1e6 / cell["commands"],
            "sync_ms": 1000 / report["fdatasyncs_per_second"],
        }

    def read(self, clients: int) -> Any:
        cells = self.ask("bench", "reads", "--clients", clients, "--seconds", self.seconds)
        return next(it for it in cells if it["consistency"] == "linearizable")["queries_per_second"]

    def lines(self, count: int) -> Path:
        file = self.folder / "lines.txt"
        file.write_text("".join(f"put k{n % 10_000:04} ".ljust(128, "x") + "\n" for n in range(count)))
        return file

    def load(self, count: int) -> Any:
        return self.ask("apply", "kv", "--lines", self.lines(count))["rate"]

    def leader(self, fsm: str) -> str:
        """Returns the leader's endpoint."""
        node = next(it for it in self.ask("status")["fsms"] if it["name"] == fsm)["leader"]
        return str(self.urls[node - 1])

    def curl(self, count: int) -> float:
        return self.batch("kv", self.lines(count), count)[0]

    def batch(self, fsm: str, file: Path, count: int) -> tuple[float, str]:
        """Returns the lines per second of one request, and its response."""
        leader, began = self.leader(fsm), time.monotonic()
        said = run(
            "curl", "-sS", "-H", f"Authorization: Bearer {self.token}", "-H", "Content-Type: application/x-ndjson",
            "--data-binary", f"@{file}", f"{leader}/v1/fsms/{fsm}/apply",
        )
        rate = count / (time.monotonic() - began)
        assert json.loads(said.splitlines()[-1]) == {"done": True, "answered": count}, said[-300:]
        return rate, said
