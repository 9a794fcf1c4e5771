#!/bin/bash
# Makes folder.tar.gz, answers.txt and the saved snapshots beside this script, with the program of 461fb13.
# Usage: make-folder.sh PROGRAM [FIRST_PORT]
#
# Three voters and a witness (n4) are left by kill -9. n3 was killed early, so it is behind in every group: it needs a
# snapshot of kv, and repeats entries of the others that n1 and n2 have in their snapshots. n1 has an entry that is not committed.
set -euo pipefail
program=$(realpath "${1:?the program of 461fb13}")
port=${2:-24100}
here=$(dirname "$(realpath "$0")")
plugins=$here/plugins
work=$(mktemp -d)
declare -A pid
trap 'kill -9 "${pid[@]}" 2>/dev/null || true; wait; rm -rf "$work"' EXIT
cd "$work"
export CORACLE_ENDPOINTS=http://127.0.0.1:$((port + 1))

c() { "$program" "$@" --timeout 5m; }
fails() { if c "$@"; then echo "it should have failed: $*" >&2; exit 1; fi; }
start() { "$program" start "${@:2}" 2>>"$1.log" & pid[$1]=$!; }
crash() { kill -9 "${pid[$1]}"; wait "${pid[$1]}" || true; unset "pid[$1]"; }
until_ok() { until "$@" >/dev/null 2>&1; do sleep 0.2; done; }
puts() { seq "$2" "$3" | sed 's/.*/put k& v&/' | c apply "$1" --lines - >/dev/null; }
answer() { echo "$* => $(c "$@" 2>&1 | head -1)"; }

"$program" init --dir cluster --nodes 3 --base-port "$port" --cluster kept
mkdir compiled
head -c 32 /dev/urandom >compiled.key
for node in n1 n2 n3; do
  # So that each plugin is compiled once.
  mkdir "cluster/$node/data"
  ln -s "$work/compiled" "$work/compiled.key" "cluster/$node/data"
  printf '[snapshot]\nretained_entries = 25\n[fsm]\ncommand_fuel = 5000000000\n' >>"cluster/$node/coracle.toml"
  start "$node" --config "cluster/$node/coracle.toml"
done
until_ok c members list
ticket=$(c token create join --role witness | grep -o 'crc1[a-z0-9]*' | head -1)
start n4 --join "$ticket" --data-dir cluster/n4 --quic "127.0.0.1:$((port + 6))" --http "127.0.0.1:$((port + 7))"
until_ok sh -c "'$program' members list -o json | grep -q '\"role\":\"witness\"'"

for fsm in kv up back gone placed; do c fsm create "$fsm" --plugin "$plugins/kv.wasm"; done
c fsm create counter --plugin "$plugins/counter.wasm"
c fsm create hostile --plugin "$plugins/hostile.wasm" --limit command_fuel=20000000
c fsm create unsaved --plugin "$plugins/hostile.wasm" --config snapshot-trap=true
c fsm place placed --node n1,n2
c apply placed put where here
c apply kv --key first put first 1
puts kv 1 40
c snapshot take kv
c apply up put a 1
c apply back put lost 1
c apply counter --key forty 40
c apply hostile ok
c snapshot take hostile
c apply unsaved ok
c config set snapshot.entries 20 --all-nodes
c plugin add "$plugins/kv-v2.wasm"
for fsm in kv up back counter hostile unsaved; do CORACLE_ENDPOINTS=http://127.0.0.1:$((port + 5)) c barrier "$fsm"; done
crash n3

puts kv 41 120
c apply kv del k7
fails apply kv --key refused del k7
c snapshot take kv
c snapshot save kv --out kv.snapshot
c apply kv --key last put last 3
c apply counter 2
c snapshot take counter
c snapshot save counter --out counter.snapshot

fails upgrade up "$plugins/counter.wasm"
c apply up put a 2
c upgrade up "$plugins/kv-v2.wasm"
c apply up put a 3

fails apply hostile --key trap panic
c apply hostile ok
fails apply hostile spin
fails snapshot take unsaved
c apply unsaved ok

# Nodes keep only the file that was brought last, so n3 will find one of the two nowhere.
fails snapshot restore hostile --from counter.snapshot
c snapshot restore back --from kv.snapshot
c apply back put since 1
fails snapshot restore counter --from kv.snapshot

c fsm remove gone
c fsm create late --plugin "$plugins/counter.wasm"
c apply late 7
c members set-priority n2 6 --no-wait
c token create join --role learner --ttl 24h >/dev/null
c config set snapshot.entries 50000

{
  for key in first k1 k7 k120 last; do answer query kv get "$key"; done
  answer query up get a
  answer query up ver a
  for key in lost k120 since; do answer query back get "$key"; done
  answer query placed get where
  answer query counter sum
  answer query late sum
  answer query hostile count
  answer query unsaved count
  answer apply kv --key first put first 1 -o json
  answer apply kv --key last put last 3 -o json
  answer apply back --key first put first 1 -o json
  answer apply counter --key forty 40 -o json
} >answers.txt

c leader transfer n1 --fsm kv
crash n2
crash n4
"$program" apply kv --key tail put tail 1 --timeout 1s || true
crash n1

cp cluster/n1/coracle.toml answers.txt kv.snapshot counter.snapshot "$here"
# The tests put the plugins back, from the folder beside this script.
tar -czf "$here/folder.tar.gz" -C cluster --owner=0 --group=0 \
  --exclude=ballast --exclude='compiled*' --exclude='*.wasm' n{1,2,3,4}/data
