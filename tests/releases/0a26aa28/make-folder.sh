#!/bin/bash
# Uses the 0.4.0 program to make folder.tar.gz, backups.tar.gz, answers.txt and tokens.txt beside this script.
# Usage: make-folder.sh PROGRAM
#
# All three nodes end by kill -9, and n3 is behind. The backups contain everything but the last steps.
set -euo pipefail
program=$(realpath "${1:?the 0.4.0 program}")
# shellcheck source=tests/releases/0a26aa28/cluster.sh
source "$(dirname "$0")/cluster.sh"

answer() { echo "$* => $(c "$@" 2>&1 | head -1)"; }

init 3
start n1 n2 n3
c health --wait 1m

# Some idempotency keys are in a snapshot, and some only in the log. One belongs to a refused command.
c fsm create kv "$here/plugins/kv.wasm"
c apply kv --key first put boat coracle
c apply kv --key refused delete hull || true
c snapshot take kv
c apply kv put hull willow
c apply kv --key last delete boat
c apply kv put boat currach

# The lease of `door` has been renewed, which has replaced its timer.
c fsm create locks "$here/plugins/lock.wasm"
token=$(c call locks acquire lock=door owner=ann seconds=20)
c call locks renew lock=door "token=$token" seconds=3000000000
c snapshot take locks

# The rows have been converted by an upgrade, and have an index.
c tenant create shop store_bytes=100000000000 message_bytes=100000000
c fsm create shop/depot "$here/plugins/depot-1.wasm"
c call shop/depot add count=600
c call shop/depot label hall=east level=1 label=top
c upgrade shop/depot "$here/plugins/depot-3.wasm"
c call shop/depot add count=10 --key more

c fsm create sender "$here/plugins/depot-3.wasm"
c fsm create far "$here/plugins/depot-3.wasm"
c fsm place far --node n3
# A restore holds the link `held`, so its messages stay queued.
c fsm link sender held --to sender
c snapshot save sender sender.snapshot
c snapshot restore sender sender.snapshot
for id in 1 2; do c call sender ship link=held id=$id; done
c fsm link sender far
c call sender ship link=far id=3
await '\[3\]' c call sender confirmed

{
  echo "kv $(c token create access writer --role write --fsm kv)"
  echo "shop/depot $(c token create access reader --role read --fsm shop/depot)"
} >"$here/tokens.txt"

{
  answer apply kv --key first put boat coracle
  answer apply kv --key refused delete hull
  answer apply kv --key last delete boat
  for key in boat hull; do answer query kv get $key; done
  answer call locks holder lock=door
  answer call shop/depot add count=10 --key more
  for id in 599 609 610; do answer call shop/depot parcel id=$id; done
  answer call shop/depot bound_for town=town-1
  answer call shop/depot label hall=west level=0 label=top
} >"$here/answers.txt"

c backup key backup.key
c backup plain
c backup encrypted --key backup.key

# The only replica of `far` goes down, so its open link has a backlog: one message in a snapshot, one in the log.
crash n3
c call sender ship link=far id=4
c snapshot take sender
c call sender ship link=far id=5
c apply kv put late 1
# This lease expires while the nodes are down.
c call locks acquire lock=gate owner=bob seconds=30
crash n1 n2

pack backups.tar.gz plain encrypted backup.key
pack_nodes folder.tar.gz n1 n2 n3
