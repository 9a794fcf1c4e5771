#!/usr/bin/env python3
"""A table of so many MiB on three nodes of this machine: its rates, memory and disk, and how long changes take.

    tests/bench/tables.py target/release/coracle 1024

The clients are Python's threads, which may limit a rate. The processor time beside it is that of the nodes alone.
"""

import argparse
import json
import os
import random
import sys
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

sys.dont_write_bytecode = True
from crowds import Nodes, mib, tell
from peers.nodes import LOOK, Requests, connect

MIB = 1 << 20
# What a row counts beside its value.
EXTRA_BYTES = 10 + 32
# Rows of one command while loading, of a short range, and of one turn of the queue.
BATCH, RANGE, TURN = 1000, 20, 100
# Turns of the queue in a window, and the windows from early to late.
TURNS, WINDOWS = 500, 10
# Seconds between two samples of memory and disk, without a change until the disk has settled, and for a replica.
SAMPLE, SETTLED, PATIENCE = 0.25, 5, 1800


def expect(found: object, wanted: object) -> None:
    if found != wanted:
        raise SystemExit(f"want {wanted}, not {found}")


class Tables(Nodes):
    """The fsm `rows`, whose table `t` has the rows below `rows`."""

    rows = 0

    def disk_mib(self) -> float:
        """Of the first node, without its log. A file with several links counts once."""
        sizes = {}
        for part in ("rows", "snapshots", "rollback"):
            for folder, _, names in os.walk(self.folder / "cluster/n1/data" / part):
                for name in names:
                    with suppress(FileNotFoundError):
                        found = Path(folder, name).stat()
                        sizes[found.st_ino] = found.st_size
        return sum(sizes.values()) / MIB

    def resident_mib(self) -> float:
        return max(mib(f"/proc/{it.pid}/status", "VmRSS:") for it in self.nodes)

    def against_rows(self, disk: float) -> str:
        return f"{disk:.0f} MiB ({disk * MIB / self.rows / (self.options.bytes + EXTRA_BYTES):.2f} times the rows)"

    def measure(self, name: str, work: Callable[[Requests], int], clients: int = 1) -> None:
        """Each client does the work, which returns how much it has done."""
        leader = self.leader("rows")

        def client() -> int:
            with closing(connect(leader)) as connection:
                return work(Requests(connection, "rows", self.token))

        began, before, memory, disk = time.monotonic(), self.cpu_seconds(), 0.0, 0.0
        with ThreadPoolExecutor(clients) as threads:
            working, is_busy = [threads.submit(client) for _ in range(clients)], True
            while is_busy:
                is_busy = bool(wait(working, SAMPLE).not_done)
                memory, disk = max(memory, self.resident_mib()), max(disk, self.disk_mib())
        done, took, cpu = sum(it.result() for it in working), time.monotonic() - began, self.cpu_seconds() - before
        tell(
            f"  {name}: {done / took:.0f} a second, {cpu * 1e6 / done:.0f} us of processor each; "
            f"a node's peaks: {memory:.0f} MiB resident, disk {self.against_rows(disk)}"
        )

    def span(self, first: int, count: int, table: str = "t") -> dict[str, object]:
        return {"table": table, "from": first, "count": count, "bytes": self.options.bytes}

    def write_batches(self, name: str, firsts: Iterable[int]) -> None:
        self.measure(name, lambda fsm: BATCH * len([fsm.call("fill", **self.span(it, BATCH)) for it in firsts]))

    def at_random(self, name: str, request: Callable[[Requests, int], None]) -> None:
        def work(fsm: Requests) -> int:
            done, end = 0, time.monotonic() + self.options.seconds
            while time.monotonic() < end:
                request(fsm, random.randrange(self.rows - RANGE))
                done += 1
            return done

        self.measure(name, work, self.options.clients)

    def grow(self, size: float) -> None:
        had, self.rows = self.rows, max(self.rows + BATCH, int(size * MIB / (self.options.bytes + EXTRA_BYTES)))
        self.rows -= self.rows % BATCH
        tell(f"{self.rows} rows, {size:.0f} MiB")
        self.write_batches("rows loaded", range(had, self.rows, BATCH))
        self.at_random("updates", lambda fsm, at: fsm.call("fill", **self.span(at, 1)))
        self.at_random("reads", lambda fsm, at: expect(fsm.call("check", **self.span(at, 1)), 1))
        self.at_random(f"ranges of {RANGE}", lambda fsm, at: expect(len(keys(fsm, "t", f"{at:010}", RANGE)), RANGE))

    def rewrite(self) -> None:
        firsts = range(0, self.rows, BATCH)
        self.write_batches("rows rewritten", random.sample(firsts, len(firsts)))
        # Each of the two snapshots that are kept links the files of its time.
        for _ in range(2):
            self.settled_mib()
            self.call("fill", **self.span(0, 1))
            self.ask("snapshot", "rows")
        tell(f"  disk when settled: {self.against_rows(self.settled_mib())}")

    def settled_mib(self) -> float:
        before = None
        while (now := self.disk_mib()) != before:
            before = now
            time.sleep(SETTLED)
        return now

    def queue(self) -> None:
        """Each turn looks for the head from the start of the table, across all that was deleted."""
        backlog = TURNS * TURN
        for first in range(0, backlog, BATCH):
            self.call("fill", **self.span(first, BATCH, "queue"))

        def window(fsm: Requests) -> int:
            for _ in range(TURNS):
                head = int(keys(fsm, "queue", "", TURN)[0])
                fsm.call("remove_range", **{"table": "queue", "from": head, "count": TURN})
                fsm.call("fill", **self.span(head + backlog, TURN, "queue"))
            return backlog

        self.measure("rows through a queue, early", window)
        self.measure("in between", lambda fsm: sum(window(fsm) for _ in range(WINDOWS - 2)))
        self.measure("late", window)

    def call(self, method: str, **arguments: object) -> Any:
        with closing(connect(self.leader("rows"))) as connection:
            return Requests(connection, "rows", self.token).call(method, **arguments)

    def applied(self, endpoint: str) -> int:
        """The index of the node's own replica; 0 until that runs."""
        with suppress(OSError), closing(connect(endpoint)) as connection:
            connection.request("GET", "/v1/status", headers={"Authorization": f"Bearer {self.token}"})
            fsms = json.load(connection.getresponse()).get("fsms", ())
            return sum(it["applied_index"] for it in fsms if it["state"] == "running")
        return 0

    def time_change(self, name: str, change: Callable[[], str]) -> None:
        """Until the node whose endpoint the change returns has all that was applied before."""
        index, began = max(map(self.applied, self.urls)), time.monotonic()
        endpoint = change()
        while self.applied(endpoint) < index:
            if time.monotonic() - began > PATIENCE:
                raise SystemExit(f"{name}: {endpoint} has not reached the index {index}")
            time.sleep(LOOK)
        tell(f"{name}: {time.monotonic() - began:.2f} s")

    def restart(self) -> str:
        self.nodes[-1].kill()
        self.nodes.pop().wait()
        self.spawn(self.program, "start", self.folder / "cluster/n3", env=self.env)
        return str(self.urls[2])

    def add_replica(self) -> str:
        self.join()
        line = self.nodes[-1].args
        assert isinstance(line, tuple)
        return str(line[line.index("--http") + 1])

    def upgrade(self) -> None:
        # An empty custom section makes it another plugin. It is compiled before the clock starts.
        twin = self.folder / "twin.wasm"
        twin.write_bytes(self.plugin.read_bytes() + b"\0\x05\x04next")
        self.ask("fsm", "create", "twin", twin)
        began = time.monotonic()
        self.ask("upgrade", "rows", twin)
        expect(self.call("count", table="t"), self.rows)
        tell(f"an upgrade: {time.monotonic() - began:.2f} s")


def keys(fsm: Requests, table: str, start: str, most: int) -> list[str]:
    return list(fsm.call("keys", table=table, start=start, end="", reverse=False, most=most))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=Path, help="the coracle binary")
    parser.add_argument("size", type=int, help="MiB of rows; the rates are also measured at a tenth")
    parser.add_argument("--plugin", type=Path, default=Path(__file__).parents[2] / "target/plugins/rows.wasm")
    parser.add_argument("--bytes", type=int, default=200, help="of a value")
    parser.add_argument("--clients", type=int, default=16, help="requests at the same time")
    parser.add_argument("--seconds", type=float, default=10, help="for each rate")
    parser.set_defaults(set=[], guest_memory=0)
    options = parser.parse_args()
    with Tables(options) as cluster:
        cluster.ask("fsm", "create", "rows", cluster.plugin, f"--limit=store_bytes={256 << 30}")
        # Otherwise the new replica might get the whole log, and no snapshot.
        cluster.ask("config", "set", "snapshot.retained_entries", 100, "--all-nodes")
        tell(f"without rows: {cluster.resident_mib():.0f} MiB resident")
        cluster.grow(options.size / 10)
        cluster.grow(options.size)
        cluster.rewrite()
        cluster.queue()
        cluster.time_change("a restart after a kill, with the queue's commands to replay", cluster.restart)
        cluster.ask("snapshot", "rows")
        cluster.time_change("a new replica, with the join of its node", cluster.add_replica)
        cluster.upgrade()


if __name__ == "__main__":
    main()
