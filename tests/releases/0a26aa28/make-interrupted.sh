#!/bin/bash
# Makes the archives in interrupted/, each with the data directories of a cluster that was killed during an operation.
# Usage: make-interrupted.sh PROGRAM [OPERATION...], where the program is 0.4.0's `coracle-failpoints`
set -euo pipefail
program=$(realpath "${1:?coracle-failpoints of 0.4.0}")
shift
(($#)) || set -- skip dispute recovery restore upgrade backfill
# shellcheck source=tests/releases/0a26aa28/cluster.sh
source "$(dirname "$0")/cluster.sh"
plugins=$here/plugins
older_plugins=$here/../944e5cb/plugins
mkdir -p "$here/interrupted"

briefly() { "$program" "$@" --timeout 5s || true; }
through() { CORACLE_ENDPOINTS=http://127.0.0.1:$((port + 2 * ${1#n} - 1)) c "${@:2}"; }
operations() { curl -fsS --noproxy '*' --oauth2-bearer "$CORACLE_TOKEN" "$CORACLE_ENDPOINTS/v1/operations"; }
keep() { pack_nodes "interrupted/$1.tar.gz" "${@:2}"; }

# Usage: arm NODE FAILPOINT
# The node exits when it reaches the failpoint, and leaves the file NODE.fired.
arm() {
  rm -f "$1.fired"
  echo "$2 exit" >"$1.failpoint"
}

# No node has the memory for a command. n1 and n2 wait for its forced skip, which only the log of n1 has.
skip() {
  init 3 '[limits]\nguest_memory_bytes = 120_000_000\n'
  start n1 n2 n3
  c health --wait 1m
  c fsm create stuck "$older_plugins/hostile.wasm"
  await '"leader":1' c leader transfer n1 --fsm stuck -o json
  c apply stuck ok
  briefly apply stuck alloc --key alloc
  await '(waiting at ([0-9]+).*){3}' c status
  local index=${BASH_REMATCH[2]}
  await '"leader":1' c leader transfer n1 --fsm stuck -o json
  # The leader waits a few seconds for the answer of n3, and then appends the skip.
  kill -STOP "${pid[n3]}"
  briefly fsm skip stuck --index "$index" --force &
  await ",$index\]" cat cluster/n2/data/skips.json
  arm n2 before-append
  wait $!
  await exit cat n2.fired
  crash n1 n2 n3
  keep skip n1 n2 n3
}

# n1 and n2 disagree about a command, and wait for n3, which has not seen it.
dispute() {
  init 3
  CORACLE_TEST_ASTRAY=1 start n1
  start n2 n3
  c health --wait 1m
  c fsm create kv "$plugins/kv.wasm"
  c apply kv put boat coracle
  through n3 barrier kv
  crash n3
  c apply kv put mark astray~
  # Only the outcome of this command differs.
  briefly apply kv --key deletion delete mark
  await '(diverged.*){2}' c status
  await 'quarantine.*quarantine' ls cluster/n{1,2}/data/diverged
  crash n1 n2
  keep dispute n1 n2 n3
}

# Two linked depots. `far` has confirmed parcel 1.
linked_depots() {
  init "$1"
  local node
  for node in cluster/n?; do start "${node#cluster/}"; done
  c health --wait 1m
  for fsm in sender far; do c fsm create $fsm "$plugins/depot-3.wasm"; done
  c fsm link sender far
  c call sender add count=2 --key first
  c call sender ship link=far id=1
  await '\[1\]' c call sender confirmed
}

# `coracle recover` has written the directory of the survivor n1, which has not been started since.
recovery() {
  linked_depots 3
  c call sender add count=3 --key last
  for fsm in sender far; do c barrier $fsm; done
  crash n1 n2 n3
  (cd cluster && "$program" recover n1 --yes --copies ../copies)
  keep recovery n1
}

# Both depots are restored to the state before parcel 2. Each has one replica, and their nodes are up in turn.
restore() {
  linked_depots 3
  c fsm place sender --node n2
  c fsm place far --node n3
  c backup saved
  c call sender ship link=far id=2
  await '\[1,2\]' c call sender confirmed
  await '"leader":1' c leader transfer n1 -o json

  # `far` has prepared and is frozen. `sender` has not heard of the restore.
  arm n2 before-restore
  "$program" restore saved --replace --timeout 5m &
  local command=$!
  await exit cat n2.fired
  crash n2
  await '"waits_for":\["sender"\]' operations
  kill -9 $command
  operations
  crash n1 n3
  keep restore-undecided n1 n2 n3

  # The restore is committed, and `sender` has applied it. `far` is still frozen.
  start n1 n2
  await '"commit' operations
  await '^\[1\]$' c call sender confirmed
  operations
  crash n1 n2
  keep restore-committed n1 n2 n3
}

# The upgrade is in the log. The old plugin has saved its state, and the new one has not restored it.
upgrade() {
  init 1
  start n1
  c health --wait 1m
  c fsm create kv "$older_plugins/kv.wasm"
  c apply kv --key first put boat coracle
  c plugin add "$older_plugins/kv-v2.wasm"
  arm n1 before-activate
  briefly upgrade kv "$older_plugins/kv-v2.wasm" --force
  await exit cat n1.fired
  crash n1
  keep upgrade n1
}

# An upgrade has converted and indexed some of the rows, which are in a snapshot. The tenant's quota stops it.
backfill() {
  init 1
  start n1
  c health --wait 1m
  c tenant create shop
  c fsm create shop/depot "$plugins/depot-1.wasm"
  for _ in {1..10}; do c call shop/depot add count=600; done
  c plugin add "$plugins/depot-3.wasm"
  c tenant quota shop commands_per_second=1
  "$program" upgrade shop/depot "$plugins/depot-3.wasm" --force --timeout 5m &
  local command=$!
  await ' [1-9][0-9]* of 6000 rows' c fsm show shop/depot
  c tenant quota shop commands_per_second=0
  kill -9 $command
  c snapshot take shop/depot
  await ' [1-9][0-9]* of 6000 rows' c fsm show shop/depot
  crash n1
  keep backfill n1
}

for operation; do "$operation"; done
