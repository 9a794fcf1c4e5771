#!/bin/bash
# Uses the 0.4.0 program to make plugins/, sdks/, projects.tar.xz and the generated clients in programs/.
# Usage: make-plugins.sh PROGRAM [PART...], where a part is `projects`, `plugins` or a language
#
# sdks/LANGUAGE.tar.xz contains LANGUAGE.wasm, a machine with tables, and its export LANGUAGE.snapshot. The sources are
# those of 0.3.0, so that the same tests apply.
set -euo pipefail
program=$(realpath "${1:?the 0.4.0 program}")
shift
(($#)) || set -- projects plugins rust python javascript go c cpp zig
# shellcheck source=tests/releases/0a26aa28/cluster.sh
source "$(dirname "$0")/cluster.sh"
sources=$here/../642a4fd/programs
mkdir -p "$here"/{plugins,sdks}
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$work/target}
# Keep the plugins small, and keep local paths out of their panic messages and debug information.
for registry in "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*; do
  RUSTFLAGS+=" --remap-path-prefix=$registry=crates"
done
export RUSTFLAGS CARGO_PROFILE_RELEASE_STRIP=debuginfo CARGO_PROFILE_RELEASE_DEBUG=0 CARGO_PROFILE_RELEASE_OPT_LEVEL=z
export ZIG_LIB_DIR=$work/zig-lib ZIG_GLOBAL_CACHE_DIR=$work/zig-cache CORACLE_CACHE=$work/cache

# Usage: build PROJECT LANGUAGE MAIN_FILE <SOURCE
build() {
  [[ -d $1 ]] || "$program" new "$1" --lang "$2" </dev/null
  cat >"$1/$3"
  "$program" build "$1"
}

projects() {
  for language in rust python javascript typescript go c cpp zig; do
    mkdir -p "projects/$language"
    (cd "projects/$language" && "$program" new recorded --lang "$language" </dev/null)
  done
  tar -cf - -C projects --owner=0 --group=0 . | xz -9 >"$here/projects.tar.xz"
}

plugins() {
  keep() { build plugin rust src/lib.rs && cp plugin/plugin.wasm "$here/plugins/$1.wasm"; }
  keep depot-1 <"$sources/first_depot.rs"
  keep depot-3 <"$sources/guest.rs"
  for template in kv lock; do
    git -C "$here" show "0a26aa28:guest-sdk/rust/templates/$template.rs" | keep "$template"
  done
  for file in python/depot.py typescript/depot.ts go/depot/depot.go; do
    "$program" client depot --schema "$here/plugins/depot-3.wasm" --lang "${file%%/*}" --out "$here/programs/$file"
  done
}

create() {
  if ((${#pid[@]} == 0)); then
    init 1
    # The node reuses the code that `coracle build` has compiled.
    sed -i -e "1i compiled_dir = \"$CORACLE_CACHE/compiled\"" -e /^compiled_dir/d cluster/n1/coracle.toml
    start n1
    c health --wait 1m
  fi
  c fsm create "$1" "$1/$1.wasm"
}

save() {
  c snapshot save "$1" "$1/$1.snapshot"
  tar -cf - -C "$1" --owner=0 --group=0 "$1".{wasm,snapshot} | xz -9 >"$here/sdks/$1.tar.xz"
}

bookings() {
  build "$1" "$1" "$2" <"$sources/bookings/$2"
  create "$1"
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
  git -C "$here" show "0a26aa28:tests/languages/methods/store/$1/main.$1" | build "$1" "$1" "main.$1"
  create "$1"
  c call "$1" put key=boat text=coracle
  save "$1"
}

for part; do
  case $part in
  projects | plugins) "$part" ;;
  rust) bookings rust src/lib.rs ;;
  python) bookings python main.py ;;
  javascript) bookings javascript main.js ;;
  go) bookings go main.go ;;
  *) notes "$part" ;;
  esac
done
