#!/usr/bin/env python3
"""Seconds from a source to its answer: the first time, with empty caches of Coracle, and after a changed line.

    tests/bench/loading.py before/coracle target/release/coracle --languages python go --three

The tools of the languages must be on the path; `coracle doctor` names them. They keep their own caches.
"""

import argparse
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from peers.clusters import Coracle, run, say

# Seconds after which `coracle dev` has failed.
DEV_TIMEOUT = 600
# What the template answers to a negative number, before and after the change. The lengths differ, so that data moves.
OLD, NEW = "cannot be negative", "must never be below zero"

Times = dict[str, float]


class Nodes(Coracle):
    """Nodes without an fsm. Each has a cache of its own, and so have the commands."""

    def __init__(self, program: Path, count: int) -> None:
        super().__init__(program, Path(), 0)
        self.count = count
        self.env["CORACLE_CACHE"] = str(self.folder / "cache")

    def start(self) -> None:
        self.ask("init", self.folder / "cluster", "--nodes", self.count, "--base-port", self.port)
        for file in sorted(self.folder.glob("cluster/n?/coracle.toml")):
            file.write_text(file.read_text().replace("../compiled", "compiled"))
            self.spawn(self.program, "start", file.parent, env=self.env)
        self.ask("health", "--wait", "2m")

    def deploy(self, verb: str, plugin: Path, answer: str) -> None:
        self.ask("fsm", verb, "counter", plugin)
        apply = [str(self.program), "apply", "counter", "--", "-1"]
        done = subprocess.run(apply, env=self.env, capture_output=True, text=True, check=False)
        read_until([done.stdout, done.stderr], answer)

    def wait_for_compilers(self) -> None:
        """A majority answers, so the last node may still be compiling."""
        self.ask("health", "--wait", "5m")


@contextmanager
def timed(times: Times, name: str) -> Iterator[None]:
    began = time.monotonic()
    yield
    times[name] = time.monotonic() - began
    say(f"  {name}: {times[name]:.1f} s")


def read_until(lines: Iterable[str], words: str) -> None:
    said = ""
    for line in lines:
        if words in line:
            return
        said += line
    raise SystemExit(f"want `{words}`, not: {said}")


def change(source: Path, old: str, new: str) -> None:
    source.write_text(source.read_text().replace(old, new))


def by_hand(program: Path, project: Path, source: Path, has_three: bool) -> Times:
    times: Times = {}
    with ExitStack() as stack:
        one = stack.enter_context(Nodes(program, 1))
        three = stack.enter_context(Nodes(program, 3)) if has_three else None
        for build, verb, answer in [("first build", "create", OLD), ("next build", "upgrade", NEW)]:
            change(source, OLD, answer)
            with timed(times, build):
                run(program, "build", project, env=one.env)
            with timed(times, verb):
                one.deploy(verb, project / "counter.wasm", answer)
            if three:
                with timed(times, f"{verb}, 3 nodes"):
                    three.deploy(verb, project / "counter.wasm", answer)
                three.wait_for_compilers()
    times["next to first"] = (times["next build"] + times["upgrade"]) / (times["first build"] + times["create"])
    change(source, NEW, OLD)
    return times


def by_dev(program: Path, project: Path, source: Path) -> Times:
    times: Times = {}
    command, pipe = ["env", f"CORACLE_CACHE={project.parent}/cache", str(program), "dev", str(project)], subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, text=True) as dev:
        assert dev.stdin and dev.stdout
        alarm = threading.Timer(DEV_TIMEOUT, dev.kill)
        alarm.daemon = True
        alarm.start()
        with timed(times, "dev, first"):
            print("apply -1", file=dev.stdin, flush=True)
            read_until(dev.stdout, OLD)
        with timed(times, "dev, next"):
            change(source, OLD, NEW)
            read_until(dev.stdout, "the new build runs")
            print("apply -1", file=dev.stdin, flush=True)
            read_until(dev.stdout, NEW)
        dev.communicate()
        alarm.cancel()
    return times


def measure(program: Path, language: str, has_three: bool, has_dev: bool) -> Times:
    say(f"{language} with {program}")
    with tempfile.TemporaryDirectory() as folder:
        project = Path(folder) / "counter"
        run(program, "new", project, "--lang", language)
        source = next(project.glob("main.*"), project / "src/lib.rs")
        # The first build would include the download.
        if (project / "package.json").exists():
            run("npm", "install", "--include=dev", "--no-audit", "--no-fund", cwd=project)
        times = by_hand(program, project, source, has_three)
        return times | by_dev(program, project, source) if has_dev else times


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", nargs="+", type=Path)
    parser.add_argument("--languages", nargs="+", default=["python", "javascript", "go"])
    parser.add_argument("--rounds", type=int, default=1, help="the table has their medians")
    parser.add_argument("--three", action="store_true", help="also create and upgrade on three nodes")
    parser.add_argument("--no-dev", action="store_true", help="leave `coracle dev` out")
    given = parser.parse_args()
    if given.rounds < 1:
        parser.error("--rounds must be at least 1")
    rows = []
    for language in given.languages:
        for program in given.programs:
            rounds = [measure(program.resolve(), language, given.three, not given.no_dev) for _ in range(given.rounds)]
            medians = {name: f"{statistics.median(it[name] for it in rounds):.2f}" for name in rounds[0]}
            rows.append({"language": language, "program": str(program)} | medians)
    for cells in [list(rows[0]), ["---"] * len(rows[0]), *(list(row.values()) for row in rows)]:
        print(f"| {' | '.join(cells)} |")


if __name__ == "__main__":
    main()
