#!/bin/sh
set -eu

usage='A client of the settings.

set KEY VALUE
remove KEY
follow PREFIX   prints the keys that start with PREFIX, and then each change'

follow() {
  # Example: {"index":7,"result":[{"key":"colour","value":"red","version":1795296000000004}]}.
  seen=$(coracle call settings entries "prefix=$1" -o json)
  index=${seen%%,*} entries=${seen#*\"result\":}
  printf '%s\n' "${entries%?}"
  # Watch from the query's log index, so that no change is missed. The watch fails if it detects a gap.
  exec coracle watch settings --prefix "key/$1" --index "${index#*:}"
}

case $#:${1-} in
  3:set) coracle call settings set "key=$2" "value=$3" ;;
  2:remove) coracle call settings remove "key=$2" > /dev/null ;;
  2:follow) follow "$2" ;;
  *) echo "$usage" >&2 && exit 1 ;;
esac
