//! Linux-specific functions and their portable fallbacks. Both have the same API, so no other crate depends on the
//! target operating system.

#![allow(unsafe_code, reason = "these calls have no safe wrapper")]

#[cfg(not(unix))]
compile_error!("Coracle runs on Linux and macOS; on Windows, use WSL 2");

use std::path::{Path, PathBuf};
use std::time::Duration;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
#[path = "linux/mod.rs"]
mod system;

#[cfg(not(all(target_os = "linux", not(feature = "portable"))))]
#[path = "portable.rs"]
mod system;

pub use system::{
    IS_LINUX, MAX_OPEN_FILES, Tracker, become_expendable, confine, detach, discard,
    give_large_pieces_back, is_ephemeral, limit_unsent, memory_file, memory_limit, own_program,
    page_faults, pagemap, punch_hole, schedule, top_of_stack, trim, usage,
};

/// The resource usage of this process. Values that the system does not report are zero.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct Usage {
    /// The resident memory, including memory-backed files.
    pub memory_bytes: u64,
    pub threads: u64,
    pub open_files: u64,
}

/// Returns monotonic time, including time spent suspended.
pub fn since_boot() -> Duration {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // Use the C library, like the process's other clocks, so that tools that fake time affect all of them.
    // SAFETY: the call writes only to `time`.
    let failed = unsafe { libc::clock_gettime(system::BOOT_CLOCK, &raw mut time) };
    assert_eq!(failed, 0, "invariant: the system has this clock");
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Returns the path of the system's CA bundle, or the most common path if none exists.
pub fn authorities_file() -> PathBuf {
    const CA_BUNDLE_PATHS: [&str; 5] = [
        "/etc/ssl/certs/ca-certificates.crt",
        "/etc/pki/tls/certs/ca-bundle.crt",
        "/etc/ssl/ca-bundle.pem",
        "/etc/ssl/cert.pem",
        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    ];
    let found = CA_BUNDLE_PATHS
        .into_iter()
        .find(|path| Path::new(path).exists());
    found.unwrap_or(CA_BUNDLE_PATHS[0]).into()
}
