"""The package for Debian under a real systemd, in namespaces."""

import os
import secrets
import shutil
import signal
import subprocess
from pathlib import Path

import pytest
from shell import DEBIAN, EXAMPLES, ROOT, child_of, eventually, needs, released, run

SECRET = secrets.token_hex(32)


@pytest.fixture
def cgroup():
    needs("systemctl", root=True)
    top = run("findmnt", "-nfo", "TARGET", "-t", "cgroup2")
    own = Path("/proc/self/cgroup").read_text().split("0::")[1].strip()
    made = Path(top + own) / f"coracle-test-{os.getpid()}"
    made.mkdir()
    yield made
    run("find", made, "-depth", "-type", "d", "-delete")


@pytest.fixture
def server(tmp_path, tmp_path_factory, cgroup):
    """Yields a function that runs a shell command in a booted system, which has `tmp_path` mounted at /mnt."""
    enter = 'echo $$ > "$0/cgroup.procs"; exec unshare --mount --pid --net --uts --ipc --cgroup --kill-child sh "$@"'
    arguments = [cgroup, ROOT / "packaging/tests/boot.sh", tmp_path_factory.mktemp("root"), tmp_path]
    (tmp_path / "log").touch()
    with subprocess.Popen(["sh", "-ec", enter, *arguments], start_new_session=True) as process:
        init = child_of(process)
        env = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/tmp", "CORACLE_SECRET": SECRET}

        def there(line):
            return run("nsenter", "-t", init, "-m", "-p", "-n", "-u", "-i", "sh", "-ec", line, env=env, timeout=120)

        try:
            eventually(lambda: Path(f"/proc/{init}/comm").read_text() == "systemd\n", 30)
            eventually(lambda: there("systemctl is-system-running"), 30)
            yield there
        finally:
            os.kill(init, signal.SIGKILL)
            print((tmp_path / "log").read_text())


def test_the_service_from_its_installation_to_its_purge(server, tmp_path):
    def unit(name):
        return server(f"systemctl show coracle --value -p {name}")

    shutil.copy(released(f"*_{DEBIAN}.deb"), tmp_path / "first.deb")
    shutil.copy(EXAMPLES / "kv.wasm", tmp_path)
    server("dpkg -i /mnt/first.deb")
    assert unit("ActiveState") == "inactive"
    assert server("systemd-analyze verify --man=no coracle.service 2>&1") == ""
    server("systemd-analyze security --threshold=20 coracle.service")

    server(f"printf 'CORACLE_%s\\n' ANNOUNCE=127.0.0.1 PEERS=127.0.0.1 SECRET={SECRET} >> /etc/default/coracle")
    server("systemctl enable --now coracle")
    assert unit("StatusText") == "serving"
    assert server(f"stat -c %U /proc/{unit('MainPID')}") == "coracle"
    server("coracle health --wait 1m; coracle fsm create kv /mnt/kv.wasm; coracle apply kv put boat coracle")
    server("coracle snapshot take kv; systemctl reload coracle")
    # The node warns about each missing page-tracking mechanism. The unit's sandbox must not disable any of them.
    free = server("CORACLE_LOG=info coracle demo --nodes 1 --exec /dev/null 2>&1")
    for lack in ["large fsms will pause", "large fsms will be slow"]:
        assert (lack in (tmp_path / "log").read_text()) == (lack in free)

    sign = unit("WatchdogTimestampMonotonic")
    eventually(lambda: unit("WatchdogTimestampMonotonic") != sign)
    assert unit("NRestarts") == "0"
    server(f"kill -STOP {unit('MainPID')}")
    eventually(lambda: (unit("NRestarts"), unit("ActiveState")) == ("1", "active"))

    before = unit("MainPID")
    server("cd /tmp; dpkg-deb -R /mnt/first.deb next; sed -i '/^Version/s/$/.1/' next/DEBIAN/control")
    server("cd /tmp; dpkg-deb -Znone -b next; dpkg -i next.deb")
    assert unit("MainPID") not in (before, "0")
    assert eventually(lambda: server("coracle query kv get boat")) == "coracle"

    server("dpkg --purge coracle")
    assert unit("ActiveState") == "inactive"
    server("dpkg -i /mnt/first.deb; systemctl start coracle")
    assert eventually(lambda: server("coracle query kv get boat")) == "coracle"


def test_the_manuals_way_to_a_folder_for_backups(server, tmp_path):
    shutil.copy(released(f"*_{DEBIAN}.deb"), tmp_path / "coracle.deb")
    shutil.copy(EXAMPLES / "kv.wasm", tmp_path)
    server("dpkg -i /mnt/coracle.deb")
    server(f"printf 'CORACLE_%s\\n' ANNOUNCE=127.0.0.1 PEERS=127.0.0.1 SECRET={SECRET} >> /etc/default/coracle")
    server("install -d -o coracle /srv/backups; systemctl start coracle")
    server("coracle health --wait 1m; coracle fsm create kv /mnt/kv.wasm")
    inside = "nsenter -m -t $(systemctl show coracle --value -p MainPID)"
    assert "Read-only" in server(f"{inside} touch /srv/backups/file 2>&1 || true")
    for folder in ["/tmp/backups", "/var/tmp/backups"]:
        assert "private temporary" in server(f"! coracle backup schedule {folder} --every 1h --keep 2 2>&1")

    section = (ROOT / "docs/operators/containers.md").read_text().split("### Backup directory")[1]
    server(section.split("```")[1].removeprefix("sh"))
    server("coracle health --wait 1m; coracle backup schedule /srv/backups --every 1h --keep 2")
    eventually(lambda: server("coracle backup verify /srv/backups 2>&1"))
    server("systemctl stop coracle; coracle backup verify /srv/backups")
