"""Three processes of Coracle or of etcd on this machine, and the loads that they are given."""

import json
import os
import random
import socket
import subprocess
import tempfile
import time
from pathlib import Path


def run(*command, **more):
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, **more)
    if done.returncode != 0:
        raise SystemExit(f"{' '.join(done.args)} failed: {done.stderr}")
    return done.stdout


def free_ports():
    """The first of six ports in a row, below those that the system hands out."""
    while True:
        first = random.randrange(10_000, 30_000)
        try:
            for port in range(first, first + 6):
                socket.create_server(("127.0.0.1", port)).close()
            return first
        except OSError:
            pass


class Cluster:
    def __init__(self, where=None):
        self.temporary = tempfile.TemporaryDirectory(dir=where)
        self.folder, self.port, self.nodes = Path(self.temporary.name), free_ports(), []

    def __enter__(self):
        try:
            self.start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for node in self.nodes:
            node.kill()
            node.wait()
        self.temporary.cleanup()

    def spawn(self, *command, env=None):
        with open(self.folder / "nodes.log", "a") as log:
            self.nodes.append(subprocess.Popen(command, stdout=log, stderr=log, env=env))

    def cpu_seconds(self):
        fields = [Path(f"/proc/{node.pid}/stat").read_text().split() for node in self.nodes]
        return sum(int(it[13]) + int(it[14]) for it in fields) / os.sysconf("SC_CLK_TCK")


class Etcd(Cluster):
    def __init__(self, client, seconds):
        super().__init__()
        self.client, self.seconds = client, seconds
        self.urls = [f"http://127.0.0.1:{self.port + at}" for at in range(6)]

    def start(self):
        members = ",".join(f"n{at}={self.urls[3 + at]}" for at in range(3))
        for at in range(3):
            clients, peers = self.urls[at], self.urls[3 + at]
            self.spawn(
                "etcd", f"--name=n{at}", f"--data-dir={self.folder}/n{at}", f"--initial-cluster={members}",
                f"--listen-client-urls={clients}", f"--advertise-client-urls={clients}",
                f"--listen-peer-urls={peers}", f"--initial-advertise-peer-urls={peers}",
            )

    def load(self, kind, clients):
        return json.loads(run(self.client, kind, clients, self.seconds, *self.urls[:3]))


class Coracle(Cluster):
    def __init__(self, program, plugin, seconds, steady_disk=None):
        super().__init__("/dev/shm" if steady_disk else None)
        self.program, self.plugin, self.seconds = program, plugin, seconds
        self.env = {name: value for name, value in os.environ.items() if not name.startswith("CORACLE_")}
        self.env["CORACLE_CONTEXTS"] = f"{self.folder}/contexts.toml"
        if steady_disk:
            self.env["LD_PRELOAD"] = str(steady_disk)

    def start(self):
        run(self.program, "init", self.folder / "cluster", "--base-port", self.port, env=self.env)
        for node in sorted(self.folder.glob("cluster/n?")):
            self.spawn(self.program, "start", node, env=self.env)
        self.token = (self.folder / "cluster/admin.token").read_text().strip()
        self.urls = self.ask("context", "list")[0]["endpoints"]
        self.env["CORACLE_ENDPOINTS"] = ",".join(self.urls)
        self.ask("fsm", "create", "kv", self.plugin)

    def ask(self, *words):
        return json.loads(run(self.program, *words, "-o", "json", env=self.env))

    def write(self, clients, *more):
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

    def read(self, clients):
        cells = self.ask("bench", "reads", "--clients", clients, "--seconds", self.seconds)
        return next(it for it in cells if it["consistency"] == "linearizable")["queries_per_second"]

    def lines(self, count):
        file = self.folder / "lines.txt"
        file.write_text("".join(f"put k{n % 10_000:04} ".ljust(128, "x") + "\n" for n in range(count)))
        return file

    def load(self, count):
        return self.ask("apply", "kv", "--lines", self.lines(count))["rate"]

    def curl(self, count):
        leader = next(it for it in self.ask("status")["fsms"] if it["name"] == "kv")["leader"]
        file, began = self.lines(count), time.monotonic()
        said = run(
            "curl", "-sS", "-H", f"Authorization: Bearer {self.token}", "-H", "Content-Type: application/x-ndjson",
            "--data-binary", f"@{file}", f"{self.urls[leader - 1]}/v1/fsms/kv/apply",
        )
        rate = count / (time.monotonic() - began)
        assert json.loads(said.splitlines()[-1]) == {"done": True, "answered": count}, said[-300:]
        return rate
