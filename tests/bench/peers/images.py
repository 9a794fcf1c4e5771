#!/usr/bin/env python3
"""What checkpoints, failed commands and queries cost an fsm with a large state, on three processes.

    images.py KV_PLUGIN MEGABYTES[,...] PROGRAM [OTHER_PROGRAM]

Each program gets its own cluster. They are measured in TURNS turns, and the table has the medians.
"""

import http.client
import json
import os
import random
import re
import signal
import statistics
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import ExitStack, suppress
from itertools import chain, cycle
from pathlib import Path
from urllib.request import Request, urlopen

from clusters import Coracle

TURNS = int(os.environ.get("TURNS", 3))
SECONDS = int(os.environ.get("SECONDS_EACH", 16))
SLICE_SECONDS = 0.1
SNAPSHOT_SECONDS = int(os.environ.get("SNAPSHOT_SECONDS", 120))
VALUE_BYTES = 1000
MANY_KEYS = 1_000_000
# The most are just less than the 1 MiB after which a replica freezes at the latest. A large state has that once for each step.
PUTS_BEFORE_TRAP = (1000, 500, 400, 300, 200)
KEYS_OF_A_STEP = 500_000
# A stop as long as this is not worth being measured several times.
LONG_MS = 500


class Large(Coracle):
    def start(self):
        self.clients = set()
        super().start()

    def ask(self, *words):
        command = [self.program, *map(str, words), "-o", "json"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, env=self.env) as client:
            self.clients.add(client)
            said, complaint = client.communicate()
            self.clients.remove(client)
        if client.returncode != 0:
            raise SystemExit(f"{' '.join(command)} failed: {complaint}")
        return json.loads(said)

    def tell_clients(self, what):
        for client in list(self.clients):
            client.send_signal(what)

    def spawn(self, *command, env=None):
        """Entries and bytes bring no snapshot about, for it would fall into some other measurement."""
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
        index = self.ask("snapshot", "take", "kv", "--timeout", "600s")["index"]
        while not all(list(node.glob(f"**/*-{index:020}-*.snapshot")) for node in self.folder.glob("cluster/n?")):
            time.sleep(0.05)
        return index

    def connect(self):
        leader = next(it for it in self.ask("status")["fsms"] if it["name"] == "kv")["leader"]
        connection = http.client.HTTPConnection(self.urls[leader - 1].removeprefix("http://"))
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/octet-stream", "Coracle-Timeout": "600s"}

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
        steps = max(1, self.keys // KEYS_OF_A_STEP)
        for puts in PUTS_BEFORE_TRAP:
            self.put(random.sample(range(self.keys), puts * steps))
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

    def fuel(self):
        """How much the commands have used, and when that was."""
        with urlopen(Request(f"{self.urls[0]}/metrics", headers={"Authorization": f"Bearer {self.token}"})) as metrics:
            used = re.search(r'coracle_fsm_fuel_total\{fsm="kv"\} (\S+)', metrics.read().decode())
        return float(used[1]), time.monotonic()

    def turn(self, work, end):
        """Does the work again and again for a second. Gives the fuel of that time, its length, and a client's latencies."""

        def timed():
            fuel, began = self.fuel()
            while time.monotonic() < began + 1:
                # What comes behind the end of the load must not count.
                wait([work()], max(0, end - time.monotonic()))
                if time.monotonic() > end:
                    break
            more, ended = self.fuel()
            return more - fuel, ended - began

        times, (fuel, seconds) = self.latencies(timed)
        return fuel, seconds, times

    def beside_snapshots(self):
        """Turns without snapshots and with them, and how long each one took. The machine's speed changes within seconds, so
        one load has both kinds in quick turns."""
        send, turns, took = self.connect(), ([], []), []
        with ThreadPoolExecutor() as pool:
            writing = pool.submit(self.ask, "bench", "apply", "--sizes", 128, "--clients", 256, "--seconds", SNAPSHOT_SECONDS)
            works = (lambda: pool.submit(time.sleep, 1), lambda: pool.submit(lambda: took.append(send("snapshot", ""))))
            end = time.monotonic() + SNAPSHOT_SECONDS - 1
            time.sleep(2)
            while time.monotonic() < end - 3:
                for work, kind in zip(works, turns):
                    kind.append(self.turn(work, end))
                # Followers may still be writing, and this waits for them.
                self.snapshot()
            # Snapshots that stop the fsm can starve its clients until they give up.
            with suppress(SystemExit):
                writing.result()
        return *turns, took

    def mixed(self, readers, writers):
        """Queries and commands a second, while both are sent. Each of the four kinds of query has a quarter of the time."""
        with ThreadPoolExecutor() as pool:
            writing = pool.submit(self.ask, "bench", "apply", "--sizes", 128, "--clients", writers, "--seconds", SECONDS)
            # The writer measures the disk first.
            time.sleep(0.5)
            cells = self.ask("bench", "reads", "--clients", readers, "--seconds", SECONDS // 4)
            written = writing.result()["results"][0]
        assert not any(it["errors"] for it in [*cells, written]), (cells, written)
        return statistics.mean(it["queries_per_second"] for it in cells), written["commands_per_second"]


def stops(it):
    """Pairs of names and figures, one measurement after the other. Each begins right behind a snapshot."""
    hundredth = it.keys // 100
    stop, scattered = it.checkpoint(random.sample(range(it.keys), hundredth))
    yield {"longest stop by a checkpoint, ms": stop, "MB written, 1 % scattered": scattered}
    yield {"MB written, 1 % clustered": it.checkpoint(range(hundredth))[1]}
    yield {"longest stop by a trap, ms": it.trap()}
    yield {"first query, ms": it.connect()("query", "get probe"), "MB of a node behind that query": it.memory()}


def side_by_side(clusters, work):
    """What the work gives for each cluster. The machine's speed changes by a third within seconds, which would hide a few
    percent. So all work at once, and in each short slice of time the clients of all clusters but one are stopped."""
    with ThreadPoolExecutor() as pool:
        working = [pool.submit(work, it) for it in clusters]
        try:
            for allowed in cycle(clusters):
                for it in clusters:
                    it.tell_clients(signal.SIGCONT if it is allowed else signal.SIGSTOP)
                if not wait(working, SLICE_SECONDS).not_done:
                    return [it.result() for it in working]
        finally:
            for it in clusters:
                it.tell_clients(signal.SIGCONT)


def writes(clusters):
    cells = side_by_side(clusters, lambda it: it.write(256))
    yield [{"commands a second": it["rate"] * len(clusters)} for it in cells]


def scattered_writes(clusters):
    """Each of them writes to other pages than those before it. Their keys make the state larger, so they come last."""
    file = clusters[0].folder / "scattered.txt"

    def load(keys):
        file.write_text("".join(f"put k{key:07} ".ljust(128, "x") + "\n" for key in keys))
        return side_by_side(clusters, lambda it: it.ask("apply", "kv", "--lines", file, "--timeout", "300s")["rate"])

    load(range(MANY_KEYS))
    for _ in range(TURNS):
        rates = load(random.choices(range(MANY_KEYS), k=MANY_KEYS // 4))
        yield [{f"commands a second, at random on {MANY_KEYS} keys": it * len(clusters)} for it in rates]
    yield [{"MB of a node behind those": it.memory()} for it in clusters]


def reads(clusters):
    for mix, clients in {"50:50": (28, 128), "95:5": (64, 8)}.items():
        for it in clusters:
            # While a first query waits for its twin the writers would come to their end, and leave the readers alone.
            it.connect()("query", "get probe")
        rates = side_by_side(clusters, lambda it: it.mixed(*clients))
        rates = [(queries * len(clusters), commands * len(clusters)) for queries, commands in rates]
        yield [{f"operations a second, {mix}": sum(it), f"of which queries at {mix}": it[0]} for it in rates]
    yield [{"MB of a node behind those queries and commands": it.memory()} for it in clusters]


def snapshots(it):
    *kinds, took = it.beside_snapshots()
    (plain, plain_times), (busy, busy_times) = (
        (sum(fuel) / sum(seconds), list(chain(*times))) for fuel, seconds, times in (zip(*turns) for turns in kinds)
    )
    yield {
        "rate with one snapshot after the other, % of that between them": 100 * busy / plain,
        "p99.9 between them, ms": plain_times,
        "p99.9 with them, ms": busy_times,
        "each of those snapshots takes, ms": statistics.median(took),
    }


def one_by_one(measures):
    return lambda clusters: zip(*map(measures, clusters))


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
            repeated = [it for it in (one_by_one(stops), writes, reads) for _ in range(TURNS)]
            for turn, measures in enumerate(repeated + [one_by_one(snapshots), scattered_writes]):
                # Whoever comes second meets what the first one is still writing to the disk.
                order = -1 if turn % 2 else 1
                for step in measures(clusters[::order]):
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
