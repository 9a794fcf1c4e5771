#!/usr/bin/env python3
"""The figures of messages and hooks, on three nodes of this machine. Without parts it measures all.

    tests/bench/messages.py target/release/coracle transfers    # between two banks in JavaScript, beside Restate
    tests/bench/messages.py target/release/coracle answer       # one transfer, beside one command
    tests/bench/messages.py target/release/coracle hooks        # beside a plain client
    tests/bench/messages.py target/release/coracle backlog      # time and memory, also for ten times as much
"""

import argparse
import base64
import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, contextmanager
from pathlib import Path
from statistics import median
from typing import Any

sys.dont_write_bytecode = True
from crowds import Nodes, mib, tell
from peers import restate
from peers.clusters import run
from peers.generators import ROOT, go
from peers.nodes import LOOK, Requests, connect

BANK = ROOT / "tests/languages/methods/messages/javascript/main.js"
MONEY = 10**9
# Matches the concurrency of a webhook.
CONNECTIONS = 16
# Messages of one command while a backlog is made, and the padding of each.
BATCH, PAD_BYTES = 500, 256
# Transfers that are timed one by one.
ROUNDS = 200
# The timeout and polling interval for draining a backlog, and the pause that lets nodes go idle, in seconds.
DRAIN_TIMEOUT, POLL_INTERVAL, IDLE_PAUSE = 60, 0.02, 0.005


def expect(what: str, found: object, wanted: object) -> None:
    if found != wanted:
        raise SystemExit(f"{what}: want {wanted}, not {found}")


def until(wanted: object, look: Callable[[], object], pause: float) -> None:
    deadline = time.monotonic() + DRAIN_TIMEOUT
    while (found := look()) != wanted:
        if time.monotonic() > deadline:
            expect(f"after {DRAIN_TIMEOUT} s", found, wanted)
        time.sleep(pause)


def link_of(fsm: Requests) -> Any:
    fsm.connection.request("GET", f"{fsm.path}/links", headers=fsm.headers)
    reply = fsm.connection.getresponse()
    said = json.load(reply)
    expect(f"the status of {said}", reply.status, 200)
    return said["outgoing"][0]


def settle(fsm: Requests, pause: float = POLL_INTERVAL) -> None:
    """Waits until the sender knows all outcomes, and its methods have taken the answers."""
    wanted = {"state": "open", "backlog": 0, "answers": 0}
    until(wanted, lambda: {key: value for key, value in link_of(fsm).items() if key in wanted}, pause)


class Banks(Nodes):
    """The fsm `bank`, which has all the money and one link, and the fsm `savings`."""

    @contextmanager
    def requests(self, fsm: str = "bank") -> Iterator[Requests]:
        with closing(connect(self.leader(fsm))) as connection:
            yield Requests(connection, fsm, self.token)

    def call(self, fsm: str, method: str, **arguments: object) -> Any:
        with self.requests(fsm) as requests:
            return requests.call(method, **arguments)

    def open(self, plugin: Path, link: str = "savings", *flags: object) -> None:
        for fsm in ("bank", "savings"):
            self.ask("fsm", "create", fsm, plugin)
            self.call(fsm, "open", id="ann")
        self.call("bank", "deposit", id="ann", amount=MONEY)
        self.ask("fsm", "link", "bank", link, "--queue-bytes", "256MiB", *flags)

    def build_bank(self) -> Path:
        project = self.folder / "bank"
        run(self.program, "new", project, "--lang", "javascript", env=self.env)
        shutil.copy(BANK, project)
        run(self.program, "build", cwd=project, env=self.env)
        return project / "bank.wasm"

    def settled_rate(self, load: str, seconds: float) -> float:
        """Measures transfers of one unit each, until the last transfer is settled."""
        command = [*go("coracle"), load, self.options.clients, seconds, self.leader("bank")]
        with self.requests() as bank:
            had, began = bank.call("total"), time.monotonic()
            # A node closes a connection that is idle for long. The next request opens it again.
            bank.connection.close()
            run(*command, env=self.env | {"FSM": "bank", "CORACLE_TOKEN": self.token})
            settle(bank)
            took = time.monotonic() - began
            return int(had - bank.call("total")) / took

    def hold(self) -> None:
        """After a restore, messages stay in the queue until somebody links again."""
        file = self.folder / "bank.snapshot"
        self.ask("snapshot", "save", "bank", file)
        self.ask("snapshot", "restore", "bank", file)

    def fill_and_drain(self, count: int, pad: int) -> tuple[float, float]:
        """Returns the seconds in which the held link has drained, and the MiB that its queue had counted."""
        with self.requests() as bank:
            name = link_of(bank)["name"]
            for first in range(0, count, BATCH):
                bank.call("flood", link=name, count=min(BATCH, count - first), bytes=pad)
            full = link_of(bank)
            expect("the link", (full["state"], full["backlog"]), ("held", count))
            with ThreadPoolExecutor() as threads:
                linking = threads.submit(self.ask, "fsm", "link", "bank", name, "--resend")
                # Exclude the time for linking, which would hide how the drain time grows.
                until(True, lambda: linking.done() or link_of(bank)["state"] == "open", IDLE_PAUSE)
                began = time.monotonic()
                try:
                    settle(bank)
                    took = time.monotonic() - began
                finally:
                    linking.result()
            expect("messages that were taken", link_of(bank)["outcomes"].get("ok"), full["sent"])
        return took, full["backlog_bytes"] / (1 << 20)

    def resident_mib(self) -> list[float]:
        """Returns each node's memory usage, excluding mapped files."""
        return [sum(mib(f"/proc/{it.pid}/status", key) for key in ("RssAnon:", "RssShmem:")) for it in self.nodes]


def transfers(options: argparse.Namespace) -> None:
    with Banks(options) as cluster:
        cluster.open(cluster.build_bank())
        cluster.settled_rate("transfers", restate.WARM_UP)
        ours = cluster.settled_rate("transfers", options.seconds)
        expect("the money of both banks", cluster.call("bank", "total") + cluster.call("savings", "total"), MONEY)
    tell(f"settled transfers, {options.clients} at once: {ours:.0f} a second")
    for kind, theirs in restate.rates(options.clients, options.seconds).items():
        tell(f"  Restate's {kind}: {theirs:.0f} a second; the ratio is {ours / theirs:.1f}")


def answer(options: argparse.Namespace) -> None:
    """Polls continuously because the teller emits no events. This adds about one poll to each latency."""

    def millis(work: Callable[[], object]) -> float:
        time.sleep(IDLE_PAUSE)
        began = time.monotonic()
        work()
        return (time.monotonic() - began) * 1000

    def bounced() -> None:
        bank.call("transfer", source="bob", target="nobody", amount=1)
        until(1, lambda: bank.call("balance", id="bob"), 0)

    def taken() -> None:
        bank.call("ask", link="savings", method="deposit", arguments={"id": "ann", "amount": 1})
        settle(bank, 0)

    works: dict[str, Callable[[], object]] = {
        "a single command": lambda: bank.call("deposit", id="ann", amount=1),
        "a transfer until its result is taken": taken,
        "  of which a look at the link": lambda: link_of(bank),
        "a transfer until its refund": bounced,
        "  of which a look at the balance": lambda: bank.call("balance", id="bob"),
    }
    with Banks(options) as cluster:
        cluster.open(cluster.plugin)
        with cluster.requests() as bank:
            bank.call("open", id="bob", amount=1)
            rounds = [[millis(it) for it in works.values()] for _ in range(ROUNDS)]
        expect("the money that has arrived", cluster.call("savings", "total"), ROUNDS)
        tell(f"medians, with leaders on {len({cluster.leader('bank'), cluster.leader('savings')})} of the nodes")
    medians = [median(it) for it in zip(*rounds, strict=True)]
    for name, took in zip(works, medians, strict=True):
        tell(f"  {name}: {took:.2f} ms; the ratio is {took / medians[0]:.1f}")


def hooks(options: argparse.Namespace) -> None:
    body = {"type": "charge", "timestamp": "2026-01-01T00:00:00.000000Z", "data": {"source": "ann", "amount": 1}}
    serve = [*go("coracle"), "serve", "0", "0", "127.0.0.1:0"]
    with subprocess.Popen(serve, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as server:
        assert server.stdout
        address = server.stdout.readline().strip()
        url = f"http://{address}/charge"
        plain = float(run(*go("coracle"), "posts", CONNECTIONS, options.seconds, url, env={"BODY": json.dumps(body)}))
        tell(f"Go's client with {CONNECTIONS} connections: {plain:.0f} a second")
        with Banks(options) as cluster:
            secret = cluster.folder / "billing.secret"
            secret.write_bytes(b"whsec_" + base64.b64encode(os.urandom(32)))
            cluster.ask("tenant", "hooks", "default", "--allow", address)
            cluster.open(cluster.plugin, "billing", "--url", url, "--secret-file", secret)
            rate = cluster.settled_rate("charges", options.seconds)
            books = cluster.call("bank", "books")
            expect("charges that were answered", books["spent"], books["charged"])
            tell(f"  hooks, each with its command and answer: {rate:.0f} a second; the ratio is {rate / plain:.2f}")
            cluster.hold()
            rate = options.backlog / cluster.fill_and_drain(options.backlog, 0)[0]
            tell(f"  hooks from a backlog: {rate:.0f} a second; the ratio is {rate / plain:.2f}")
        sent, seen = books["charged"] + options.backlog, int(float(server.communicate()[0]))
    expect("hooks that the server has seen", min(seen, sent), sent)
    tell(f"  {seen - sent} of {sent} were repeated")


def time_backlog(options: argparse.Namespace, count: int) -> float:
    """Uses fresh nodes, because old nodes would reuse the memory of the previous backlog."""
    with ThreadPoolExecutor() as threads, Banks(options) as cluster:
        cluster.open(cluster.plugin)
        cluster.hold()
        before, grown, is_busy = cluster.resident_mib(), 0.0, True
        working = threads.submit(cluster.fill_and_drain, count, PAD_BYTES)
        while is_busy:
            is_busy = bool(wait([working], LOOK).not_done)
            grown = max(grown, *(now - then for now, then in zip(cluster.resident_mib(), before, strict=True)))
        took, size = working.result()
        expect("messages that were applied", sum(cluster.call("savings", "callers").values()), count)
    tell(
        f"a backlog of {count}, {size:.0f} MiB: drained in {took:.2f} s; "
        f"a node has grown by at most {grown:.0f} MiB ({grown / size:.2f} times the backlog)"
    )
    return took


def backlog(options: argparse.Namespace) -> None:
    small, large = (time_backlog(options, options.backlog * it) for it in (1, 10))
    tell(f"  the ratio of the times is {large / small:.1f}")


def main() -> None:
    parts = {it.__name__: it for it in (transfers, answer, hooks, backlog)}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=Path, help="the coracle binary")
    parser.add_argument("parts", nargs="*", help=", ".join(parts))
    parser.add_argument("--plugin", type=Path, default=ROOT / "target/plugins/teller.wasm")
    parser.add_argument("--clients", type=int, default=64, help="requests at the same time")
    parser.add_argument("--seconds", type=float, default=8, help="for each rate")
    parser.add_argument("--backlog", type=int, default=30_000, help="messages of the smaller one; at most 50000 fit")
    parser.set_defaults(set=[], guest_memory=0)
    options = parser.parse_intermixed_args()
    if unknown := set(options.parts) - set(parts):
        parser.error(f"there is no part {min(unknown)}; choose from {', '.join(parts)}")
    for name in options.parts or parts:
        parts[name](options)


if __name__ == "__main__":
    main()
