#!/usr/bin/env python3
"""What checkpoints, failed commands and queries cost an fsm with a large state, on three processes.

    images.py KV_PLUGIN MEGABYTES[,...] PROGRAM [OTHER_PROGRAM]

Each program gets its own cluster. They are measured in turns, and the table has the medians.
"""

import http.client
import os
import random
import statistics
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from clusters import Coracle

TURNS = int(os.environ.get("TURNS", 3))
SECONDS = int(os.environ.get("SECONDS_EACH", 3))
VALUE_BYTES = 1000


class Large(Coracle):
    def fill(self, megabytes):
        self.keys = megabytes * 1000
        limits = ["memory_bytes=4000000000", "snapshot_bytes=4000000000", "reply_bytes=2000"]
        self.ask("fsm", "limits", "kv", *limits)
        self.put(range(self.keys))
        # The reply to `get long` is too long, which is a failed call like any trap.
        self.ask("apply", "kv", "put", "long", "x" * 3000)
        self.snapshot()

    def put(self, keys):
        """Half of each value cannot be compressed."""
        file = self.folder / "lines.txt"
        with open(file, "w") as lines:
            for key in keys:
                lines.write(f"put v{key:07} {random.randbytes(VALUE_BYTES // 4).hex().ljust(VALUE_BYTES, 'x')}\n")
        self.ask("apply", "kv", "--lines", file, "--timeout", "300s")
        file.unlink()

    def snapshot(self):
        index = self.ask("snapshot", "take", "kv", "--timeout", "300s")["index"]
        while not all(list(node.glob(f"**/*-{index:020}-*.snapshot")) for node in self.folder.glob("cluster/n?")):
            time.sleep(0.05)
        return index

    def connect(self):
        leader = next(it for it in self.ask("status")["fsms"] if it["name"] == "kv")["leader"]
        token = (self.folder / "cluster/admin.token").read_text().strip()
        connection = http.client.HTTPConnection(self.urls[leader - 1].removeprefix("http://"))
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/octet-stream", "Coracle-Timeout": "100s"}

        def send(what, body, status=200):
            began = time.monotonic()
            connection.request("POST", f"/v1/fsms/kv/{what}", body, headers)
            reply = connection.getresponse()
            said = reply.read()
            assert reply.status == status, said
            return (time.monotonic() - began) * 1000

        return send

    def latencies(self, work):
        """Of one more client while the work is done, in ascending order; and what the work has returned."""
        send, done, times = self.connect(), threading.Event(), []

        def probe():
            while not done.is_set():
                times.append(send("apply", "put probe x"))

        with ThreadPoolExecutor() as pool:
            probing = pool.submit(probe)
            try:
                result = work()
            finally:
                done.set()
            probing.result()
        return sorted(times), result

    def checkpoint(self, keys):
        self.snapshot()
        self.put(keys)
        times, index = self.latencies(self.snapshot)
        file = next(self.folder.glob(f"cluster/n1/**/*-{index:020}-*.snapshot"))
        return times[-1], file.stat().st_size / 1e6

    def trap(self):
        self.put(random.sample(range(self.keys), 3000))
        send = self.connect()
        times, _ = self.latencies(lambda: (send("apply", "get long", 422), send("apply", "put after x")))
        return times[-1]

    def memory(self):
        """Megabytes of one node: its own pages, and the file in memory that holds its images."""
        process = Path(f"/proc/{self.nodes[0].pid}")
        anonymous = next(it for it in (process / "status").read_text().splitlines() if it.startswith("RssAnon"))
        arenas = [it.stat().st_blocks * 512 for it in (process / "fd").iterdir() if "coracle-images" in str(it.resolve())]
        return (int(anonymous.split()[1]) * 1024 + sum(arenas)) / 1e6

    def beside(self, other, clients):
        """Writes, while the other thing is done again and again: their rate, and the p99.9 of one more client."""
        with ThreadPoolExecutor() as pool:
            writing = pool.submit(self.latencies, lambda: self.write(clients))
            while not writing.done():
                other()
            try:
                times, cell = writing.result()
            except SystemExit as error:
                # Snapshots that stop the fsm can starve its clients until they give up.
                print(error, file=sys.stderr)
                return 0, float("inf")
        return cell["rate"], times[len(times) * 999 // 1000]

    def mixed(self, readers, writers):
        with ThreadPoolExecutor() as pool:
            # The first of its four measurements is that of linearizable reads.
            writing = pool.submit(self.write, writers)
            cells = self.ask("bench", "reads", "--clients", readers, "--seconds", 1)
            return writing.result()["rate"] + cells[0]["queries_per_second"]


def measures(it):
    """Pairs of names and figures, one measurement after the other."""
    hundredth = it.keys // 100
    stop, scattered = it.checkpoint(random.sample(range(it.keys), hundredth))
    yield {"longest stop by a checkpoint, ms": stop, "MB written, 1 % scattered": scattered}
    yield {"MB written, 1 % clustered": it.checkpoint(range(hundredth))[1]}
    yield {"longest stop by a trap, ms": it.trap()}
    it.snapshot()
    yield {"first query, ms": it.connect()("query", "get probe"), "MB of a node with queries": it.memory()}
    yield {"operations a second, 50:50": it.mixed(32, 32), "operations a second, 95:5": it.mixed(76, 4)}
    it.snapshot()
    plain, calm = it.beside(lambda: time.sleep(0.1), 256)
    busy, tail = it.beside(it.snapshot, 256)
    yield {"commands a second": plain, "with snapshots under way": busy, "p99.9, ms": calm, "p99.9 with snapshots, ms": tail}


def main(plugin, sizes, *programs):
    for megabytes in map(int, sizes.split(",")):
        with ExitStack() as stack:
            clusters = [stack.enter_context(Large(program, plugin, SECONDS)) for program in programs]
            for cluster in clusters:
                cluster.fill(megabytes)
            rows = {}
            for _ in range(TURNS):
                for step in zip(*map(measures, clusters)):
                    for name in step[0]:
                        rows.setdefault(name, []).append([figures[name] for figures in step])
                        print(name, rows[name][-1], file=sys.stderr)
        print(f"\n| {megabytes} MB | " + " | ".join(Path(it).name for it in programs) + " |")
        print("|---" * (1 + len(programs)) + "|")
        for name, turns in rows.items():
            print(f"| {name} | " + " | ".join(f"{statistics.median(it):.1f}" for it in zip(*turns)) + " |", flush=True)


if __name__ == "__main__":
    if len(sys.argv) < 4:
        raise SystemExit(__doc__)
    main(*sys.argv[1:])
