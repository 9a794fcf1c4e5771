#!/usr/bin/env python3
"""Fsms of three replicas on this machine: how fast batches create them, and how they follow nodes that come and go.

    tests/bench/placement.py target/release/coracle target/plugins/kv.wasm 3000 --nodes 3 6 5
"""

import argparse
import itertools
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).parent / "peers"))
from clusters import Coracle, free_ports, run
from many_fsms import PARTS, Clients, pss_mib, watch_idle

# Seconds between two looks at the moves. Two equal looks without one end the wait.
LOOK = 3
# Seconds between two commands while replicas move.
COMMAND_PAUSE = 0.05


class Nodes(Coracle):
    def create(self):
        self.ask("health", "--wait", "2m")

    def resize(self, count):
        while len(self.nodes) < count:
            ticket = run(self.program, "ticket", "create", "--role", "learner", env=self.env).strip()
            port, folder = free_ports(), self.folder / f"joined-{time.monotonic_ns()}"
            addresses = ["--quic", f"127.0.0.1:{port}", "--http", f"127.0.0.1:{port + 1}"]
            self.spawn(self.program, "start", folder, "--join", ticket, *addresses, env=self.env)
            while len(self.ask("placement", "show")["replicas"]) < len(self.nodes):
                time.sleep(0.2)
        while len(self.nodes) > count:
            last = max(map(int, self.ask("placement", "show")["replicas"]))
            self.ask("members", "remove", f"n{last}")
            self.nodes[-1].wait()
            self.nodes.pop()

    def settle(self):
        before = None
        while (now := self.ask("placement", "show")) != before or now["moves"]:
            before = now
            time.sleep(LOOK)

    def show(self):
        leaders = Counter(it["leader"] for it in self.ask("leader", "show")["groups"])
        replicas = self.ask("placement", "show")["replicas"]
        ids = sorted(replicas, key=int)
        print(f"  replicas {[replicas[it] for it in ids]}, leaders {[leaders[int(it)] for it in ids]}")
        print(f"  PSS in MiB {[round(pss_mib(it)) for it in self.nodes]}")


def create_all(cluster, count):
    names = cluster.folder / "names.txt"
    for part in range(PARTS):
        numbers = range(count * part // PARTS, count * (part + 1) // PARTS)
        names.write_text("".join(f"f{it}\n" for it in numbers))
        began, before = time.monotonic(), cluster.cpu_seconds()
        cluster.ask("fsm", "create-many", names, cluster.plugin, "--replicas", 3)
        rate, cpu = len(numbers) / (time.monotonic() - began), (cluster.cpu_seconds() - before) / len(numbers)
        print(f"  up to {numbers.stop}: {rate:.0f} a second, {cpu * 1000:.1f} ms of processor each")


def command_until(ended, clients, count):
    """Plain requests without a key, to each fsm in turn. Returns how many."""
    for sent in itertools.count():
        if ended.wait(COMMAND_PAUSE):
            break
        clients.command(sent % count, "put a 1")
    return sent


def resize_under_load(cluster, nodes, count):
    began, ended, clients = time.monotonic(), threading.Event(), Clients(cluster)
    with ThreadPoolExecutor(1) as thread:
        sent = thread.submit(command_until, ended, clients, count)
        try:
            cluster.resize(nodes)
            cluster.settle()
        finally:
            ended.set()
    took = time.monotonic() - began
    print(f"{nodes} nodes after {took:.0f} s; {len(clients.repeated)} of {sent.result()} commands failed at first")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=Path, help="the coracle binary")
    parser.add_argument("plugin", type=Path, help="kv.wasm")
    parser.add_argument("count", type=int, help="fsms to create")
    parser.add_argument("--nodes", type=int, nargs="+", default=[3], help="sizes of the cluster, each at least 3")
    parser.add_argument("--wait", type=float, default=90, help="seconds until the fsms count as idle")
    parser.add_argument("--idle", type=float, default=20, help="seconds for which they are watched then")
    options = parser.parse_args()
    sys.stdout.reconfigure(line_buffering=True)
    with Nodes(options.program.resolve(), options.plugin.resolve(), seconds=0) as cluster:
        cluster.resize(options.nodes[0])
        cluster.settle()
        cluster.show()
        create_all(cluster, options.count)
        for nodes in options.nodes:
            resize_under_load(cluster, nodes, options.count)
            watch_idle(cluster, options)
            cluster.show()


if __name__ == "__main__":
    main()
