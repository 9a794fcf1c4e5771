"""Tests a cluster of one emulated aarch64 node and two native nodes."""

import json
import shutil

from shell import EXAMPLES, TARGET, eventually, needs, released, run

# The node executes its own binary to compile plugins. Register the emulator for that binary, in this namespace only.
EMULATE = r"""
mount -t binfmt_misc none /proc/sys/fs/binfmt_misc
printf %s ":aarch64:M:18:\xb7\x00::$0:" > /proc/sys/fs/binfmt_misc/register
exec "$@"
"""


def test_one_node_of_aarch64_keeps_equal_chains(home, tmp_path):
    needs("qemu-aarch64", "umoci")
    run("tar", "-xf", released("*aarch64-linux.oci.tar"), "-C", tmp_path)
    root, emulator = tmp_path / "root", tmp_path / "emulator"
    run("umoci", "raw", "unpack", "--rootless", "--image", f"{tmp_path}:{run('umoci', 'ls', '--layout', tmp_path)}", root)
    emulator.write_text(f'#!/bin/sh\nexec {shutil.which("qemu-aarch64")} -cpu cortex-a72 -L {root} "$@"\n')
    emulator.chmod(0o755)
    home.knows_its_build(emulator, root / "usr/bin/coracle")
    (home.bin / "mount").symlink_to(shutil.which("mount"))
    emulated = [shutil.which("unshare"), "--map-root-user", "--mount", "sh", "-ec", EMULATE, emulator, root / "usr/bin/coracle"]

    home.link(TARGET / "debug/coracle")
    *natives, foreign = nodes = home.init()
    config = home.folder / foreign["config"]
    config.write_text(config.read_text().replace("../compiled", "compiled") + "[compiler]\nallow_without_seccomp = true\n")
    for node in natives:
        home.start(node)
    process = home.start(foreign, emulated)
    home.coracle("health --wait 3m")
    home.coracle("fsm create kv", EXAMPLES / "kv.wasm")
    home.coracle("fsm create jobs", TARGET / "plugins/queue.wasm")

    def work():
        home.coracle("apply kv --lines -", input="".join(f"put k{n % 97} {n}\n" for n in range(2000)))
        home.coracle("call jobs push job=row")
        home.coracle("call jobs take")
        eventually(agree)

    def agree():
        views = [json.loads(home.coracle(f"status -o json --endpoint {node['http']}")) for node in nodes]
        heads = [{(fsm["name"], fsm["applied_index"], fsm["chain"]) for fsm in view["fsms"]} for view in views]
        assert heads[0] == heads[1] == heads[2]
        return len(heads[0]) == 2

    work()
    home.coracle("leader transfer n3 --fsm kv")
    home.coracle("upgrade kv", EXAMPLES / "kv-v2.wasm")
    home.coracle("snapshot take jobs")
    work()
    process.kill()
    process.wait()
    home.start(foreign, emulated)
    home.coracle("health --wait 3m")
    work()
    # A replica that diverged would have healed, and would agree as well.
    assert not list(home.folder.glob("cluster/n*/data/diverged/*"))
