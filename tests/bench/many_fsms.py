#!/usr/bin/env python3
"""How fast three nodes on this machine create many fsms, and what these cost while nobody uses them.

    tests/bench/many_fsms.py target/release/coracle target/plugins/kv.wasm 10000 --guest-memory 100000000000
"""

import sys

sys.dont_write_bytecode = True
from crowds import Clients, Nodes, arguments


def main() -> None:
    options = arguments(__doc__).parse_args()
    with Nodes(options) as cluster:
        cluster.create_all()
        clients = Clients(cluster)
        clients.command_some(options.count, options.clients)
        cluster.watch_idle()
        clients.finish()


if __name__ == "__main__":
    main()
