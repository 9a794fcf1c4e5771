#!/usr/bin/env python3
"""Measures an upgrade that renames a field and adds a unique index, on three nodes under a steady load.

    tests/bench/schema_changes.py target/release/coracle rust 0 100000 1000000

Clients update random rows, while timers and messages read an index. Each number of rows gets a new cluster.
"""

import argparse
import http.client
import json
import random
import tempfile
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from string import Template

from peers.clusters import Coracle, run

CLIENTS = 8
ROWS_PER_COMMAND = 50
DELIVERY_TIMEOUT_SECONDS = 30

# The template, its path in a project, and the table options of the second version.
LANGUAGES = {
    "rust": ("club.rs.txt", "src/lib.rs", "#[unique(mail)] #[version(2, rename)]"),
    "python": ("club.py.txt", "main.py", 'unique=["mail"], version=2, migrate=rename'),
}


@dataclass
class Phase:
    """What the clients saw while an action ran."""

    seconds: float
    commands_per_second: float
    longest_pause_ms: float
    failed_commands: int


class Club(Coracle):
    """The fsm `club`, which has the rows, and the fsm `peer`. Each has a timer that sends messages to the other."""

    def create(self) -> None:
        for name in "club", "peer":
            self.ask("fsm", "create", name, self.plugin)
        for name, other in ("club", "peer"), ("peer", "club"):
            self.ask("fsm", "link", name, "peer", "--to", other)

    def fill(self, rows: int) -> None:
        file = self.folder / "fill.txt"
        firsts = range(0, rows, ROWS_PER_COMMAND)
        file.write_text("".join(f'fill {{"first":{first},"count":{ROWS_PER_COMMAND}}}\n' for first in firsts))
        self.ask("apply", "club", "--lines", file, "--timeout", "5m")

    def call(self, fsm: str, method: str) -> str:
        return run(self.program, "call", fsm, method, env=self.env)

    def under_load(self, rows: int, action: Callable[[], object]) -> Phase:
        address, done = self.leader("club").removeprefix("http://"), threading.Event()
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        answers: list[tuple[float, int]] = []

        def client() -> None:
            connection = http.client.HTTPConnection(address)
            while not done.is_set():
                connection.request("POST", "/v1/fsms/club/call/visit", b'{"id":%d}' % random.randint(0, rows), headers)
                with connection.getresponse() as response:
                    response.read()
                    answers.append((time.monotonic(), response.status))

        began = time.monotonic()
        with ThreadPoolExecutor(CLIENTS) as pool:
            clients = [pool.submit(client) for _ in range(CLIENTS)]
            try:
                action()
            finally:
                done.set()
            for each in clients:
                each.result()
        seconds = time.monotonic() - began
        pause = max(later - earlier for (earlier, _), (later, _) in pairwise(sorted(answers)))
        failed = sum(status != http.client.OK for _, status in answers)
        return Phase(round(seconds, 2), round(len(answers) / seconds), round(pause * 1000), failed)

    def check_timers_and_messages(self) -> None:
        """A receiver counts only consecutive messages, so it passes the sender's count only if nothing was lost."""
        deadline = time.monotonic() + DELIVERY_TIMEOUT_SECONDS
        for sender, receiver in ("club", "peer"), ("peer", "club"):
            sent = json.loads(self.call(sender, "counts"))[0]
            while json.loads(self.call(receiver, "counts"))[1] <= sent:
                if time.monotonic() > deadline:
                    raise SystemExit(f"a timer or a message of {sender} was lost")

    def take_peak_memory_mib(self) -> int:
        """The highest resident memory of any node since the last call."""
        peaks = []
        for node in self.nodes:
            peaks.append(int(Path(f"/proc/{node.pid}/status").read_text().split("VmHWM:")[1].split()[0]))
            Path(f"/proc/{node.pid}/clear_refs").write_text("5")
        return max(peaks) >> 10


def build(program: Path, language: str, folder: Path) -> list[Path]:
    """Builds the two versions, unless the folder has them already."""
    template, source, options = LANGUAGES[language]
    text = Template((Path(__file__).parent / "schema" / template).read_text())
    project, plugins = folder / language / "club", [folder / f"{language}-{version}.wasm" for version in (1, 2)]
    if not project.exists():
        run(program, "new", project, "--lang", language, "--template", "shop")
    for plugin, counter, declared in zip(plugins, ("visits", "logins"), ("", options), strict=True):
        if not plugin.exists():
            (project / source).write_text(text.substitute(counter=counter, options=declared))
            run(program, "build", project)
            (project / "club.wasm").rename(plugin)
    return plugins


def measure(program: Path, plugins: list[Path], rows: int, seconds: float) -> None:
    old, new = plugins
    with Club(program, old, seconds) as club:
        # The nodes compile and load the new plugin before the measurement.
        club.ask("upgrade", "peer", new)
        if rows:
            club.fill(rows)
        for name in "club", "peer":
            club.call(name, "tick")
        club.ask("health", "--wait", "5m")
        club.take_peak_memory_mib()
        actions: dict[str, Callable[[], object]] = {
            "before": lambda: time.sleep(seconds),
            "schema change": lambda: club.ask("upgrade", "club", new),
            "after": lambda: time.sleep(seconds),
            "same tables": lambda: club.ask("upgrade", "club", new),
        }
        for name, action in actions.items():
            phase = vars(club.under_load(rows, action)) | {"peak_mib": club.take_peak_memory_mib()}
            print(json.dumps({"rows": rows, "phase": name} | phase), flush=True)
        club.check_timers_and_messages()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=Path)
    parser.add_argument("language", choices=LANGUAGES)
    parser.add_argument("rows", nargs="+", type=int)
    parser.add_argument("--seconds", type=float, default=8, help="the duration of the phases without an upgrade")
    parser.add_argument("--plugins", type=Path, help="a folder that keeps the built plugins between runs")
    arguments = parser.parse_args()
    program = arguments.program.resolve()
    with tempfile.TemporaryDirectory() as folder:
        plugins = build(program, arguments.language, arguments.plugins or Path(folder))
        for rows in arguments.rows:
            measure(program, plugins, rows, arguments.seconds)


if __name__ == "__main__":
    main()
