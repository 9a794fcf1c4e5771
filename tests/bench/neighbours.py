#!/usr/bin/env python3
"""Measures one tenant's small commands while another tenant moves a megabyte with each request.

    tests/bench/neighbours.py target/plugins target/release/coracle

The tenants have default quotas on three nodes. With several programs, each is measured in turn.
"""

import argparse
import http.client
import json
import random
import statistics
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

from peers.clusters import Coracle

BULK_CLIENTS = 16
BULK_FSMS = 8
WARMUP_SECONDS = 1
# Without a pause, a burst of quick commands in a quiet moment would dominate the median.
MAX_PAUSE_SECONDS = 0.04
LARGE_PUT = b"put large x" + random.Random(1).randbytes(1_000_000)
# The bulk tenant's plugin, route and request body.
LOADS = {
    "commands": ("kv", "apply", LARGE_PUT),
    "replies": ("kv", "query", b"get large"),
    "rows": ("rows", "call/fill", b'{"table":"t","from":0,"count":10,"bytes":100000}'),
}


class Neighbours(Coracle):
    def create(self) -> None:
        for tenant in "small", "bulk":
            self.ask("tenant", "create", tenant)
        self.ask("fsm", "create", "small/kv", self.plugin.with_name("kv.wasm"))
        self.bulk_fsms = [f"bulk/f{number}" for number in range(BULK_FSMS)]
        for fsm in self.bulk_fsms:
            self.ask("fsm", "create", fsm, self.plugin)
        self.leaders = {fsm: self.leader(fsm).removeprefix("http://") for fsm in ["small/kv", *self.bulk_fsms]}
        for fsm in self.bulk_fsms if self.plugin.stem == "kv" else []:
            next(self.requests(fsm, "apply", LARGE_PUT))

    def requests(self, fsm: str, route: str, body: bytes) -> Iterator[float]:
        """Repeats a request on one connection, and yields each latency in milliseconds."""
        path = f"/v1/fsms/{fsm.replace('/', '%2F')}/{route}"
        with closing(http.client.HTTPConnection(self.leaders[fsm])) as connection:
            while True:
                began = time.monotonic()
                connection.request("POST", path, body, {"Authorization": f"Bearer {self.token}"})
                with connection.getresponse() as response:
                    reply = response.read()
                if response.status != http.client.OK:
                    raise SystemExit(f"{path} failed: {reply!r}")
                yield (time.monotonic() - began) * 1000

    def small_commands(self, seconds: float) -> list[float]:
        requests, latencies, end = self.requests("small/kv", "apply", b"put a b"), [], time.monotonic() + seconds
        while time.monotonic() < end:
            latencies.append(next(requests))
            time.sleep(random.uniform(0, MAX_PAUSE_SECONDS))
        return latencies

    @contextmanager
    def bulk_load(self, route: str, body: bytes) -> Iterator[list[float]]:
        """Yields a list that receives the latency of each completed request."""
        done = threading.Event()
        completed: list[float] = []

        def client(number: int) -> None:
            requests = self.requests(self.bulk_fsms[number % BULK_FSMS], route, body)
            while not done.is_set():
                completed.append(next(requests))

        with ThreadPoolExecutor(BULK_CLIENTS) as pool:
            clients = pool.map(client, range(BULK_CLIENTS))
            try:
                yield completed
            finally:
                done.set()
            list(clients)

    def measure(self, route: str, body: bytes) -> dict[str, float]:
        figures = {}
        with self.bulk_load(route, body) as completed:
            time.sleep(2 * WARMUP_SECONDS)
            completed.clear()
            time.sleep(self.seconds)
            figures["bulk_per_second_alone"] = len(completed) / self.seconds
            self.small_commands(WARMUP_SECONDS)
            completed.clear()
            began, latencies = time.monotonic(), self.small_commands(self.seconds)
            figures["bulk_per_second"] = len(completed) / (time.monotonic() - began)
        time.sleep(2 * WARMUP_SECONDS)
        figures["idle_median_ms"] = statistics.median(self.small_commands(WARMUP_SECONDS))
        figures |= {"median_ms": statistics.median(latencies), "longest_ms": max(latencies)}
        return {name: round(value, 1) for name, value in figures.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("plugins", type=Path)
    parser.add_argument("programs", nargs="+", type=Path)
    parser.add_argument("--loads", nargs="+", choices=LOADS, default=list(LOADS))
    parser.add_argument("--seconds", type=float, default=8)
    options = parser.parse_args()
    for load in options.loads:
        plugin, route, body = LOADS[load]
        for program in options.programs:
            with Neighbours(program.resolve(), options.plugins / f"{plugin}.wasm", options.seconds) as cluster:
                print(json.dumps({"load": load, "program": str(program)} | cluster.measure(route, body)), flush=True)


if __name__ == "__main__":
    main()
