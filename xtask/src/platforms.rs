//! Builds and tests for other operating systems and architectures.

use std::path::Path;

use crate::{
    dist,
    plugins::install_target,
    runs::{Failure, output, skip, step},
    tiers::suite::Suite,
    workspace::{cargo, command, target_folder},
};

/// The installation directory of Debian's `libc6-arm64-cross`.
const AARCH64_ROOT: &str = "/usr/aarch64-linux-gnu";

/// The multi-process tests that are repeated with the portable build.
const PORTABLE: &[&str] = &[
    "failover::",
    "golden_folder::",
    "methods::",
    "readme::",
    "timers::",
    "upgrade::",
    "whole_line::",
];

/// `macos`: compiles and links the whole program for Apple silicon.
pub(crate) fn macos() -> Result<(), Failure> {
    const TARGET: &str = "aarch64-apple-darwin";
    install_target(TARGET)?;
    let line =
        format!("cargo-zigbuild zigbuild --locked -p coracle --profile cross --target {TARGET}");
    // object_store uses chrono, which can ask CoreFoundation for the time zone.
    let stubs = format!(
        "-Lframework={}",
        crate::workspace::root().join("xtask/macos").display()
    );
    step(
        "building for macOS",
        dist::tool(&line)?.env("CARGO_ENCODED_RUSTFLAGS", stubs),
    )
}

pub(crate) fn test_portable(suite: &Suite) -> Result<(), Failure> {
    let build = "build --workspace --bin coracle-portable --features coracle/portable";
    step(
        "building coracle without Linux-specific features",
        &mut cargo(build),
    )?;
    let program = target_folder()?.join("debug/coracle-portable");
    suite.run(&suite.named(PORTABLE)?, &[("CORACLE_BINARY", &program)])?;
    dist::pytest(&["portable"])
}

/// Runs the tests of the sandbox, with the golden fuel of each epoch, on an emulated aarch64.
pub(crate) fn test_aarch64() -> Result<(), Failure> {
    const TARGET: &str = "aarch64-unknown-linux-gnu";
    // qemu 7 never frees its bookkeeping for the 4 GiB that each Wasm memory reserves.
    let said = output(&mut command("qemu-aarch64", "--version")).unwrap_or_default();
    let version = said
        .split([' ', '.'])
        .find_map(|word| word.parse::<u32>().ok());
    if version < Some(8) || !Path::new(AARCH64_ROOT).is_dir() {
        return skip(
            "qemu-aarch64 8 or later",
            "apt-get install qemu-user libc6-arm64-cross",
        );
    }
    install_target(TARGET)?;
    crate::plugins::build()?;
    // The emulator ignores the memory limits on which the `starved` tests rely.
    let line = format!(
        "cargo-zigbuild test -p coracle-runtime --test runtime --target {TARGET} -- --skip starved::"
    );
    let mut test = dist::tool(&line)?;
    test.env(
        "CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_RUNNER",
        "qemu-aarch64 -cpu cortex-a72",
    );
    step(
        "testing the sandbox on aarch64",
        test.env("QEMU_LD_PREFIX", AARCH64_ROOT),
    )
}
