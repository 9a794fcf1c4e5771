"""Clusters and helpers for the application benchmarks."""

import json
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from clusters import Coracle, Etcd, run
from generators import Command

# Seconds after which a load or a request has failed.
PATIENCE = 120
# The polling interval in seconds.
LOOK = 0.05


def connect(endpoint: str) -> HTTPConnection:
    return HTTPConnection(endpoint.removeprefix("http://"), timeout=PATIENCE)


class Peer(Etcd):
    def __init__(self, seconds: float) -> None:
        super().__init__(Path(), seconds)

    def leads(self, endpoint: str) -> bool:
        try:
            with closing(connect(endpoint)) as node:
                node.request("GET", "/metrics")
                return b"\netcd_server_is_leader 1" in node.getresponse().read()
        except OSError:
            return False

    def measure(self, load: Command, count: int) -> float:
        """Runs a program from `loads/` directly against the leader, and returns its result."""
        deadline = time.monotonic() + PATIENCE
        while not (leader := next(filter(self.leads, self.urls[:3]), None)):
            if time.monotonic() > deadline or any(node.poll() is not None for node in self.nodes):
                raise SystemExit(f"etcd has no leader: {(self.folder / 'nodes.log').read_text()[-1000:]}")
            time.sleep(LOOK)
        return float(run(*load, count, self.seconds, leader, timeout=PATIENCE))


class Ours(Coracle):
    """Starts without an fsm. `settings` are added to the configuration of each node."""

    def __init__(self, program: Path, plugins: Path, seconds: float, settings: str = "") -> None:
        super().__init__(program, plugins, seconds)
        self.settings = settings

    def spawn(self, *command: str | Path, env: dict[str, str] | None = None) -> None:
        with open(Path(command[-1]) / "coracle.toml", "a") as file:
            file.write(f"\n{self.settings}\n")
        super().spawn(*command, env=env)

    def create(self) -> None:
        self.env["CORACLE_TOKEN"] = self.token

    def add(self, fsm: str, plugin: str, **limits: int) -> None:
        given = (f"--limit={name}={value}" for name, value in limits.items())
        self.ask("fsm", "create", fsm, self.plugin / f"{plugin}.wasm", *given)

    def measure(self, load: Command, count: int, fsm: str) -> float:
        """Runs a program from `loads/` directly against the leader, and returns its result."""
        return float(run(*load, count, self.seconds, self.leader(fsm), env=self.env | {"FSM": fsm}, timeout=PATIENCE))

    @contextmanager
    def requests(self, fsm: str) -> Iterator["Requests"]:
        with closing(connect(self.leader(fsm))) as connection:
            yield Requests(connection, fsm, self.token)

    def megabytes(self) -> float:
        """Returns the memory usage of the largest node, excluding mapped files."""
        states = [Path(f"/proc/{node.pid}/status").read_text().splitlines() for node in self.nodes]
        kinds = ("RssAnon", "RssShmem")
        return max(sum(int(it.split()[1]) for it in lines if it.startswith(kinds)) for lines in states) * 1024 / 1e6

    def with_memory(self, work: Callable[[], float]) -> tuple[float, float]:
        """Returns the work's result, and the peak memory growth of the largest node in megabytes."""
        before = most = self.megabytes()
        with ThreadPoolExecutor() as pool:
            working = pool.submit(work)
            while not working.done():
                wait([working], LOOK)
                most = max(most, self.megabytes())
            return working.result(), most - before


class Requests:
    """One connection to the leader of an fsm."""

    def __init__(self, connection: HTTPConnection, fsm: str, token: str) -> None:
        self.connection, self.path = connection, f"/v1/fsms/{fsm}"
        self.headers = {"Authorization": f"Bearer {token}", "Coracle-Timeout": f"{PATIENCE}s"}

    def post(self, route: str, body: str, kind: str = "application/octet-stream", status: int = 200) -> bytes:
        self.connection.request("POST", f"{self.path}/{route}", body.encode(), self.headers | {"Content-Type": kind})
        reply = self.connection.getresponse()
        said = reply.read()
        if reply.status != status:
            raise SystemExit(f"{route} {body}: want the status {status}, not {reply.status}: {said!r}")
        return said

    def call(self, name: str, /, **arguments: object) -> Any:
        return json.loads(self.post(f"call/{name}", json.dumps(arguments), "application/json"))

    def watch(self, topic: str) -> Callable[[], Any]:
        """Starts a watch on this connection, and returns a function that waits for the next event's data."""
        self.connection.request("GET", f"{self.path}/watch?topic={topic}", headers=self.headers)
        stream = self.connection.getresponse()
        stream.readline()

        def next_data() -> Any:
            deadline = time.monotonic() + PATIENCE
            while (line := stream.readline()) and time.monotonic() < deadline:
                if line.startswith(b"data: ") and b'"topic"' in line:
                    return json.loads(line.removeprefix(b"data: "))["data"]
            raise SystemExit(f"no event on {topic} has come")

        return next_data
