"""Simulates a plugin author's computer: an empty home directory, with Python and Node.js but without Rust."""

import json
import os
import random
import re
import shutil
import socket
import subprocess
from contextlib import ExitStack

from shell import DEMO, run


def free_ports(count):
    """Returns the first of `count` free ports, below the ephemeral range and the ports of other tests."""
    for first in random.sample(range(10_000, 11_900, count), 50):
        try:
            for port in range(first, first + count):
                for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
                    with socket.socket(type=kind) as trial:
                        trial.bind(("127.0.0.1", port))
            return first
        except OSError:
            continue
    raise AssertionError("no free ports")


class Home(ExitStack):
    def __init__(self, folder):
        super().__init__()
        self.folder, self.bin = folder, folder / ".local/bin"
        self.bin.mkdir(parents=True)
        for tool in ["env", "node", "npm", "sh"]:
            (self.bin / tool).symlink_to(shutil.which(tool))
        # Keep the other variables, which tell pip and npm how to reach their registries.
        kept = {name: value for name, value in os.environ.items()
                if not name.startswith(("CARGO", "CORACLE", "RUST", "XDG"))}
        npmrc = run("npm", "config", "get", "userconfig")
        self.env = kept | {"HOME": str(folder), "PATH": str(self.bin), "NPM_CONFIG_USERCONFIG": npmrc}

    def link(self, program):
        (self.bin / "coracle").symlink_to(program)

    def run(self, *words, at=".", **options):
        return run(*words, cwd=self.folder / at, env=self.env, **options)

    def coracle(self, line, *files, **options):
        return self.run("coracle", *line.split(), *files, **options)

    def init(self):
        return json.loads(self.coracle(f"init cluster -o json --base-port {free_ports(6)}"))["nodes"]

    def start(self, node, program=("coracle",)):
        log = self.folder / f"n{node['id']}.log"
        self.callback(lambda: print(log.read_text()))
        with log.open("a") as to:
            process = subprocess.Popen([*program, "start", node["config"]], cwd=self.folder, env=self.env, stderr=to)
        self.callback(self.enter_context(process).kill)
        return process

    def knows_its_build(self, *program):
        """Checks the commit id. It is linked in with the console's pages, and a node would run without either."""
        assert re.search(r"\([0-9a-f]{7}\)", self.run(*program, "--version"))

    def journey(self, language):
        """Runs the demo, then creates, builds, tests, deploys and upgrades a plugin on three nodes."""
        self.knows_its_build("coracle")
        assert self.coracle("demo --exec -", input=DEMO).endswith("\ncoracle")
        self.coracle(f"new counter --lang {language}")
        self.coracle("build", at="counter")
        self.coracle("test", at="counter")
        for node in self.init():
            self.start(node)
        self.coracle("health --wait 2m")
        self.coracle("fsm create counter counter/counter.wasm")
        assert self.coracle("apply counter 5") == "5"

        [main] = self.folder.glob("counter/main.*")
        main.write_text(main.read_text().replace("total += add", "total += 10 * add"))
        self.coracle("build", at="counter")
        self.coracle("upgrade counter counter/counter.wasm")
        assert self.coracle("apply counter 2") == "25"
