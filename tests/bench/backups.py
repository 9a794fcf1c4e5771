#!/usr/bin/env python3
"""Backups and restores of one node beside tar with zstd, and what a backup costs the commands.

    tests/bench/backups.py target/release/coracle target/plugins/kv.wasm 100 1000
"""

import argparse
import os
import random
import shutil
import statistics
import subprocess
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).parent / "peers"))
from clusters import Coracle, run

VALUE_BYTES = 100_000
# Each round of the load, in seconds.
SECONDS = 3


def write_commands(path, keys, lots):
    """Values of JSON records, which zstd packs to about a third."""
    record = '{"order":"%s","state":"shipped","customer":"%s","currency":"EUR"},'
    with open(path, "w") as file:
        for key in keys:
            digits = lots.randbytes(VALUE_BYTES // 4).hex(" ", 12).split()[:2000]
            file.write(f"put k{key} {(record * 1000 % tuple(digits))[:VALUE_BYTES]}\n")


def private_mib(pid):
    """Returns the node's memory usage, excluding images, which are shared memory."""
    try:
        lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    except OSError:
        return 0
    return sum(int(line.split()[1]) for line in lines if line.startswith("RssAnon:")) / 1024


class Node(Coracle):
    def start(self):
        run(self.program, "init", self.folder / "cluster", "--nodes", 1, "--base-port", self.port, env=self.env)
        # The periodic check of exports takes a copy of the state, which would count as the backup's.
        with open(self.folder / "cluster/n1/coracle.toml", "a") as settings:
            settings.write("\n[snapshot]\ncheck_interval_ms = 0\n")
        self.spawn(self.program, "start", self.folder / "cluster/n1", env=self.env)
        self.env["CORACLE_ENDPOINTS"] = f"http://127.0.0.1:{self.port + 1}"
        self.ask("health", "--wait", "1m")
        limits = [f"--limit={name}={2 << 30}" for name in ["memory_bytes", "snapshot_bytes"]]
        self.ask("fsm", "create", "kv", self.plugin, *limits)

    def begin(self, line):
        quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.PIPE}
        words = line.replace("coracle", f"exec {self.program}")
        return subprocess.Popen(["sh", "-c", words], cwd=self.folder, env=self.env, **quiet)

    def measure(self, line):
        """Returns the duration in seconds, and the peak MiB of the command and the node above the node's baseline."""
        os.sync()
        node = self.nodes[0].pid
        before, most, began = private_mib(node), 0, time.monotonic()
        process = self.begin(line)
        while process.poll() is None:
            most = max(most, private_mib(process.pid) + max(0, private_mib(node) - before))
            time.sleep(0.01)
        if process.returncode != 0:
            raise SystemExit(f"{line} failed: {process.stderr.read()}")
        return time.monotonic() - began, most

    def remove(self, *names):
        for name in names:
            shutil.rmtree(self.folder / name, ignore_errors=True)


def times(node, rounds):
    # Both sides end with their data on the disk.
    pack, unpack = "tar --zstd -cf data.tzst data && sync data.tzst", "tar --zstd -xf data.tzst && sync data"
    pairs = {
        "coracle backup saved": pack,
        "coracle restore saved --new-cluster new --nodes 3 --base-port 7400": unpack,
        "coracle restore saved --fsm kv --as copy": unpack,
    }
    found = {line: [] for line in pairs}
    context = node.env["CORACLE_CONTEXTS"]
    node.env["CORACLE_TOKEN"] = (node.folder / "cluster/admin.token").read_text().strip()
    for _ in range(rounds):
        node.remove("saved")
        for line, baseline in pairs.items():
            found[line].append((node.measure(baseline)[0], *node.measure(line)))
        node.remove("new")
        Path(context).unlink()
        node.ask("fsm", "remove", "copy")
    for line, each in found.items():
        tar, took, mib = zip(*each, strict=True)
        ratios = sorted(round(ours / theirs, 2) for ours, theirs in zip(took, tar, strict=True))
        print(f"  {line}: {statistics.median(took):.2f} s, ratios to tar {ratios}, {max(mib):.0f} MiB", flush=True)


def rates(node, rounds):
    ratios = []
    for _ in range(rounds):
        node.remove("busy")
        os.sync()
        alone = node.write(256)
        backup = node.begin("coracle backup busy")
        beside = node.write(256)
        # Otherwise a part of the load had no backup beside it.
        if backup.poll() is None:
            ratios.append(round(beside["rate"] / alone["rate"], 2))
        backup.kill()
        backup.wait()
    print(f"  commands during a backup, of their rate without: {sorted(ratios)}", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path)
    parser.add_argument("plugin", type=Path)
    parser.add_argument("megabytes", type=int, nargs="+")
    parser.add_argument("--rounds", type=int, default=3)
    options, lots = parser.parse_args(), random.Random(1)
    for megabytes in options.megabytes:
        print(f"{megabytes} MB", flush=True)
        with Node(options.program.resolve(), options.plugin.resolve(), SECONDS) as node:
            keys = megabytes * 1_000_000 // VALUE_BYTES
            write_commands(node.folder / "data", range(keys), lots)
            node.measure("coracle apply kv --lines data")
            node.ask("snapshot", "take", "kv")
            times(node, options.rounds)
            write_commands(node.folder / "data", range(keys // 2, keys // 2 + keys // 100), lots)
            node.measure("coracle apply kv --lines data")
            second = node.ask("backup", node.folder / "saved")
            print(f"  with 1 % changed, a backup writes {second['written_bytes'] / second['bytes']:.1%}", flush=True)
            if megabytes == max(options.megabytes):
                rates(node, 3 * options.rounds)


if __name__ == "__main__":
    main()
