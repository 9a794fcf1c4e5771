#!/bin/bash
# Makes sdks.tar.xz and plugins/ beside this script, with the program of 0.2.0.
# Usage: make-plugins.sh PROGRAM [FIRST_PORT]
#
# The archive has a template of each SDK as LANGUAGE.wasm, and an export of it as LANGUAGE.snapshot.
set -euo pipefail
program=$(realpath "${1:?the program of 0.2.0}")
port=${2:-24400}
here=$(dirname "$(realpath "$0")")
work=$(mktemp -d)
trap 'kill -9 "${node:-}" 2>/dev/null || true; wait; rm -rf "$work"' EXIT
cd "$work"
mkdir kept
export CORACLE_CONTEXTS=$work/contexts.toml
# The places of panics and of libraries would name this machine's folders.
for registry in "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*; do RUSTFLAGS+=" --remap-path-prefix=$registry=crates"; done
export RUSTFLAGS CARGO_PROFILE_RELEASE_STRIP=debuginfo ZIG_LIB_DIR=$work/zig-lib ZIG_GLOBAL_CACHE_DIR=$work/zig-cache
cp -r "$(python3 -c 'import ziglang; print(ziglang.__path__[0])')/lib" "$ZIG_LIB_DIR"

c() { "$program" "$@" --timeout 10m; }
build() { "$program" new "$1" --lang "$1" --template "$2" && "$program" build "$1" && cp "$1/$1.wasm" kept; }

"$program" init cluster --nodes 1 --base-port "$port"
"$program" start cluster/n1 2>n1.log &
node=$!
c health --wait 1m

for language in rust python javascript go; do
  build "$language" queue
  c fsm create "$language" "kept/$language.wasm"
  for job in first second third; do c call "$language" push job=$job; done
  c call "$language" take seconds=3000000000
  c snapshot save "$language" "kept/$language.snapshot"
done
for language in c cpp zig; do
  build "$language" kv
  c fsm create "$language" "kept/$language.wasm"
  c apply "$language" put boat coracle
  c snapshot save "$language" "kept/$language.snapshot"
done
tar -cf - -C kept --owner=0 --group=0 . | xz -9 >"$here/sdks.tar.xz"

cp kept/rust.wasm "$here/plugins/queue.wasm"
for name in kv kv-v2; do git -C "$here" show "bb35cae:host/src/cli/demo/$name.wasm" >"$here/plugins/$name.wasm"; done
