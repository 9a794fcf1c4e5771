#!/bin/bash
# Makes folder.tar.gz, answers.txt and saved.tar.gz beside this script, with the program of 944e5cb.
# Usage: make-folder.sh PROGRAM [FIRST_PORT]
#
# It must be a debug build: only that can be told to diverge, which leaves a bundle.
# Three nodes are left by kill -9. n3 was killed early, so it is behind, and n1 has an entry that is not committed.
set -euo pipefail
program=$(realpath "${1:?a debug build of 944e5cb}")
port=${2:-24300}
here=$(dirname "$(realpath "$0")")
plugins=$here/plugins
work=$(mktemp -d)
declare -A pid
trap 'kill -9 "${pid[@]}" 2>/dev/null || true; wait; rm -rf "$work"' EXIT
cd "$work"
mkdir saved
# That of all clusters in tests.
export CORACLE_TOKEN=cra100112233445566778899aabbccddeeff
export CORACLE_ENDPOINTS=http://127.0.0.1:$((port + 1)) CORACLE_CONTEXTS=$work/saved/contexts.toml

c() { "$program" "$@" --timeout 5m; }
as() { CORACLE_TOKEN=$(cat "saved/$1.token") c "${@:2}"; }
fails() { if "$@"; then echo "it should have failed: $*" >&2; exit 1; fi; }
start() { "$program" start "cluster/$1" 2>>"$1.log" & pid[$1]=$!; }
crash() { kill -9 "${pid[$1]}"; wait "${pid[$1]}" || true; unset "pid[$1]"; }
until_ok() { until "$@" >/dev/null 2>&1; do sleep 0.2; done; }
puts() { seq "$2" "$3" | sed 's/.*/put k& v&/' | c apply "$1" --lines - >/dev/null; }
answer() { echo "$* => $(c "$@" 2>&1 | head -1)"; }
# Applies 1, 2 and 3 to the counter in a session, and keeps the name of that.
batch() {
  printf '1\n2\n3\n' | curl -fsi -H "Authorization: Bearer $CORACLE_TOKEN" -H 'Content-Type: application/x-ndjson' \
    --data-binary @- "$CORACLE_ENDPOINTS/v1/fsms/counter/apply" | sed -n 's/^coracle-session: //p' | tr -d '\r' >>saved/sessions.txt
}

"$program" init cluster --base-port "$port" --cluster kept
start n1
start n2
CORACLE_TEST_ASTRAY=3 start n3
until_ok c fsm list

c fsm create astray "$plugins/kv.wasm"
c leader transfer n1 --fsm astray || true
c apply astray put a astray~
c apply astray get a
until_ok grep 'the quarantine of an fsm has ended' n3.log
cp -r cluster/n3/data/diverged/g*-* saved/bundle

for fsm in kv up back; do c fsm create "$fsm" "$plugins/kv.wasm"; done
c fsm create counter "$plugins/counter.wasm"
c fsm create hostile "$plugins/hostile.wasm" --limit command_fuel=20000000
c fsm create ledger "$plugins/ledger.wasm" --config bank=bank

c tenant create shop fsms=2 memory_bytes=1073741824
cp "$plugins/kv.wasm" saved/signed.wasm
c tenant trust shop "$(c plugin key signer.pem)"
c plugin sign saved/signed.wasm --key signer.pem
c token create access shop --role admin --tenant shop >saved/shop.token
c token create access reader --role read --fsm kv >saved/reader.token
c token create access bank --role write --fsm ledger >saved/bank.token
c token create access gone --role admin >saved/gone.token
c token revoke "$(sha256sum < <(tr -d '\n' <saved/gone.token) | cut -c1-16)"
c token create join --role learner --ttl 30d | grep -o 'crc1[a-z0-9]*' | head -1 >saved/ticket.txt
as shop fsm create shop/orders saved/signed.wasm
as shop apply shop/orders put order 17
as bank apply ledger issue bank 100
as bank apply ledger pay alice 30

# An image of more than a megabyte is saved in layers. Commands of this size go past the journal, into redb.
for key in $(seq 4); do printf 'put large%s %0300000d\n' "$key" "$key"; done | c apply kv --lines - >/dev/null
c apply kv --key first put first 1
c snapshot take kv
puts kv 1 40
c snapshot take kv
batch
c snapshot take counter
c apply up put a 1
c apply back put lost 1
c apply hostile ok
c config set snapshot.entries 50000
for fsm in kv up back counter hostile ledger shop/orders; do CORACLE_ENDPOINTS=http://127.0.0.1:$((port + 5)) c barrier "$fsm"; done
crash n3

puts kv 41 120
c snapshot take kv
c snapshot save kv saved/image.snapshot --last
c snapshot restore back saved/image.snapshot
c apply back put since 1
c snapshot save back saved/export.snapshot
c apply kv del k7
fails c apply kv --key refused del k7
c apply kv --key last put last 3
batch

c apply up put a 2
fails c apply up ver a
c log up --save saved/history
c upgrade up "$plugins/kv-v2.wasm"
c apply up put a 3
fails c apply hostile --key trap panic
c apply hostile ok
c fsm limits hostile command_fuel=30000000

{
  for key in first k1 k7 k120 last; do answer query kv get "$key"; done
  answer query up get a
  answer query up ver a
  for key in lost k120 since; do answer query back get "$key"; done
  answer query astray get a
  answer query counter total
  answer query hostile count
  answer query shop/orders get order
  answer apply kv --key first put first 1 -o json
  answer apply kv --key last put last 3 -o json
  answer apply back --key first put first 1 -o json
  answer fsm limits hostile -o json
} >answers.txt

c leader transfer n1 --fsm kv || true
crash n2
"$program" apply kv --key tail put tail 1 --timeout 1s || true
crash n1

cp answers.txt "$here"
rm saved/signed.wasm
tar -czf "$here/saved.tar.gz" -C saved --owner=0 --group=0 .
# The tests put the plugins back, from the folder beside this script.
tar -czf "$here/folder.tar.gz" -C cluster --owner=0 --group=0 --exclude=ballast --exclude='*.wasm' n{1,2,3}/data
