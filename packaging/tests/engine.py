"""A minimal container engine that runs the image unprivileged, with a private network, host names and a volume."""

import itertools
import json
import os
import shutil
import signal
import subprocess
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

from shell import MACHINE, child_of, eventually, released, run

ENTER = """
root=$1 volume=$2 at=$3 hosts=$4 files=$5 user=$6; shift 6
mount -o bind,ro "$root" "$root"
mount --bind "$volume" "$root$at"
mount --bind "$hosts" "$root/etc/hosts"
mount -o bind,ro "$files" "$root/mnt"
mount -t proc none "$root/proc"
mount -t tmpfs none "$root/tmp"
mount -t tmpfs -o mode=755 none "$root/dev"
cp -a /dev/null /dev/urandom "$root/dev"
exec setpriv --no-new-privs --bounding-set=-all,+sys_chroot,+setuid,+setgid /usr/sbin/chroot --userspec="$user" "$root" "$@"
"""


@dataclass
class Container:
    """A container's settings from a manifest."""

    name: str
    env: dict
    volume_at: str
    args: list | None = None
    # If set, root and this group own the volume, as in Kubernetes. Otherwise the owner comes from the image, as in
    # Docker.
    group: int | None = None
    running: ExitStack = field(default_factory=ExitStack)


class Engine(ExitStack):
    def __init__(self, folder):
        super().__init__()
        self.folder, self.root, self.files = folder, folder / "root", folder / "files"
        self.addresses, self.numbers = {}, itertools.count(2)
        run("tar", "-xf", released(f"*{MACHINE}-linux.oci.tar"), "-C", folder)
        [manifest] = json.loads((folder / "manifest.json").read_text())
        [self.image] = manifest["RepoTags"]
        self.config = json.loads((folder / manifest["Config"]).read_text())["config"]
        run("umoci", "raw", "unpack", "--image", f"{folder}:{self.image.split(':')[1]}", self.root)
        for made in [self.files, self.root / "proc", self.root / "dev", self.root / "mnt"]:
            made.mkdir()
        (self.root / "etc/hosts").touch()
        _, self.network = self.new_network(self)
        self.outside("sh", "-ec", "ip link add net0 up type bridge; ip address add 10.9.0.1/24 dev net0")

    @staticmethod
    def new_network(owner):
        holder = subprocess.Popen(["unshare", "--net", "sh", "-ec", "ip link set lo up; echo; exec cat"],
                                  stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert owner.enter_context(holder).stdout.readline()
        return holder.pid, ["nsenter", "-n", "-t", str(holder.pid)]

    def outside(self, *words):
        """Runs a command on the containers' network, outside any container."""
        return run(*self.network, *words)

    def env(self, container):
        return dict(pair.split("=", 1) for pair in self.config["Env"]) | container.env

    def start(self, container):
        """Starts the container with a new IP address."""
        self.callback(container.running.close)
        number, (holder, network) = next(self.numbers), self.new_network(container.running)
        self.addresses[container.name] = address = f"10.9.0.{number}"
        self.outside(*f"ip link add v{number} up master net0 type veth peer name eth0 netns {holder}".split())
        run(*network, "sh", "-ec", f"ip address add {address}/24 dev eth0; ip link set eth0 up")
        (self.folder / "hosts").write_text("".join(f"{at} {name}\n" for name, at in self.addresses.items()))
        volume = self.folder / container.name
        if not volume.exists():
            run("cp", "-a", f"{self.root}{container.volume_at}", volume)
            if container.group:
                os.chown(volume, 0, container.group)
                volume.chmod(0o2775)
                (volume / "lost+found").mkdir(0o700)
        places = [self.root, volume, container.volume_at, self.folder / "hosts", self.files, self.config["User"]]
        command = self.config["Entrypoint"] + (container.args or self.config["Cmd"])
        container.process = container.running.enter_context(subprocess.Popen(
            [*network, "unshare", "--mount", "--pid", "--fork", "sh", "-ec", ENTER, "sh", *places, *command],
            env=self.env(container)))
        container.pid = child_of(container.process)
        container.running.callback(lambda: container.process.poll() is None and os.kill(container.pid, signal.SIGKILL))
        eventually(lambda: Path(f"/proc/{container.pid}/comm").read_text() == "coracle\n")

    def stop(self, container):
        os.kill(container.pid, signal.SIGTERM)
        assert container.process.wait(120) == 0
        container.running.close()

    def lose(self, container):
        container.running.close()
        shutil.rmtree(self.folder / container.name)

    def exec(self, container, *words, **options):
        user, group = self.config["User"].split(":")
        return run("nsenter", "-t", container.pid, "-m", "-n", "-p", "-r", "-w", "-S", user, "-G", group, *words,
                   env=self.env(container), **options)
