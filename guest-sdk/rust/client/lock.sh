#!/bin/sh
set -eu

usage='Runs a command while holding a lock. The command receives the token in the environment variable FENCING_TOKEN.

LOCK COMMAND...'

# A third of the lease.
renew_seconds=10

[ $# -ge 2 ] || { echo "$usage" >&2 && exit 1; }
lock=$1 owner=$(uname -n)/$$
shift
token=$(coracle call locks acquire "lock=$lock" "owner=$owner" --wait 60m)
FENCING_TOKEN=$token "$@" &
child=$!

renew() {
  while sleep $renew_seconds; do
    coracle call locks renew "lock=$lock" "token=$token" || break
  done
  # The command must not continue without the lease.
  kill -KILL $child
}

renew > /dev/null 2>&1 &
renewing=$!
# Background commands ignore Ctrl-C, so stop the command explicitly.
trap 'kill $child' INT TERM
status=0
wait $child || status=$?
kill $renewing 2>/dev/null || :
coracle call locks release "lock=$lock" "token=$token" > /dev/null
exit $status
