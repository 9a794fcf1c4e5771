#!/bin/bash
# Uses the 0.3.0 program to make folder.tar.gz, backups.tar.gz and answers.txt beside this script.
# Usage: make-folder.sh PROGRAM [FIRST_PORT]
#
# All three nodes end by kill -9, and n3 is behind. The backups contain everything but the last steps.
set -euo pipefail
program=$(realpath "${1:?the 0.3.0 program}")
port=${2:-24500}
here=$(dirname "$(realpath "$0")")
plugins=$here/plugins
work=$(mktemp -d)
declare -A pid
trap 'kill -9 "${pid[@]}" 2>/dev/null || true; wait; rm -rf "$work"' EXIT
cd "$work"
# All test clusters use this token.
export CORACLE_TOKEN=cra100112233445566778899aabbccddeeff
export CORACLE_ENDPOINTS=http://127.0.0.1:$((port + 1)) CORACLE_CONTEXTS=$work/contexts.toml

c() { "$program" "$@" --timeout 5m; }
crash() { kill -9 "${pid[$1]}"; wait "${pid[$1]}" || true; unset "pid[$1]"; }
answer() { echo "$* => $(c "$@" 2>&1 | head -1)"; }
await() {
  for _ in {1..120}; do
    [[ $(c "${@:2}") == *"$1"* ]] && return
    sleep 0.5
  done
  echo "coracle ${*:2} never printed $1" >&2
  return 1
}

"$program" init cluster --base-port "$port" --cluster kept
for node in n1 n2 n3; do
  # Rollbacks stay possible for a hundred years.
  printf '[snapshot]\nrollback_ms = 3153600000000\n' >>"cluster/$node/coracle.toml"
  "$program" start "cluster/$node" 2>"$node.log" &
  pid[$node]=$!
done
c health --wait 1m

# Parcels 0 to 599, 600 to 1199 and 1200 to 1209 have three different layouts.
# The limit stops the backfill of the index `town` after its first 500 rows.
c fsm create depot "$plugins/depot-1.wasm" --limit store_bytes=140000
c call depot add count=600
c call depot label hall=east level=1 label=top
c call depot label hall=east level=-1 label=cellar
c call depot label hall=eastern level=0 label=annex
c upgrade depot "$plugins/depot-2.wasm"
c call depot add count=600
c upgrade depot "$plugins/depot-3.wasm"
await coracle_fill_indexes fsm show depot

# Replicas placed by a tenant's rule, by number and by node.
c tenant create shop store_bytes=100000000000 message_bytes=100000000
c placement set --tenant shop --replicas 2 --max 2
c fsm create shop/pair "$plugins/depot-3.wasm"
c call shop/pair add count=2
c fsm create sender "$plugins/depot-3.wasm" --replicas 3
c fsm create far "$plugins/depot-3.wasm"
c fsm place far --node n3

# A restore holds the link `held`, so its messages stay queued.
c fsm link sender held --to depot
c snapshot save sender sender.snapshot
c snapshot restore sender sender.snapshot
for id in 1 2; do c call sender ship link=held id=$id; done

# The hook's host is removed from the list before the first message, so no request is ever sent to it.
host=127.0.0.1:$((port + 99))
(umask 077 && echo whsec_UXg3WmsyV3Y5SnE0WHpCNW5SOHRMbTNZ >hook.secret)
c tenant hooks default --allow "$host"
c fsm link sender hook --url "http://$host/parcels" --secret-file hook.secret --ordered
c tenant hooks default --remove "$host"
for id in 3 4; do c call sender ship link=hook id=$id; done

c fsm link sender far
c call sender ship link=far id=5
await '[5]' call sender confirmed
c call depot add count=10 --key last

{
  for id in 599 600 1209 1210; do answer call depot parcel id=$id; done
  answer call depot add count=10 --key last
  answer call depot total_grams
  answer call depot shelves_in hall=east
  answer call depot label hall=west level=0 label=top
  answer call depot bound_for town=town-1
  answer call depot received
  answer call shop/pair bound_for town=town-1
} >"$here/answers.txt"

c backup key backup.key
c backup plain
c backup encrypted --key backup.key

# The only replica of `far` goes down, so its open link has a backlog: one message in a snapshot, one in the log.
crash n3
c call sender ship link=far id=6
c snapshot take sender
c call sender ship link=far id=7
# This row is only in the logs of n1 and n2.
c call depot label hall=west level=0 label=late
c fsm show depot
c fsm links sender
crash n2
crash n1

pack() { tar -czf "$here/$1" --owner=0 --group=0 "${@:2}"; }
pack backups.tar.gz plain encrypted backup.key
# The tests restore the plugins from the folder beside this script.
pack folder.tar.gz -C cluster --exclude=ballast --exclude='*.wasm' --hard-dereference n{1,2,3}/data
