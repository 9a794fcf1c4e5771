"""Transfers between two virtual objects of Restate, on three nodes of which two must have each record.

Restate looks for updates and reports its use. So `rates` runs this file in a network namespace with only a loopback.
"""

import json
import os
import platform
import shutil
import socket
import sys
import time
from contextlib import closing
from typing import Any

from clusters import Cluster, run, say
from generators import BUILT, LOADS, go
from nodes import LOOK, PATIENCE, connect

FOLDER = BUILT / "restate"
# The package for all platforms would also bring one that reports its installation.
SERVER = f"@restatedev/restate-server-linux-{'arm64' if platform.machine() == 'aarch64' else 'x64'}"
PACKAGES = {SERVER: "1.8.1", "@restatedev/restate-sdk": "1.17.2"}
MONEY = 10**9
# Seconds for the cluster to serve, and of load before the clock starts.
START_TIMEOUT, WARM_UP = 60, 2
# No other program has ports in the namespace. A node adds its number to the first three.
FABRIC, INGRESS, ADMIN, BANKS = 5122, 8080, 9070, 9080


def post(port: int, path: str, body: object = None) -> Any:
    with closing(connect(f"127.0.0.1:{port}")) as connection:
        connection.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
        reply = connection.getresponse()
        if reply.status >= 300:
            raise ConnectionError(f"{path} has the status {reply.status}: {reply.read()!r}")
        return json.load(reply)


def total(bank: str) -> int:
    return int(post(INGRESS, f"/bank/{bank}/total"))


class Restate(Cluster):
    def start(self) -> None:
        if [name for _, name in socket.if_nameindex()] != ["lo"]:
            raise SystemExit("Restate could reach a network from here; run tests/bench/messages.py instead")
        run("ip", "link", "set", "lo", "up")
        env = {"PATH": os.environ["PATH"], "HOME": str(self.folder), "RESTATE_LOGGING": "WARN"}
        for at in range(3):
            file = self.folder / f"n{at}.toml"
            file.write_text(self.settings(at))
            self.spawn(FOLDER / "node_modules" / SERVER / "bin/restate-server", "--config-file", file, env=env)
        self.spawn("node", FOLDER / "banks.mjs", str(BANKS), env=env | {"NODE_ENV": "production"})
        self.insist(ADMIN, "/deployments", {"uri": f"http://127.0.0.1:{BANKS}"})
        for at in range(3):
            self.insist(INGRESS + at, "/bank/savings/total")
        post(INGRESS, "/bank/bank/deposit", MONEY)

    def settings(self, at: int) -> str:
        """It keeps no journals of finished calls, which would only slow it down."""
        return f"""
            node-name = "n{at}"
            base-dir = "{self.folder}"
            auto-provision = {json.dumps(at == 0)}
            default-replication = 2
            default-journal-retention = "0s"
            disable-telemetry = true
            log-filter = "warn"
            listen-mode = "tcp"
            bind-address = "127.0.0.1:{FABRIC + at}"
            advertised-address = "http://127.0.0.1:{FABRIC + at}"
            metadata-client.addresses = {json.dumps([f"http://127.0.0.1:{FABRIC + it}" for it in range(3)])}
            ingress.bind-address = "127.0.0.1:{INGRESS + at}"
            admin.bind-address = "127.0.0.1:{ADMIN + at}"
        """

    def insist(self, port: int, path: str, body: object = None) -> None:
        deadline = time.monotonic() + START_TIMEOUT
        while True:
            try:
                post(port, path, body)
                return
            except OSError as error:
                if time.monotonic() > deadline or any(it.poll() is not None for it in self.nodes):
                    log = (self.folder / "nodes.log").read_text()[-2000:]
                    raise SystemExit(f"Restate does not serve: {error}\n{log}") from error
                time.sleep(LOOK)

    def rate(self, loads: str, handler: str, clients: int, seconds: float) -> float:
        """The clock runs until all money has arrived."""
        urls = [f"http://127.0.0.1:{INGRESS + at}/bank/bank/{handler}" for at in range(3)]
        had, began = total("savings"), time.monotonic()
        run(loads, "posts", clients, seconds, *urls, env={"BODY": "1"}, timeout=seconds + PATIENCE)
        sent = MONEY - total("bank")
        while (arrived := total("savings")) != sent:
            if time.monotonic() - began > seconds + PATIENCE:
                raise SystemExit(f"Restate has sent {sent}, and {arrived} have arrived")
        return (sent - had) / (time.monotonic() - began)


def rates(clients: int, seconds: float) -> dict[str, float]:
    """Transfers a second by `calls`, which are answered, and by `sends`, which are not."""
    say("installing Restate")
    FOLDER.mkdir(parents=True, exist_ok=True)
    (FOLDER / "package.json").write_text(json.dumps({"private": True, "dependencies": PACKAGES}))
    run("npm", "install", "--ignore-scripts", "--prefer-offline", "--no-audit", cwd=FOLDER)
    shutil.copy(LOADS / "banks.mjs", FOLDER)
    # With process ids of their own, no server outlives the measurement.
    apart = ["unshare", "--map-root-user", "--net", "--pid", "--kill-child", "--mount-proc"]
    return dict(json.loads(run(*apart, sys.executable, "-B", __file__, *go("coracle"), clients, seconds)))


def main() -> None:
    loads, clients, seconds = sys.argv[1], int(sys.argv[2]), float(sys.argv[3])
    with Restate() as peer:
        peer.rate(loads, "sends", clients, WARM_UP)
        print(json.dumps({it: peer.rate(loads, it, clients, seconds) for it in ("sends", "calls")}))


if __name__ == "__main__":
    main()
