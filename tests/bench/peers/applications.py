#!/usr/bin/env python3
"""Measures methods, timers, events, waiting and the client libraries, and writes their table of docs/performance.md."""

import argparse
import os
import resource
import sys
import time
from pathlib import Path
from statistics import median

sys.dont_write_bytecode = True
from clusters import say
from figures import ROWS, Pair, Run
from tables import PAGE, number, publish, published, table

NAME = "applications"
HEAD = ["figure; peer", "Coracle", "peer", "ratio", "range"]


def spread(values: list[float]) -> str:
    return f"{number(min(values))} to {number(max(values))}" if len(values) > 1 else "-"


def cells(pairs: list[Pair]) -> list[str]:
    """The range is that of the ratios, or of our values if there is no peer."""
    if not pairs:
        return ["failed", "-", "-", "-"]
    ours = [it for it, _ in pairs]
    ratios = [it / peer for it, peer in pairs if peer]
    if not ratios:
        return [number(median(ours)), "-", "-", spread(ours)]
    return [number(median(ours)), number(median(it for _, it in pairs if it)), number(median(ratios)), spread(ratios)]


def measure(name: str, run: Run) -> dict[str, list[str]]:
    """Returns the lines of a row by title. A failed measurement shows its error."""
    row, began = ROWS[name], time.monotonic()
    try:
        rounds = list(row.measure(run))
    except (Exception, SystemExit) as error:  # noqa: BLE001 - whatever it is, the other rows are still wanted
        say(f"{name} has failed: {error!r}")
        rounds = []
    lines = [[title, *cells([it[at] for it in rounds])] for at, title in enumerate(row.titles)]
    for line in lines:
        say(f"{name} ({time.monotonic() - began:.0f} s): {' | '.join(line)}")
    return {line[0]: line for line in lines}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("coracle", type=Path, help="the program")
    parser.add_argument("plugins", type=Path, help="the folder with probe, probe-plain, lock, queue and kv")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=2, help="for each measurement that has no fixed size")
    parser.add_argument(
        "--rows", nargs="+", choices=ROWS, default=list(ROWS), metavar="ROW",
        help=f"only these, and the page keeps the others: {', '.join(ROWS)}",
    )
    parser.add_argument("--scale", type=float, default=1, help="of all sizes, for a trial; the titles stay the same")
    parser.add_argument("--page", type=Path, help="default: docs/performance.md, and none in a trial")
    asked = parser.parse_args()
    # Each watcher has a connection.
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    run = Run(asked.coracle.resolve(), asked.plugins.resolve(), asked.rounds, asked.seconds, asked.scale)
    measured = {title: line for name in asked.rows for title, line in measure(name, run).items()}
    page = asked.page or (PAGE if asked.scale == 1 else None)
    known = (published(NAME, page) if page else {}) | measured
    lines = [known[title] for row in ROWS.values() for title in row.titles if title in known]
    text = f"Medians of {run.rounds} rounds on {os.cpu_count()} cores.\n\n{table(HEAD, lines)}"
    if page:
        publish(NAME, text, page)
    else:
        print(text)
    if any(line[1] == "failed" for line in measured.values()):
        raise SystemExit("some rows have failed")


if __name__ == "__main__":
    main()
