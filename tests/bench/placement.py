#!/usr/bin/env python3
"""Fsms of three replicas on this machine: how fast batches create them, and how they follow nodes that come and go.

    tests/bench/placement.py target/release/coracle target/plugins/kv.wasm 3000 --nodes 3 6 5
"""

import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

sys.dont_write_bytecode = True
from crowds import Clients, Nodes, arguments, tell

# The polling interval in seconds. Two equal polls without a move in progress end the wait.
POLL_INTERVAL = 3
# Polls for each line of progress.
POLLS_PER_LINE = 5
# Seconds between two commands while replicas move.
COMMAND_PAUSE = 0.05


def by_node(replicas: dict[str, int]) -> list[int]:
    return [replicas[it] for it in sorted(replicas, key=int)]


def settle(cluster: Nodes, nodes: int, began: float) -> float:
    """Waits for the given number of nodes with no move in progress. Returns when that was first seen."""
    before, since, polls, used = None, began, 0, cluster.cpu_seconds()
    while (now := cluster.ask("placement", "show"))["moves"] or now["replicas"] != before or len(before or ()) != nodes:
        before, since, polls = now["replicas"], time.monotonic(), polls + 1
        if polls % POLLS_PER_LINE == 0:
            cpu = cluster.cpu_seconds() - used
            tell(f"  after {since - began:.0f} s and {cpu:.0f} s of processor: replicas {by_node(now['replicas'])}")
        time.sleep(POLL_INTERVAL)
    return since


def resize(cluster: Nodes, nodes: int) -> float:
    """Returns the seconds until the replicas have followed."""
    began = time.monotonic()
    while len(cluster.nodes) < nodes:
        cluster.join()
    for node in sorted(map(int, cluster.ask("placement", "show")["replicas"]))[nodes:]:
        cluster.ask("members", "remove", f"n{node}", "--no-wait")
    settled = settle(cluster, nodes, began)
    while len(cluster.nodes) > nodes:
        cluster.nodes[-1].wait()
        cluster.nodes.pop()
    return settled - began


def command_until(ended: threading.Event, clients: Clients) -> int:
    """Sends commands to each fsm in turn, and returns their number."""
    sent = 0
    while not ended.wait(COMMAND_PAUSE):
        clients.command(sent % clients.options.count)
        sent += 1
    return sent


def resize_under_load(cluster: Nodes, clients: Clients, nodes: int) -> None:
    ended = threading.Event()
    with ThreadPoolExecutor(1) as thread:
        sent = thread.submit(command_until, ended, clients)
        try:
            took = resize(cluster, nodes)
        finally:
            ended.set()
    tell(f"{nodes} nodes after {took:.0f} s and {sent.result()} commands; {clients.troubles()}")


def show(cluster: Nodes) -> None:
    replicas = cluster.ask("placement", "show")["replicas"]
    tell(f"  replicas {by_node(replicas)}")
    try:
        leaders = Counter(it["leader"] for it in cluster.ask("leader", "show")["groups"])
    except SystemExit as failure:
        # Its answer grows with the fsms, and the figures that follow do not need it.
        tell(f"  {failure}")
        return
    tell(f"  leaders {by_node({it: leaders[int(it)] for it in replicas})}, unknown {leaders[None]}")


def main() -> None:
    parser = arguments(__doc__)
    parser.add_argument("--nodes", type=int, nargs="+", default=[3], help="sizes of the cluster, each at least 3")
    parser.add_argument("--sample", type=int, default=3000, help="fsms that get a command once all are created")
    options = parser.parse_args()
    with Nodes(options) as cluster:
        resize(cluster, options.nodes[0])
        cluster.ask("health", "--wait", "2m")
        cluster.create_all("--replicas", "3")
        clients = Clients(cluster)
        clients.command_some(options.sample, options.clients)
        for nodes in options.nodes:
            if nodes != len(cluster.nodes):
                resize_under_load(cluster, clients, nodes)
            cluster.watch_idle()
            show(cluster)
        clients.finish()


if __name__ == "__main__":
    main()
