"""PostgreSQL on this machine, with two standbys of which one must have each commit on its disk."""

import os
import re
import shutil
import signal
import subprocess
import time
from pathlib import Path

from clusters import Cluster, run

# The default of `store.cache_bytes`.
CACHE = "32MB"
# The startup timeout and the polling interval, in seconds.
START_TIMEOUT, POLL_INTERVAL = 60, 0.1
STATEMENTS = {
    "updates": "update t set value = reverse(value) where id = :id",
    "reads": "select value from t where id = :id",
    "ranges": "select id, length(value) from t where id >= :id order by id limit 20",
}


class Postgres(Cluster):
    """The table `t`, which has the rows below `rows`."""

    rows = 0

    def start(self) -> None:
        found = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"))
        if not found:
            raise SystemExit("PostgreSQL is missing; install it with `apt-get install postgresql`")
        self.programs = found[-1].parent
        # PostgreSQL refuses to run as root.
        self.user = "postgres" if os.geteuid() == 0 else None
        if self.user:
            shutil.chown(self.folder, self.user)
        self.address = ["-h", "127.0.0.1", "-p", str(self.port), "-U", "postgres"]
        self.run("initdb", "-U", "postgres", "-A", "trust", "n0")
        self.serve(0)
        deadline, ready = time.monotonic() + START_TIMEOUT, [str(self.programs / "pg_isready"), "-q", *self.address]
        while subprocess.call(ready) != 0 and time.monotonic() < deadline:
            time.sleep(POLL_INTERVAL)
        for at in (1, 2):
            self.run("pg_basebackup", *self.address, "-c", "fast", "-R", "-C", "-S", f"n{at}", "-D", f"n{at}")
            self.serve(at)
        self.sql("create table t (id bigint primary key, value text)")

    def __exit__(self, *_: object) -> None:
        for node in self.nodes:
            # Unlike a kill, this also ends its children.
            node.send_signal(signal.SIGQUIT)
            node.wait()
        super().__exit__()

    def serve(self, at: int) -> None:
        settings = [
            f"--port={self.port + at}", "--listen_addresses=127.0.0.1", "--unix_socket_directories=",
            f"--shared_buffers={CACHE}", "--synchronous_standby_names=ANY 1 (*)", "--log_min_messages=panic",
        ]
        command = [str(self.programs / "postgres"), "-D", f"n{at}", *settings]
        self.nodes.append(subprocess.Popen(command, user=self.user, cwd=self.folder))

    def run(self, program: str, *words: object) -> str:
        return run(self.programs / program, *words, user=self.user, cwd=self.folder)

    def sql(self, statement: str) -> str:
        return self.run("psql", *self.address, "-XAtc", statement)

    def grow(self, rows: int, size: int) -> None:
        value = f"rpad(md5(id::text), {size}, md5(id::text))"
        self.sql(f"insert into t select id, {value} from generate_series({self.rows}, {rows - 1}) id")
        self.sql("vacuum analyze t")
        self.rows = rows

    def settle(self) -> None:
        """Waits for the standbys, whose work would count against the next load."""
        self.sql("checkpoint")
        while self.sql("select 1 from pg_stat_replication where replay_lsn < pg_current_wal_flush_lsn()"):
            time.sleep(POLL_INTERVAL)

    def rate(self, load: str, clients: int, seconds: int) -> float:
        return self.bench(f"\\set id random(0, {self.rows - 1})\n{STATEMENTS[load]};\n", clients, seconds)

    def bench(self, script: str, clients: int, seconds: int) -> float:
        """Runs a pgbench script, and returns the transactions per second."""
        (self.folder / "load.sql").write_text(script)
        said = self.run("pgbench", *self.address, "-nMprepared", "-fload.sql", "-j2", "-c", clients, "-T", seconds)
        return float(re.findall(r"tps = ([\d.]+)", said)[0])
