# shellcheck shell=bash
# The temporary directory, the nodes and the helpers of the scripts that record 0.4.0. The caller sets `program`.
: "${program:?the 0.4.0 program}"
here=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
port=${FIRST_PORT:-24500}
work=$(mktemp -d)
declare -A pid=()
trap 'crash "${!pid[@]}"; rm -rf "$work"' EXIT
cd "$work" || exit
# All test clusters use this token.
export CORACLE_TOKEN=cra100112233445566778899aabbccddeeff
export CORACLE_ENDPOINTS=http://127.0.0.1:$((port + 1)) CORACLE_CONTEXTS=$work/contexts.toml

c() { "$program" "$@" --timeout 5m; }

# Usage: start NODE...
# Each node obeys the file NODE.failpoint, if the program has failpoints.
start() {
  local node
  for node; do
    CORACLE_FAILPOINTS=$node.failpoint "$program" start "cluster/$node" 2>>"$node.log" &
    pid[$node]=$!
  done
}

# Usage: crash NODE...
crash() {
  local node
  for node; do kill -9 "${pid[$node]}" 2>/dev/null || true; done
  for node; do
    wait "${pid[$node]}" 2>/dev/null || true
    unset "pid[$node]"
  done
}

# Usage: init NODES [SETTINGS]
init() {
  local config
  rm -rf cluster
  "$program" init cluster --nodes "$1" --base-port "$port" --cluster kept
  for config in cluster/n?/coracle.toml; do
    # Rollbacks stay possible for a hundred years.
    printf '[snapshot]\nrollback_ms = 3153600000000\n%b' "${2:-}" >>"$config"
  done
}

# Usage: await PATTERN COMMAND...
# Repeats a command until its output matches an extended regular expression.
await() {
  local output
  for _ in {1..60}; do
    output=$("${@:2}" 2>&1) || true
    [[ $output =~ $1 ]] && return
    sleep 0.5
  done
  echo "${*:2} never printed $1: $output" >&2
  return 1
}

# Usage: pack ARCHIVE TAR_ARGUMENT...
pack() { tar -czf "$here/$1" --owner=0 --group=0 "${@:2}"; }

# Usage: pack_nodes ARCHIVE NODE...
# The tests restore the plugins from their directories.
pack_nodes() {
  local nodes=("${@:2}")
  pack "$1" -C cluster --exclude=ballast --exclude='compiled*' --exclude='*.wasm' --hard-dereference "${nodes[@]/%//data}"
}
