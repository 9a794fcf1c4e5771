#!/usr/bin/env python3
"""Measures Coracle beside etcd, in turns, and writes the tables of docs/performance.md."""

import argparse
import os
import socket
import sys
import tempfile
import time
from functools import partial
from pathlib import Path
from statistics import median

sys.dont_write_bytecode = True
from clusters import GO_SOURCES, Coracle, Etcd, install_etcd, run, say
from tables import number, publish, table

HERE = Path(__file__).resolve().parent
LINES = 100_000


def build(folder):
    """The program that loads etcd, and the library that makes a steady disk."""
    install_etcd()
    go = os.environ | {"GO111MODULE": "off", "GOPATH": str(GO_SOURCES)}
    run("/usr/bin/go", "build", "-o", folder / "etcd_load", HERE / "etcd_load.go", env=go)
    run("cc", "-shared", "-fPIC", "-o", folder / "steady_disk.so", HERE / "steady_disk.c")
    return folder / "etcd_load", folder / "steady_disk.so"


def round_trip_ms(trips=5000):
    """Between two processes, by TCP."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        if (child := os.fork()) == 0:
            echo = server.accept()[0]
            while said := echo.recv(128):
                echo.send(said)
            os._exit(0)
        with socket.create_connection(server.getsockname()) as client:
            began = time.monotonic()
            for _ in range(trips):
                client.send(b"x")
                client.recv(128)
            took = time.monotonic() - began
    os.waitpid(child, 0)
    return took * 1000 / trips


def turn(ours, steady, etcd):
    """Rows of one round: what is measured, our figure, and the baseline."""
    many, theirs = ours.write(256), etcd.load("put", 256)["rate"]
    http, deep = ours.write(256, "--http"), ours.write(4096)
    yield "writes/s, 256 clients, native; etcd", many["rate"], theirs
    yield "writes/s, 4096 in flight, native; etcd with 256 clients", deep["rate"], theirs
    yield "the same; etcd with 4096 as well", deep["rate"], etcd.load("put", 4096)["rate"]
    yield "writes/s, 256 clients, one HTTP request each; etcd", http["rate"], theirs
    yield "`apply --lines`, lines/s; etcd with 256 clients", ours.load(LINES), theirs
    yield "a batch by `curl`, lines/s; etcd with 256 clients", ours.curl(LINES), theirs
    one, calm, trip = ours.write(1), steady.write(1), round_trip_ms()
    yield "writes/s, one client; etcd", one["rate"], etcd.load("put", 1)["rate"]
    yield "p50 ms, one client, one disk for all; sync + round trip", one["p50_ms"], one["sync_ms"] + trip
    yield "p50 ms, one client, steady disks; sync + round trip", calm["p50_ms"], calm["sync_ms"] + trip
    yield "linearizable reads/s, 64 clients; etcd", ours.read(64), etcd.load("get", 64)["rate"]


def compared(rounds):
    for cells in zip(*rounds):
        (what, *_), ours, others = zip(*cells)
        ratios = [a / b for a, b in zip(ours, others)]
        spread = f"{number(min(ratios))} to {number(max(ratios))}"
        yield what, number(median(ours)), number(median(others)), number(median(ratios)), spread


def in_turns(rounds, loads):
    say(", ".join(loads))
    turns = [[load() for load in loads.values()] for _ in range(rounds)]
    for what, cells in zip(loads, zip(*turns)):
        yield what, *(number(median(it[key] for it in cells)) for key in ("rate", "cpu_us"))


def growth(cluster, rounds):
    """The same load while the log, the state and the number of fsms grow."""
    def short_load(ours):
        before, rate = ours.cpu_seconds(), ours.load(LINES // 2)
        return {"rate": rate, "cpu_us": (ours.cpu_seconds() - before) * 1e6 / (LINES // 2)}

    with cluster() as young, cluster() as older, cluster() as old:
        ages = {1: young, 10: older, 100: old}
        for loads, ours in ages.items():
            for _ in range(loads):
                ours.load(LINES)
        yield from in_turns(rounds, {f"`--lines` behind {n * LINES} commands": partial(short_load, it) for n, it in ages.items()})
    with cluster() as ours:
        yield from in_turns(rounds, {
            f"{keys} keys, 4096 in flight": partial(ours.write, 4096, "--fsm", f"keys-{keys}", "--keys", keys)
            for keys in (2_000, 20_000, 200_000)
        })
        many = ["--fsm", "many", "--keys", 100, "--fsms"]
        ours.write(1, *many, 256)
        for clients in (16, 256):
            yield from in_turns(rounds, {
                f"fsms: {fsms}, each with {clients} in flight": partial(ours.write, clients, *many, fsms) for fsms in (1, 16, 256)
            })


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("coracle", type=os.path.abspath)
    parser.add_argument("plugin", type=os.path.abspath)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=2, help="for each measurement")
    parser.add_argument("--only", choices=["peers", "growth"], help="one of the two tables")
    asked = parser.parse_args()
    ours = (asked.coracle, asked.plugin, asked.seconds)
    if asked.only != "growth":
        with tempfile.TemporaryDirectory() as folder:
            client, disk = build(Path(folder))
            with Coracle(*ours) as usual, Coracle(*ours, disk) as steady, Etcd(client, asked.seconds) as etcd:
                rounds = []
                for at in range(asked.rounds):
                    say(f"round {at + 1} of {asked.rounds}")
                    rounds.append(list(turn(usual, steady, etcd)))
        head = ["measure; baseline", "Coracle", "baseline", "ratio", "range of ratios"]
        how = f"Medians of {asked.rounds} rounds on {os.cpu_count()} cores, with etcd {run('etcd', '--version').split()[2]}.\n\n"
        publish("peers", how + table(head, compared(rounds)))
    if asked.only != "peers":
        publish("growth", table(["load", "commands/s", "CPU us a command"], growth(partial(Coracle, *ours), asked.rounds)))


if __name__ == "__main__":
    main()
