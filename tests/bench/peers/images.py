#!/usr/bin/env python3
"""What checkpoints, failed commands and queries cost an fsm with a large state, on three processes.

    images.py KV_PLUGIN MEGABYTES[,...] PROGRAM [OTHER_PROGRAM]

Each program gets its own cluster. They are measured in turns, and the table has the medians. Rates vary most, so they get
RATE_TURNS turns, and the rest gets TURNS.
"""

import http.client
import os
import random
import re
import statistics
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import chain
from pathlib import Path
from urllib.request import Request, urlopen

from clusters import Coracle

TURNS = int(os.environ.get("TURNS", 3))
RATE_TURNS = int(os.environ.get("RATE_TURNS", 9))
SECONDS = int(os.environ.get("SECONDS_EACH", 2))
SHARE_SECONDS = 60
VALUE_BYTES = 1000
# The most are just less than the 1 MiB after which a replica freezes at the latest.
PUTS_BEFORE_TRAP = (1000, 500, 400, 300, 200)
# A stop as long as this is not worth being measured several times.
LONG_MS = 500


class Large(Coracle):
    is_stopped_by_snapshots = False

    def spawn(self, *command, env=None):
        """No snapshot comes by itself, for it would fall into some other measurement."""
        with open(command[-1] / "coracle.toml", "a") as settings:
            settings.write("\n[snapshot]\nentries = 1000000000\nbytes = 100000000000\n")
        super().spawn(*command, env=env)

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
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/octet-stream", "Coracle-Timeout": "600s"}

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
        self.put(keys)
        times, index = self.latencies(self.snapshot)
        file = next(self.folder.glob(f"cluster/n1/**/*-{index:020}-*.snapshot"))
        return times[-1], file.stat().st_size / 1e6

    def trap(self):
        """How much there is to repeat depends on when the last freeze was, so this is the longest of several."""
        send, longest = self.connect(), 0
        for puts in PUTS_BEFORE_TRAP:
            self.put(random.sample(range(self.keys), puts))
            times, _ = self.latencies(lambda: (send("apply", "get long", 422), send("apply", "put after x")))
            longest = max(longest, times[-1])
            self.snapshot()
            if longest > LONG_MS:
                break
        return longest

    def memory(self):
        """Megabytes of the largest node: its own pages, and the file in memory that holds its images."""

        def of(node):
            process = Path(f"/proc/{node.pid}")
            anonymous = next(it for it in (process / "status").read_text().splitlines() if it.startswith("RssAnon"))
            arenas = [it.stat().st_blocks * 512 for it in (process / "fd").iterdir() if "coracle-images" in str(it.resolve())]
            return (int(anonymous.split()[1]) * 1024 + sum(arenas)) / 1e6

        return max(map(of, self.nodes))

    def beside(self, other):
        """Writes, while the other thing is done again and again: their rate, and the latencies of one more client."""
        with ThreadPoolExecutor() as pool:
            writing = pool.submit(self.latencies, lambda: self.write(256))
            while not writing.done():
                other()
            try:
                times, cell = writing.result()
            except SystemExit as error:
                # Snapshots that stop the fsm can starve its clients until they give up.
                print(error, file=sys.stderr)
                return 0, [float("inf")]
        return cell["rate"], times

    def fuel(self):
        """How much the commands have used, and when that was."""
        token = (self.folder / "cluster/admin.token").read_text().strip()
        with urlopen(Request(f"{self.urls[0]}/metrics", headers={"Authorization": f"Bearer {token}"})) as metrics:
            used = re.search(r'coracle_fsm_fuel_total\{fsm="kv"\} (\S+)', metrics.read().decode())
        return float(used[1]), time.monotonic()

    def share_with_snapshots(self):
        """Of the rate without them. The machine's speed changes within seconds, so one load has both in quick turns."""
        send, sums = self.connect(), [[0, 0], [0, 0]]
        with ThreadPoolExecutor() as pool:
            writing = pool.submit(self.ask, "bench", "apply", "--sizes", 128, "--clients", 256, "--seconds", SHARE_SECONDS)
            end = time.monotonic() + SHARE_SECONDS - 5
            time.sleep(2)
            while time.monotonic() < end:
                for work, total in zip((lambda: time.sleep(1), lambda: send("snapshot", "")), sums):
                    before = self.fuel()
                    while time.monotonic() < before[1] + 1:
                        work()
                    total[:] = (had + now - then for had, now, then in zip(total, self.fuel(), before))
                    # Followers may still be writing.
                    time.sleep(0.3)
            writing.result()
        plain, busy = (fuel / seconds for fuel, seconds in sums)
        return busy / plain

    def mixed(self, readers, writers):
        """Queries and commands a second, while both are sent. Each of the four kinds of query has one second."""
        with ThreadPoolExecutor() as pool:
            writing = pool.submit(self.ask, "bench", "apply", "--sizes", 128, "--clients", writers, "--seconds", 4)
            # The writer measures the disk first.
            time.sleep(0.5)
            cells = self.ask("bench", "reads", "--clients", readers, "--seconds", 1)
            queries = statistics.mean(it["queries_per_second"] for it in cells)
            return queries, writing.result()["results"][0]["commands_per_second"]


def stops(it):
    """Pairs of names and figures, one measurement after the other. Each begins right behind a snapshot."""
    hundredth = it.keys // 100
    stop, scattered = it.checkpoint(random.sample(range(it.keys), hundredth))
    yield {"longest stop by a checkpoint, ms": stop, "MB written, 1 % scattered": scattered}
    yield {"MB written, 1 % clustered": it.checkpoint(range(hundredth))[1]}
    yield {"longest stop by a trap, ms": it.trap()}
    yield {"first query, ms": it.connect()("query", "get probe"), "MB of a node with queries": it.memory()}


def reads(it):
    for mix, clients in {"50:50": (28, 128), "95:5": (64, 8)}.items():
        queries, commands = it.mixed(*clients)
        yield {f"operations a second, {mix}": queries + commands, f"of which queries at {mix}": queries}


def writes(it):
    plain, times = it.beside(lambda: time.sleep(0.1))
    yield {"commands a second": plain, "p99.9, ms": times}
    # Where snapshots leave hardly any time for commands, one turn says all.
    if not it.is_stopped_by_snapshots:
        send, took = it.connect(), []
        rate, times = it.beside(lambda: took.append(send("snapshot", "")))
        it.is_stopped_by_snapshots = rate < plain / 10
        it.with_snapshots = {
            "commands a second with snapshots": rate,
            "p99.9 with snapshots, ms": times,
            "each of those snapshots takes, ms": statistics.median(took),
        }
    yield it.with_snapshots


def share(it):
    percent = 0 if it.is_stopped_by_snapshots else 100 * it.share_with_snapshots()
    yield {"rate with snapshots in quick turns, % (0: not measured)": percent}


def summary(turns):
    """Latencies of all turns are put together, for one turn has too few."""
    if not isinstance(turns[0], list):
        return statistics.median(turns)
    times = sorted(chain(*turns))
    return times[len(times) * 999 // 1000]


def main(plugin, sizes, *programs):
    for megabytes in map(int, sizes.split(",")):
        with ExitStack() as stack:
            clusters = [stack.enter_context(Large(program, plugin, SECONDS)) for program in programs]
            for cluster in clusters:
                cluster.fill(megabytes)
            rows = {}
            for turn, measures in enumerate([stops] * TURNS + [writes] * RATE_TURNS + [reads] * RATE_TURNS + [share]):
                # Whoever comes second meets what the first one is still writing to the disk.
                order = -1 if turn % 2 else 1
                for step in zip(*map(measures, clusters[::order])):
                    for name in step[0]:
                        rows.setdefault(name, []).append([figures[name] for figures in step[::order]])
                        print(name, [round(summary([it]), 1) for it in rows[name][-1]], file=sys.stderr)
        print(f"\n| {megabytes} MB | " + " | ".join(Path(it).name for it in programs) + " |")
        print("|---" * (1 + len(programs)) + "|")
        for name, turns in rows.items():
            print(f"| {name} | " + " | ".join(f"{summary(it):.1f}" for it in zip(*turns)) + " |", flush=True)


if __name__ == "__main__":
    if len(sys.argv) < 4:
        raise SystemExit(__doc__)
    main(*sys.argv[1:])
