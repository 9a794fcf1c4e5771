#!/usr/bin/env python3
"""How fast three nodes on this machine create many fsms, and what these cost while nobody uses them.

    tests/bench/many_fsms.py target/release/coracle target/plugins/kv.wasm 10000
"""

import argparse
import hashlib
import http.client
import json
import statistics
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).parent / "peers"))
from clusters import Coracle

# Seconds for one request, and how often one is made that the cluster calls retryable.
PATIENCE = 60
TRIES = 5
# The rate is shown for so many parts of the fsms: it must not fall as they become more.
PARTS = 5
# Idle fsms that are given a command in the end.
WOKEN = 50


class Nodes(Coracle):
    def __init__(self, options):
        super().__init__(options.program.resolve(), options.plugin.resolve(), seconds=0)
        self.guest_memory = options.guest_memory

    def spawn(self, *command, env=None):
        with open(command[-1] / "coracle.toml", "a") as settings:
            settings.write(f"\n[limits]\nguest_memory_bytes = {self.guest_memory}\n")
        super().spawn(*command, env=env)


class Clients:
    """One connection to each node for each thread."""

    def __init__(self, cluster):
        self.nodes = [urlsplit(url).netloc for url in cluster.urls]
        self.token = cluster.token
        self.own = threading.local()
        self.repeated = []

    def ask(self, number, method, path, body, kind):
        node, connections = self.nodes[number % len(self.nodes)], vars(self.own)
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        for _ in range(TRIES):
            connection = connections.setdefault(node, http.client.HTTPConnection(node, timeout=PATIENCE))
            try:
                connection.request(method, path, body, headers)
                response = connection.getresponse()
                said = response.read()
            except ConnectionError as error:
                # A node closes a connection that was idle for long.
                connection.close()
                said = error
                continue
            if response.status < 300:
                return
            if not json.loads(said).get("retryable"):
                break
            self.repeated.append(said)
        raise SystemExit(f"{method} {path} failed: {said}")

    def create(self, number, digest):
        self.ask(number, "PUT", f"/v1/fsms/f{number}", json.dumps({"plugin": digest}).encode(), "application/json")

    def command(self, number, command):
        began = time.monotonic()
        self.ask(number, "POST", f"/v1/fsms/f{number}/apply", command.encode(), "application/octet-stream")
        return time.monotonic() - began


def rate(threads, work, numbers):
    began = time.monotonic()
    list(threads.map(work, numbers))
    return len(numbers) / (time.monotonic() - began)


def pss_mib(node):
    lines = Path(f"/proc/{node.pid}/smaps_rollup").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("Pss:")) / 1024


def create_all(cluster, clients, threads, options):
    digest = hashlib.sha256(options.plugin.read_bytes()).hexdigest()
    began, before = time.monotonic(), cluster.cpu_seconds()
    for part in range(PARTS):
        numbers = range(options.count * part // PARTS, options.count * (part + 1) // PARTS)
        print(f"  up to {numbers.stop}: {rate(threads, lambda it: clients.create(it, digest), numbers):.0f} a second")
    took, cpu = time.monotonic() - began, cluster.cpu_seconds() - before
    print(f"created: {options.count / took:.0f} a second, {cpu * 1000 / options.count:.1f} ms of processor each")
    commands = rate(threads, lambda it: clients.command(it, options.command), range(options.count))
    print(f"one command to each: {commands:.0f} a second")


def watch_idle(cluster, options):
    time.sleep(options.wait)
    began, before = time.monotonic(), cluster.cpu_seconds()
    time.sleep(options.idle)
    share = (cluster.cpu_seconds() - before) / (time.monotonic() - began)
    memory = [pss_mib(node) for node in cluster.nodes]
    each = " + ".join(f"{it:.0f}" for it in memory)
    print(f"idle, all nodes together: {share:.2%} of a core, PSS {sum(memory):.0f} MiB ({each})")


def wake_some(clients, options):
    numbers = range(0, options.count, max(1, options.count // WOKEN))
    times = [clients.command(number, options.command) * 1000 for number in numbers]
    print(f"a command to an idle fsm: median {statistics.median(times):.1f} ms, longest {max(times):.1f} ms")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=Path, help="the coracle binary")
    parser.add_argument("plugin", type=Path)
    parser.add_argument("count", type=int, help="fsms to create")
    parser.add_argument("--clients", type=int, default=16, help="requests at the same time")
    parser.add_argument("--command", default="put a 1", help="one that the plugin takes")
    parser.add_argument("--wait", type=float, default=15, help="seconds until the fsms count as idle")
    parser.add_argument("--idle", type=float, default=30, help="seconds for which they are watched then")
    parser.add_argument("--guest-memory", type=int, default=0, help="limits.guest_memory_bytes of each node")
    options = parser.parse_args()
    sys.stdout.reconfigure(line_buffering=True)
    with Nodes(options) as cluster:
        print(f"nodes {' '.join(str(it.pid) for it in cluster.nodes)}: PSS {sum(map(pss_mib, cluster.nodes)):.0f} MiB")
        clients = Clients(cluster)
        with ThreadPoolExecutor(options.clients) as threads:
            create_all(cluster, clients, threads, options)
        watch_idle(cluster, options)
        wake_some(clients, options)
        if clients.repeated:
            print(f"{len(clients.repeated)} requests were repeated, the first after {clients.repeated[0]}")


if __name__ == "__main__":
    main()
