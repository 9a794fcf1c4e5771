"""The application benchmarks. Each row uses its own clusters, so that rows do not affect each other."""

import json
import random
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import generators
from generators import Command
from nodes import Ours, Peer, Requests

IN_FLIGHT = 256
LOCK_CLIENTS = 16
QUEUE_WORKERS = 16
# Bounded by the fuel and reply size limits of one command.
TIMERS_AT_ONCE = 2000
MIB_AT_ONCE = 8
HOUR = 3600
# The delay from a call until its entry is timestamped.
LONGEST_WAY_MS = 10
ROOM = {"timer_bytes": 256 << 20, "event_bytes": 256 << 20}
MANY_WATCHERS = "[limits]\nwatchers = 16384\nhttp_connections = 16384"

# Our value and the peer's, if there is one.
Pair = tuple[float, float | None]
# For each round, a pair for each figure of the row.
Rounds = Iterator[list[Pair]]


@dataclass(frozen=True)
class Run:
    coracle: Path
    plugins: Path
    rounds: int
    seconds: float
    scale: float

    def scaled(self, count: int) -> int:
        return max(1, round(count * self.scale))

    def ours(self, settings: str = "") -> Ours:
        return Ours(self.coracle, self.plugins, self.seconds, settings)

    def in_turns(self, ours: Callable[[], float], peer: Callable[[], float]) -> Rounds:
        """Alternates which system is measured first in each round."""
        for at in range(self.rounds):
            if at % 2:
                theirs = peer()
                yield [(ours(), theirs)]
            else:
                yield [(ours(), peer())]


@dataclass(frozen=True)
class Row:
    measure: Callable[[Run], Rounds]
    # One for each figure.
    titles: list[str]


def beside_etcd(load: Callable[[str], Command], count: int, plugin: str, run: Run) -> Rounds:
    ours, theirs = load("coracle"), load("etcd")
    with run.ours() as cluster, Peer(run.seconds) as etcd:
        cluster.add("bench", plugin)
        yield from run.in_turns(partial(cluster.measure, ours, count, "bench"), partial(etcd.measure, theirs, count))


def in_go(load: str) -> Callable[[str], Command]:
    return lambda system: [*generators.go(system), load]


def calls(language: str, load: Callable[[str], Command], library: str) -> Row:
    title = f"calls/s, {IN_FLIGHT} in flight, {language}; etcd with {library}"
    return Row(partial(beside_etcd, load, IN_FLIGHT, "probe"), [title])


def watch(watchers: int, run: Run) -> Rounds:
    return beside_etcd(in_go("watch"), run.scaled(watchers), "probe", run)


def batch(cluster: Ours, fsm: str, lines: list[str], refused: bool = False) -> float:
    """Uses curl, which takes the least CPU time away from the nodes."""
    file = cluster.folder / "lines.txt"
    file.write_text("".join(f"{line}\n" for line in lines))
    rate, said = cluster.batch(fsm, file, len(lines))
    wanted = len(lines) if refused else 0
    if not said.count('"problem"') == said.count('"code":"refused"') == wanted:
        raise SystemExit(f"want {wanted} refusals and no other problem: {said[-500:]}")
    return rate


def method(run: Run) -> Rounds:
    puts = ({"key": f"k{at % 10_000:04}", "value": "x" * 128} for at in range(run.scaled(200_000)))
    lines = [f"put {json.dumps(put, separators=(',', ':'))}" for put in puts]
    with run.ours() as cluster:
        cluster.add("methods", "probe")
        cluster.add("plain", "probe-plain")
        yield from run.in_turns(partial(batch, cluster, "methods", lines), partial(batch, cluster, "plain", lines))


def undone(mib: int, run: Run) -> Rounds:
    load = in_go("refusals")("coracle")
    with run.ours() as cluster:
        cluster.add("bench", "probe")
        with cluster.requests("bench") as fsm:
            for left in range(run.scaled(mib), 0, -MIB_AT_ONCE):
                fsm.call("grow", mib=min(left, MIB_AT_ONCE))
        for _ in range(run.rounds):
            rate = cluster.measure(load, run.scaled(IN_FLIGHT), "bench")
            if total := cluster.ask("call", "bench", "state")["result"]["total"]:
                raise SystemExit(f"{total} refusals were not undone")
            yield [(rate, None)]


def queue(run: Run) -> Rounds:
    load = in_go("jobs")("coracle")
    with run.ours() as cluster:
        for at in range(run.rounds):
            # A round leaves waiting commands behind, which would take the next round's jobs.
            cluster.add(f"jobs-{at}", "queue")
            yield [(cluster.measure(load, QUEUE_WORKERS, f"jobs-{at}"), None)]


def freezes(run: Run) -> Rounds:
    keys = list(range(run.scaled(1_000_000)))
    random.shuffle(keys)
    failures: dict[Ours, float] = {}

    def load(cluster: Ours, file: Path) -> float:
        cluster.add("kv", "kv", reply_bytes=2000)
        with cluster.requests("kv") as fsm:
            fsm.post("apply", "put long " + "x" * 3000)
        rate = float(cluster.ask("apply", "kv", "--lines", file, "--timeout", "120s")["rate"])
        # At once, since an fsm that is idle freezes. A reply that is too long is a failure like any trap.
        with cluster.requests("kv") as fsm:
            began = time.monotonic()
            fsm.post("apply", "get long", status=422)
            fsm.post("apply", "put after x")
            failures[cluster] = (time.monotonic() - began) * 1000
        cluster.ask("fsm", "remove", "kv")
        return rate

    with run.ours() as usual, run.ours(f"[snapshot]\nfreeze_bytes = {256 << 20}") as seldom:
        file = usual.folder / "keys.txt"
        file.write_text("".join(f"put k{key:07} {key:032}\n" for key in keys))
        for rates in run.in_turns(partial(load, usual, file), partial(load, seldom, file)):
            yield [*rates, (failures[usual], failures[seldom])]


def schedule(fsm: Requests, count: int, due: float) -> None:
    """Sets or reschedules timers. Each is due at this time plus the latency of its command."""
    for first in range(0, count, TIMERS_AT_ONCE):
        ms = max(0, round((due - time.time()) * 1000))
        fsm.call("schedule", method="tick", id=first, ms=ms, count=min(TIMERS_AT_ONCE, count - first))


def timers_at_once(cluster: Ours, count: int) -> float:
    """Returns the seconds from the timers' due time until a watcher receives the last event."""
    with cluster.requests("bench") as fsm, cluster.requests("bench") as watcher:
        fired, began = fsm.call("state")["fired"], time.time()
        # Tells how long it takes to set them all.
        schedule(fsm, count, began + HOUR)
        took = time.time() - began
        due = time.time() + 2 * took + 0.5
        schedule(fsm, count, due)
        if time.time() > due:
            raise SystemExit("the first timers were due before the last were set")
        last = watcher.watch("rang")
        # Timers fire in order, so this one is last. If a command's latency was even higher, the second is.
        for rings in (1, 2):
            fsm.call("schedule", method="ring", id=0, ms=max(0, round((due - time.time()) * 1000) + LONGEST_WAY_MS))
            last()
            ended = time.time()
            # The node may have closed the idle connection. The next call reconnects.
            fsm.connection.close()
            if fsm.call("state")["fired"] == fired + count + rings:
                return ended - due
    raise SystemExit(f"not each of {count} timers has come once")


def timers(run: Run) -> Rounds:
    with run.ours() as cluster:
        cluster.add("bench", "probe")
        for _ in range(run.rounds):
            yield [(timers_at_once(cluster, run.scaled(100_000)), None)]


def lateness(run: Run) -> Rounds:
    with run.ours() as cluster:
        cluster.add("bench", "probe")
        with cluster.requests("bench") as fsm, cluster.requests("bench") as watcher:
            rang = watcher.watch("rang")
            for _ in range(run.rounds):
                late, began = [], time.monotonic()
                while time.monotonic() - began < run.seconds:
                    fsm.call("schedule", method="ring", id=0, ms=random.randint(5, 15))
                    due = rang()["due_ms"]
                    late.append(time.time() * 1000 - due)
                yield [(sorted(late)[len(late) * 99 // 100], None)]


def growth(work: Callable[[Ours, int], float], count: int, run: Run) -> Rounds:
    """Measures each size once on fresh nodes, because a node retains memory that it has used."""

    def measured(size: int) -> tuple[float, float]:
        with run.ours(MANY_WATCHERS) as cluster:
            cluster.add("bench", "probe", **ROOM)
            return cluster.with_memory(partial(work, cluster, size))

    small = measured(run.scaled(count))
    yield list(zip(measured(10 * run.scaled(count)), small))


def grown(what: str, unit: str, count: int, work: Callable[[Ours, int], float]) -> Row:
    sizes = f"{10 * count:,} {what}; {count:,}"
    titles = [f"{unit}, {sizes}", f"MB more on a node, {sizes}"]
    return Row(partial(growth, work, count), titles)


def by_go(load: str) -> Callable[[Ours, int], float]:
    return lambda cluster, count: cluster.measure(in_go(load)("coracle"), count, "bench")


ROWS = {
    "calls-python": calls("Python", lambda system: [*generators.python(), system], "aetcd"),
    "calls-typescript": calls("TypeScript", lambda system: [*generators.node(), system], "etcd3"),
    "calls-go": calls("Go", in_go("calls"), "clientv3"),
    "watcher": Row(partial(watch, 1), ["p99 ms from a write to 1 watcher; etcd"]),
    "watchers": Row(partial(watch, 1000), ["p99 ms from a write to 1,000 watchers; etcd"]),
    "lock": Row(
        partial(beside_etcd, in_go("handovers"), LOCK_CLIENTS, "lock"),
        [f"hand-overs/s of a lock, {LOCK_CLIENTS} clients; etcd"],
    ),
    "queue": Row(queue, [f"jobs/s of a queue, {QUEUE_WORKERS} workers"]),
    "method": Row(method, ["commands/s of a method with one event; plain `apply`"]),
    "undone-small": Row(partial(undone, 1), ["undone refusals/s, state of 1 MiB"]),
    "undone-large": Row(partial(undone, 153), ["undone refusals/s, state of 160 MB"]),
    "freezes": Row(
        freezes,
        [
            "lines/s, a million keys in random order; `freeze_bytes` at 256 MiB",
            "ms of the first failure after that; the same",
        ],
    ),
    "timers": Row(timers, ["s for 100,000 timers that are due at once"]),
    "lateness": Row(lateness, ["p99 ms from a timer's time to its watcher"]),
    "more-timers": grown("timers", "s", 100_000, timers_at_once),
    "more-events": grown("events", "s", 100_000, by_go("events")),
    "more-watchers": grown("watchers", "p99 ms", 1000, by_go("watch")),
}
