#!/usr/bin/env python3
"""How often the threads of three nodes go to sleep for one command and for one query of a single client.

    tests/bench/peers/sleeps.py target/plugins/kv.wasm target/release/coracle [ANOTHER/coracle]
"""

import argparse
import http.client
import statistics
import sys
import time
from collections import Counter, defaultdict
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from urllib.parse import urlsplit

sys.dont_write_bytecode = True
from clusters import Coracle

REQUESTS = {"command": ("apply", b"put a ".ljust(128, b"x")), "query": ("query", b"get a")}


def switches(cluster: Coracle) -> Counter[tuple[str, str]]:
    """Voluntary context switches so far, by the name and id of each thread."""
    found: Counter[tuple[str, str]] = Counter()
    for node in cluster.nodes:
        for task in Path(f"/proc/{node.pid}/task").iterdir():
            # An idle thread of a pool may end at any time.
            with suppress(FileNotFoundError, ProcessLookupError):
                status = dict(line.split(":", 1) for line in (task / "status").read_text().splitlines())
                found[status["Name"].strip(), task.name] = int(status["voluntary_ctxt_switches"])
    return found


def measure(cluster: Coracle, kind: str, count: int) -> dict[str, float]:
    """Sends requests to the leader, one at a time."""
    route, body = REQUESTS[kind]
    headers = {"Authorization": f"Bearer {cluster.token}", "Content-Type": "application/octet-stream"}
    with closing(http.client.HTTPConnection(urlsplit(cluster.leader("kv")).netloc)) as connection:
        before, cpu, began = switches(cluster), cluster.cpu_seconds(), time.monotonic()
        for _ in range(count):
            connection.request("POST", f"/v1/fsms/kv/{route}", body, headers)
            response = connection.getresponse()
            said = response.read()
            assert response.status == http.HTTPStatus.OK, said
        took, slept = time.monotonic() - began, switches(cluster) - before
    figures = defaultdict(float, {"a second": count / took, "CPU us": (cluster.cpu_seconds() - cpu) * 1e6 / count})
    for (name, _), sleeps in sorted(slept.items()):
        figures["sleeps"] += sleeps / count
        figures[name] += sleeps / count
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("plugin", type=Path, help="kv.wasm")
    parser.add_argument("programs", type=Path, nargs="+", help="coracle binaries, which take turns")
    parser.add_argument("--count", type=int, default=2000, help="requests in a round")
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    with ExitStack() as stack:
        clusters = [stack.enter_context(Coracle(it.resolve(), options.plugin.resolve(), 0)) for it in options.programs]
        for kind in REQUESTS:
            rounds = [[measure(it, kind, options.count) for it in clusters] for _ in range(options.rounds)]
            for program, own in zip(options.programs, zip(*rounds, strict=True), strict=True):
                medians = {name: statistics.median(it[name] for it in own) for name in list(own[0])}
                print(f"{kind}, {program}:", ", ".join(f"{it:.1f} {name}" for name, it in medians.items()))


if __name__ == "__main__":
    main()
