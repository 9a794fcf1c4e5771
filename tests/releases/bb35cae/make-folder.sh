#!/bin/bash
# Makes folder.tar.gz, backups.tar.gz and answers.txt beside this script, with the program of 0.2.0.
# Usage: make-folder.sh PROGRAM [FIRST_PORT]
#
# Three nodes are left by kill -9, and n3 is behind. The backups hold all but the last steps.
set -euo pipefail
program=$(realpath "${1:?the program of 0.2.0}")
port=${2:-24500}
here=$(dirname "$(realpath "$0")")
plugins=$here/plugins
work=$(mktemp -d)
declare -A pid
trap 'kill -9 "${pid[@]}" 2>/dev/null || true; wait; rm -rf "$work"' EXIT
cd "$work"
# That of all clusters in tests.
export CORACLE_TOKEN=cra100112233445566778899aabbccddeeff
export CORACLE_ENDPOINTS=http://127.0.0.1:$((port + 1)) CORACLE_CONTEXTS=$work/contexts.toml

c() { "$program" "$@" --timeout 5m; }
crash() { kill -9 "${pid[$1]}"; wait "${pid[$1]}" || true; unset "pid[$1]"; }
answer() { echo "$* => $(c "$@" 2>&1 | head -1)"; }
prints() { [[ $(c "${@:2}") == *"$1"* ]]; }

"$program" init cluster --base-port "$port" --cluster kept
for node in n1 n2 n3; do
  # The ways back stay open for a hundred years.
  printf '[snapshot]\nrollback_ms = 3153600000000\n' >>"cluster/$node/coracle.toml"
  "$program" start "cluster/$node" 2>"$node.log" &
  pid[$node]=$!
done
c health --wait 1m

c tenant create shop fsms=2
c token create access shop --role deploy --tenant shop >shop.token
c fsm create shop/orders "$plugins/kv.wasm"
c apply shop/orders put order 17

# A timer and events in a snapshot, and others only in the log. Ticket 2 has expired, and 1 and 3 do in 95 years.
c fsm create jobs "$plugins/queue.wasm"
for job in a b c; do c call jobs push job=$job --key "push-$job"; done
c call jobs take seconds=3000000000
c snapshot take jobs
c call jobs take seconds=0.1
c watch jobs --index 0 --count 4 -o json >events.ndjson
c call jobs take seconds=3000000000

# A history of an upgrade, a rollback, a restore, and an upgrade that can still be undone.
c fsm create up "$plugins/kv.wasm"
c apply up put a 1
c upgrade up "$plugins/kv-v2.wasm"
c fsm rollback up --replay --yes
c snapshot save up up.snapshot
c apply up put lost 1
c snapshot restore up up.snapshot
c upgrade up "$plugins/kv-v2.wasm"
c apply up put a 2

{
  answer call jobs stats
  answer call jobs push job=c --key push-c
  answer query up get a
  answer query up ver a
  answer query up get lost
  answer query shop/orders get order
} >"$here/answers.txt"
c fsm history up -o json >history.json

c backup key backup.key
c backup plain
c backup encrypted --key backup.key

# The schedule writes below the folder in which a node runs, wherever that is.
c backup schedule /proc/self/cwd/scheduled --every 1h --keep 3
until prints '"id"' backup list scheduled -o json; do sleep 0.2; done

c fsm create late "$plugins/queue.wasm"
for fsm in jobs up late shop/orders; do CORACLE_ENDPOINTS=http://127.0.0.1:$((port + 5)) c barrier "$fsm"; done
crash n3
# This timer becomes due while all nodes are down.
c call late push job=overdue
c call late take seconds=30
crash n2
crash n1

pack() { tar -czf "$here/$1" --owner=0 --group=0 "${@:2}"; }
pack backups.tar.gz plain encrypted backup.key shop.token events.ndjson history.json
# The tests put the plugins back, from the folder beside this script.
pack folder.tar.gz -C cluster --exclude=ballast --exclude='*.wasm' n{1,2,3}/data
