#!/usr/bin/env python3
"""The figures of tables, with so many MiB of rows on nodes of this machine.

    tests/bench/tables.py target/release/coracle rates 512 --bytes 128    # beside PostgreSQL, also at a tenth
    tests/bench/tables.py target/release/coracle memory 24000             # one node
    tests/bench/tables.py target/release/coracle changes 4800             # an upgrade, a kill, a new replica
    tests/bench/tables.py target/release/coracle disk 1024                # all rows are rewritten
    tests/bench/tables.py target/release/coracle queue 1622 --bytes 128   # so many pass through one node
"""

import argparse
import json
import os
import random
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from pathlib import Path
from typing import Any, BinaryIO

sys.dont_write_bytecode = True
from crowds import Nodes, mib, tell
from peers.clusters import run
from peers.generators import go
from peers.nodes import LOOK, Requests, connect
from peers.postgres import STATEMENTS, Postgres

MIB = 1 << 20
# The bytes charged for a row in addition to its value.
EXTRA_BYTES = 10 + 32
# Rows of one command while loading, and of one turn of the queue.
BATCH, TURN = 1000, 500
# Turns of the queue in a window, and the clients that write during a change.
TURNS, STEADY_CLIENTS = 1000, 4
# In seconds: the sampling interval, the quiet period after which disk usage has settled, and the replica timeout.
SAMPLE_INTERVAL, SETTLE_TIME, CHANGE_TIMEOUT = 1, 5, 1800


def expect(found: object, wanted: object) -> None:
    if found != wanted:
        raise SystemExit(f"want {wanted}, not {found}")


class Tables(Nodes):
    """The fsm `rows`, whose table `t` has the rows below `rows`."""

    rows = 0

    def disk_mib(self) -> float:
        """Returns the first node's disk usage without its log. A file with several hard links counts once."""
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

    def measure(self, name: str, rate: Callable[[], float]) -> float:
        memory, disk, is_busy = 0.0, 0.0, True
        with ThreadPoolExecutor() as threads:
            working = threads.submit(rate)
            while is_busy:
                is_busy = bool(wait([working], SAMPLE_INTERVAL).not_done)
                memory, disk = max(memory, self.resident_mib()), max(disk, self.disk_mib())
        peaks = f"{memory:.0f} MiB resident, disk {self.against_rows(disk)}"
        tell(f"  {name}: {working.result():.0f} a second; a node's peaks: {peaks}")
        return working.result()

    def time_work(self, name: str, work: Callable[[Requests], int]) -> None:
        """The work returns how much it has done."""

        def rate() -> float:
            with closing(connect(self.leader("rows"))) as connection:
                began = time.monotonic()
                return work(Requests(connection, "rows", self.token)) / (time.monotonic() - began)

        self.measure(name, rate)

    def span(self, first: int, count: int, table: str = "t") -> dict[str, object]:
        return {"table": table, "from": first, "count": count, "bytes": self.options.bytes}

    def write_batches(self, name: str, firsts: Iterable[int]) -> None:
        self.time_work(name, lambda fsm: BATCH * len([fsm.call("fill", **self.span(it, BATCH)) for it in firsts]))

    def load_env(self) -> dict[str, str]:
        sizes = {"ROWS": str(self.rows), "BYTES": str(self.options.bytes)}
        return self.env | sizes | {"FSM": "rows", "CORACLE_TOKEN": self.token}

    def at_random(self, load: str) -> float:
        command = [*go("coracle"), load, self.options.clients, self.options.seconds, self.leader("rows")]
        return self.measure(load, lambda: float(run(*command, env=self.load_env())))

    @contextmanager
    def under_load(self) -> Iterator[None]:
        command = [*go("coracle"), "updates", str(STEADY_CLIENTS), str(CHANGE_TIMEOUT), *self.urls]
        with subprocess.Popen(command, env=self.load_env()) as load:
            try:
                time.sleep(self.options.seconds)
                yield
                expect(load.poll(), None)
            finally:
                load.kill()

    def rows_of(self, size: float) -> int:
        return max(1, int(size * MIB / (self.options.bytes + EXTRA_BYTES) / BATCH)) * BATCH

    def grow(self, size: float) -> None:
        had, self.rows = self.rows, self.rows_of(size)
        tell(f"{self.rows} rows, {size:.0f} MiB")
        self.write_batches("rows loaded", range(had, self.rows, BATCH))

    def rewrite(self) -> None:
        self.grow(self.options.size)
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
            time.sleep(SETTLE_TIME)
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

        self.rows, windows = backlog, max(3, self.rows_of(self.options.size) // backlog)
        self.time_work(f"the first of {windows * backlog} rows through a queue", window)
        self.time_work("in between", lambda fsm: sum(window(fsm) for _ in range(windows - 2)))
        self.time_work("the last", window)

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
        """Measures until the node whose endpoint the change returns has caught up."""
        index, began = max(map(self.applied, self.urls)), time.monotonic()
        endpoint = change()
        while self.applied(endpoint) < index:
            if time.monotonic() - began > CHANGE_TIMEOUT:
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
        successor = self.folder / "next.wasm"
        successor.write_bytes(self.plugin.read_bytes() + b"\0\x05\x04next")
        self.ask("fsm", "create", "next", successor)
        began = time.monotonic()
        self.ask("upgrade", "rows", successor)
        expect(self.call("count", table="t"), self.rows)
        tell(f"an upgrade: {time.monotonic() - began:.2f} s")


def keys(fsm: Requests, table: str, start: str, most: int) -> list[str]:
    return list(fsm.call("keys", table=table, start=start, end="", reverse=False, most=most))


def large_files(folder: Path) -> Iterator[BinaryIO]:
    for parent, _, names in os.walk(folder):
        for name in names:
            with suppress(OSError), open(Path(parent, name), "rb") as file:
                if os.fstat(file.fileno()).st_size >= MIB:
                    yield file


@contextmanager
def cached(folder: Path) -> Iterator[None]:
    """Reads a directory into the page cache. A virtual machine may drop idle pages even with free memory."""
    for file in large_files(folder):
        while file.read(MIB):
            pass
    yield


@contextmanager
def uncached(folder: Path) -> Iterator[None]:
    """Repeatedly evicts the files under a directory from the page cache."""
    ended = threading.Event()

    def forget() -> None:
        for file in large_files(folder):
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def repeat() -> None:
        while not ended.wait(SAMPLE_INTERVAL):
            forget()

    forget()
    threading.Thread(target=repeat).start()
    try:
        yield
    finally:
        ended.set()


def rates(cluster: Tables) -> None:
    options = cluster.options

    def compare(load: str, cache: Callable[[Path], AbstractContextManager[object]] = cached) -> None:
        peer.settle()
        with cache(cluster.folder):
            ours = cluster.at_random(load)
        with cache(peer.folder):
            theirs = peer.rate(load, options.clients, max(1, round(options.seconds)))
        tell(f"    PostgreSQL: {theirs:.0f} a second; the ratio is {ours / theirs:.2f}")

    with Postgres() as peer:
        for size in (options.size / 10, options.size):
            cluster.grow(size)
            peer.grow(cluster.rows, options.bytes)
            for load in STATEMENTS:
                compare(load)
        tell("with the page cache dropped each second")
        compare("updates", uncached)


def memory(cluster: Tables) -> None:
    cluster.grow(cluster.options.size)
    with cluster.under_load():
        for load in STATEMENTS:
            cluster.at_random(load)


def changes(cluster: Tables) -> None:
    cluster.grow(cluster.options.size)
    with cluster.under_load():
        cluster.time_change("a restart after a kill", cluster.restart)
        cluster.time_change("a new replica, with the join of its node", cluster.add_replica)
    for line in (cluster.folder / "nodes.log").read_text().splitlines():
        if "snapshot sent" in line or "snapshot not sent" in line:
            tell(f"  {line}")
    cluster.upgrade()


def main() -> None:
    parts = {"rates": rates, "memory": memory, "changes": changes, "disk": Tables.rewrite, "queue": Tables.queue}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=Path, help="the coracle binary")
    parser.add_argument("part", choices=parts, nargs="?", default="changes")
    parser.add_argument("size", type=int, help="MiB of rows")
    parser.add_argument("--plugin", type=Path, default=Path(__file__).parents[2] / "target/plugins/rows.wasm")
    parser.add_argument("--bytes", type=int, default=1024, help="of a value")
    parser.add_argument("--clients", type=int, default=64, help="requests at the same time")
    parser.add_argument("--seconds", type=float, default=10, help="for each rate")
    parser.set_defaults(set=[], guest_memory=0)
    options = parser.parse_args()
    cluster = Tables(options)
    cluster.voters = 1 if options.part in ("memory", "queue") else 3
    with cluster:
        cluster.ask("fsm", "create", "rows", cluster.plugin, f"--limit=store_bytes={256 << 30}")
        # Otherwise the new replica might get the whole log, and no snapshot.
        cluster.ask("config", "set", "snapshot.retained_entries", 100, "--all-nodes")
        tell(f"without rows: {cluster.resident_mib():.0f} MiB resident")
        parts[options.part](cluster)


if __name__ == "__main__":
    main()
