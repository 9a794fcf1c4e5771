#!/bin/bash
# Uses the 0.3.0 program to make plugins/ and sdks/ beside this script.
# Usage: make-plugins.sh PROGRAM [PART...], where a part is `depot` or a language
#
# sdks/LANGUAGE.tar.xz contains LANGUAGE.wasm, a machine with tables, and its export LANGUAGE.snapshot.
set -euo pipefail
program=$(realpath "${1:?the 0.3.0 program}")
shift
(($#)) || set -- depot rust python javascript go c cpp zig
here=$(dirname "$(realpath "$0")")
work=$(mktemp -d)
trap 'kill -9 "${node:-}" 2>/dev/null || true; wait; rm -rf "$work"' EXIT
cd "$work"
mkdir -p "$here"/{plugins,sdks}
export CORACLE_CONTEXTS=$work/contexts.toml CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$work/target}
# Keep the plugins small, and keep local paths out of their panic messages and debug information.
for registry in "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*; do
  RUSTFLAGS+=" --remap-path-prefix=$registry=crates"
done
export RUSTFLAGS CARGO_PROFILE_RELEASE_STRIP=debuginfo CARGO_PROFILE_RELEASE_DEBUG=0 CARGO_PROFILE_RELEASE_OPT_LEVEL=z
export ZIG_LIB_DIR=$work/zig-lib ZIG_GLOBAL_CACHE_DIR=$work/zig-cache

c() { "$program" "$@" --timeout 10m; }

# Usage: build PROJECT LANGUAGE MAIN_FILE <SOURCE
build() {
  [[ -d $1 ]] || "$program" new "$1" --lang "$2" </dev/null
  cat >"$1/$3"
  "$program" build "$1"
}

depot() {
  version() { build depot rust src/lib.rs && cp depot/depot.wasm "$here/plugins/depot-$1.wasm"; }
  version 3 <"$here/programs/guest.rs"
  version 1 <"$here/programs/first_depot.rs"
  sed 's/kilograms: u64,/& #[serde(default)] fragile: bool,/; s/kilograms: id/&, fragile: true/' \
    "$here/programs/first_depot.rs" | version 2
}

save() {
  c snapshot save "$1" "$1/$1.snapshot"
  tar -cf - -C "$1" --owner=0 --group=0 "$1".{wasm,snapshot} | xz -9 >"$here/sdks/$1.tar.xz"
}

bookings() {
  build "$1" "$1" "$2" <"$here/programs/bookings/$2"
  c fsm create "$1" "$1/$1.wasm"
  c fsm link "$1" audit --to "$1"
  # A restore holds the link, so the export contains the messages of the bookings below.
  c snapshot save "$1" "$1/empty.snapshot"
  c snapshot restore "$1" "$1/empty.snapshot"
  local code=abcdef00-0000-4000-8000-00000000000
  c call "$1" book hall=east seat=1 code=${code}1 fare=full at=2026-03-01T08:30:00Z price=10
  c call "$1" book hall=east seat=-2 code=${code}2 fare=child at=2026-01-01T08:30:00.25Z price=2.5
  c call "$1" book hall=eastern seat=3 code=${code}3 fare=full at=2026-02-01T08:30:00+01:00 price=1e21
  save "$1"
}

notes() {
  [[ -d $ZIG_LIB_DIR ]] || cp -r "$(python3 -c 'import ziglang; print(ziglang.__path__[0])')/lib" "$ZIG_LIB_DIR"
  git -C "$here" show "642a4fd:tests/languages/methods/store/$1/main.$1" | build "$1" "$1" "main.$1"
  c fsm create "$1" "$1/$1.wasm"
  c call "$1" put key=boat text=coracle
  save "$1"
}

"$program" init cluster --nodes 1 --base-port "${FIRST_PORT:-24400}"
# The node reuses the code that `coracle build` has compiled, in a private copy of the cache.
[[ ! -d ${CORACLE_CACHE:-} ]] || cp -a "$CORACLE_CACHE" cache
export CORACLE_CACHE=$work/cache
sed -i -e "1i compiled_dir = \"$CORACLE_CACHE/compiled\"" -e /^compiled_dir/d cluster/n1/coracle.toml
"$program" start cluster/n1 2>n1.log &
node=$!
c health --wait 1m

for part; do
  case $part in
  depot) depot ;;
  rust) bookings rust src/lib.rs ;;
  python) bookings python main.py ;;
  javascript) bookings javascript main.js ;;
  go) bookings go main.go ;;
  *) notes "$part" ;;
  esac
done
