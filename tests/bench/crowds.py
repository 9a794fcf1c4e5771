"""Helpers for benchmarks with many fsms: a cluster that can grow, its clients, and a resource guard."""

import argparse
import http.client
import json
import os
import re
import shutil
import signal
import statistics
import subprocess
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

sys.path.insert(0, str(Path(__file__).parent / "peers"))
from clusters import Coracle, free_ports, run

# The request timeout in seconds, and the number of attempts for a request or batch.
REQUEST_TIMEOUT = 60
TRIES = 5
# The retry delay, and the polling interval for a joining node, in seconds.
RETRY_INTERVAL = 0.2
# The number of reporting intervals, which show whether the rate falls as fsms are added.
PARTS = 10
# Idle fsms that are given a command in the end.
WOKEN = 50
# A run stops when available memory or disk space falls below these limits.
LEAST_MEMORY_MIB = 2 << 10
LEAST_DISK_MIB = 5 << 10
# An fsm sleeps after 30 to 34 s, and the threads that put it to sleep exit 10 s later.
IDLE_AFTER = 46
# The number of idle measurement windows, which show whether the nodes have become idle.
WINDOWS = 3
# Kinds of warnings that are shown in the end.
SHOWN_WARNINGS = 8


def tell(text: str) -> None:
    print(text, flush=True)


def mib(file: str, key: str) -> float:
    """A size from a file of the kernel."""
    return next(int(it.split()[1]) for it in Path(file).read_text().splitlines() if it.startswith(key)) / 1024


def arguments(description: str | None) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=Path, help="the coracle binary")
    parser.add_argument("plugin", type=Path, help="such as kv.wasm")
    parser.add_argument("count", type=int, help="fsms to create")
    parser.add_argument("--clients", type=int, default=16, help="commands at the same time")
    parser.add_argument("--command", default="put a 1", help="one that the plugin takes")
    parser.add_argument("--wait", type=float, default=IDLE_AFTER, help="seconds until the fsms count as idle")
    parser.add_argument("--idle", type=float, default=30, help="seconds for which they are watched then")
    parser.add_argument("--guest-memory", type=int, default=0, help="limits.guest_memory_bytes of each node")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a setting of each node")
    return parser


class Nodes(Coracle):
    """Three voters, and the learners that join them."""

    def __init__(self, options: argparse.Namespace) -> None:
        super().__init__(options.program.resolve(), options.plugin.resolve(), seconds=0)
        self.options, self.ended = options, threading.Event()
        self.settings = "".join(f"{it}\n" for it in options.set)
        if options.guest_memory:
            self.settings += f"limits.guest_memory_bytes={options.guest_memory}\n"

    def create(self) -> None:
        signal.signal(signal.SIGTERM, lambda *_: sys.exit("stopped"))
        threading.Thread(target=self.guard, daemon=True).start()
        self.ask("health", "--wait", "2m")
        tell(f"the nodes log to {self.folder}/nodes.log")

    def __exit__(self, *_: object) -> None:
        self.ended.set()
        try:
            self.show_warnings()
        finally:
            super().__exit__()

    def show_warnings(self) -> None:
        with open(self.folder / "nodes.log", "a+", errors="replace") as log:
            log.seek(0)
            found = (re.search(r"(WARN|ERROR|panicked).*", line) for line in log)
            kinds = Counter(re.sub(r"\d+", "#", it[0])[:300] for it in found if it)
        for words, times in kinds.most_common(SHOWN_WARNINGS):
            tell(f"{times} times in the log: {words}")

    def left_mib(self) -> tuple[float, float]:
        """The machine's available memory and disk."""
        return mib("/proc/meminfo", "MemAvailable:"), shutil.disk_usage(self.folder.parent).free / (1 << 20)

    def guard(self) -> None:
        while not self.ended.wait(1):
            memory, disk = self.left_mib()
            if memory < LEAST_MEMORY_MIB or disk < LEAST_DISK_MIB:
                tell(f"only {memory:.0f} MiB of memory and {disk:.0f} MiB of disk are left")
                for node in self.nodes:
                    node.kill()
                os.kill(os.getpid(), signal.SIGTERM)
                return

    def spawn(self, *command: str | Path, env: dict[str, str] | None = None) -> None:
        if "--join" not in command:
            # Dotted keys must stand before the first table.
            file = Path(command[-1], "coracle.toml")
            file.write_text(self.settings + file.read_text())
        super().spawn(*command, env=env)

    def join(self) -> None:
        ticket = run(self.program, "ticket", "create", "--role", "learner", env=self.env).strip()
        port, folder = free_ports(), self.folder / f"joined-{time.monotonic_ns()}"
        addresses = ["--quic", f"127.0.0.1:{port}", "--http", f"127.0.0.1:{port + 1}"]
        self.spawn(self.program, "start", folder, "--join", ticket, *addresses, env=self.env)
        while sum(it["reachable"] for it in self.ask("members", "list")["members"]) < len(self.nodes):
            if self.nodes[-1].poll() is not None:
                raise SystemExit(f"a node could not join: {(self.folder / 'nodes.log').read_text()[-1000:]}")
            time.sleep(RETRY_INTERVAL)
        if self.settings:
            # The node's configuration file exists only after the join.
            self.nodes[-1].terminate()
            self.nodes.pop().wait()
            self.spawn(self.program, "start", folder, env=self.env)

    def cpu_seconds(self) -> float:
        # This is the clock of `clock_getcpuclockid`. The ticks in /proc are too coarse for an idle node.
        return sum(time.clock_gettime(~it.pid << 3 | 2) for it in self.nodes)

    def memory(self) -> str:
        each = [round(mib(f"/proc/{it.pid}/smaps_rollup", "Pss:")) for it in self.nodes]
        return f"PSS {sum(each)} MiB {each}"

    def create_batches(self, numbers: range, flags: tuple[str, ...]) -> None:
        """Creates fsms, and retries those that failed."""
        names = {f"f{it}" for it in numbers}
        command = [str(self.program), "fsm", "create-many", "-", str(self.plugin), *flags, "-o", "json"]
        for _ in range(TRIES):
            lines = "\n".join(names)
            done = subprocess.run(command, input=lines, capture_output=True, text=True, env=self.env, check=False)
            if done.returncode == 0:
                return
            said = json.loads(done.stdout.partition("\n")[0] or "{}")
            names.difference_update(said.get("created", ()))
            tell(f"  {len(names)} are not created yet: {next(iter(said.get('failed', {}).values()), done.stderr)}")
        raise SystemExit("the fsms could not be created")

    def create_all(self, *flags: str) -> None:
        count = self.options.count
        tell(f"{len(self.nodes)} empty nodes: {self.memory()}")
        began, before = time.monotonic(), self.cpu_seconds()
        for numbers in filter(None, (range(count * it // PARTS, count * (it + 1) // PARTS) for it in range(PARTS))):
            since, used = time.monotonic(), self.cpu_seconds()
            self.create_batches(numbers, flags)
            now, each, (memory, disk) = time.monotonic(), (self.cpu_seconds() - used) / len(numbers), self.left_mib()
            tell(
                f"  {numbers.stop} after {now - began:.0f} s: {len(numbers) / (now - since):.0f} a second, "
                f"{each * 1000:.1f} ms of processor each, {self.memory()}; MiB left: {memory:.0f}, on disk {disk:.0f}"
            )
        took, cpu = time.monotonic() - began, self.cpu_seconds() - before
        tell(f"created in {took:.0f} s: {count / took:.0f} a second, {cpu * 1000 / count:.1f} ms of processor each")

    def watch_idle(self) -> None:
        time.sleep(self.options.wait)
        shares = []
        for _ in range(WINDOWS):
            began, before = time.monotonic(), self.cpu_seconds()
            time.sleep(self.options.idle / WINDOWS)
            shares.append((self.cpu_seconds() - before) / (time.monotonic() - began))
        each = ", ".join(f"{it:.2%}" for it in shares)
        tell(f"idle, all nodes together: {statistics.mean(shares):.2%} of a core ({each}), {self.memory()}")


class Clients:
    """Plain requests without a key. Each thread has a connection to each voter."""

    def __init__(self, cluster: Nodes) -> None:
        self.nodes = [urlsplit(url).netloc for url in cluster.urls]
        self.headers = {"Authorization": f"Bearer {cluster.token}", "Content-Type": "application/octet-stream"}
        self.options, self.own = cluster.options, threading.local()
        self.repeated: list[str] = []
        self.failed: list[str] = []

    def command(self, number: int) -> float:
        """Returns the latency in seconds. A failure is only recorded, so that a long run can continue."""
        node, began = self.nodes[number % len(self.nodes)], time.monotonic()
        connection = vars(self.own).setdefault(node, http.client.HTTPConnection(node, timeout=REQUEST_TIMEOUT))
        for _ in range(TRIES):
            try:
                connection.request("POST", f"/v1/fsms/f{number}/apply", self.options.command.encode(), self.headers)
                response = connection.getresponse()
                said = response.read().decode(errors="replace")
            except OSError as error:
                connection.close()
                said = repr(error)
            else:
                if response.status < 300:
                    return time.monotonic() - began
                if not json.loads(said).get("retryable"):
                    break
            self.repeated.append(said)
            time.sleep(RETRY_INTERVAL)
        self.failed.append(said)
        return time.monotonic() - began

    def command_some(self, count: int, at_once: int) -> None:
        """Sends one command each to an even sample of fsms. New threads avoid timed-out connections."""
        count, began = min(count, self.options.count), time.monotonic()
        with ThreadPoolExecutor(at_once) as threads:
            times = list(threads.map(self.command, (it * self.options.count // count for it in range(count))))
        tell(
            f"a command to each of {count} fsms, {at_once} at once: {count / (time.monotonic() - began):.0f} a second, "
            f"median {statistics.median(times) * 1000:.1f} ms, longest {max(times) * 1000:.1f} ms; {self.troubles()}"
        )

    def troubles(self) -> str:
        first = "".join(f", such as {it}" for it in (self.failed or self.repeated)[:1])
        return f"so far {len(self.repeated)} repeated and {len(self.failed)} failed{first}"

    def finish(self) -> None:
        self.command_some(WOKEN, 1)
        if self.failed:
            raise SystemExit("commands have failed")
