#!/bin/sh
# `coracle build` runs rustc through this script, so that no path of the build machine affects the plugin.
set -eu

# Build scripts and procedural macros run on the host, and Cargo's queries belong to no crate.
case "${CARGO_CRATE_NAME:+crate} $* " in
"crate "*" --target wasm32-wasip2 "*) ;;
*) exec ${CORACLE_INNER_WRAPPER:+"$CORACLE_INNER_WRAPPER"} "$@" ;;
esac

package=$CARGO_PKG_NAME-$CARGO_PKG_VERSION
# One version of a package can occur several times in a build, from different sources.
case $CARGO_MANIFEST_DIR in
*/git/checkouts/*) origin=git-${CARGO_MANIFEST_DIR##*/git/checkouts/} ;;
*/registry/src/*) origin=registry ;;
*) origin=local ;;
esac

# Symbol names depend on `-C metadata`. Cargo derives it from the host's platform, and from the absolute path of each
# dependency outside the workspace.
for argument; do
    shift
    case $argument in
    metadata=*) argument=metadata=$package-$origin ;;
    esac
    set -- "$@" "$argument"
done

# With the rust-src component installed, rustc uses local paths for the standard library.
library=$("$1" --print sysroot)/lib/rustlib/src/rust
commit=$("$1" --version --verbose | sed -n 's/^commit-hash: //p')

exec ${CORACLE_INNER_WRAPPER:+"$CORACLE_INNER_WRAPPER"} "$@" \
    "--remap-path-prefix=$(pwd -P)=$package" \
    "--remap-path-prefix=$CARGO_MANIFEST_DIR=$package" \
    "--remap-path-prefix=$library=/rustc/$commit" \
    ${OUT_DIR:+"--remap-path-prefix=$OUT_DIR=$package/out"}
