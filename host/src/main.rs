//! The one binary: node and command line.

use std::process::ExitCode;

fn main() -> ExitCode {
    // The node starts this program once more for each plugin that has to be compiled.
    if std::env::args_os()
        .nth(1)
        .is_some_and(|word| word == coracle_runtime::COMPILE)
    {
        return coracle_runtime::serve_compiler();
    }
    give_memory_back();
    coracle::cli::main()
}

/// Has large pieces of memory go back to the system as soon as they are free. The C library would keep them
/// for later, and a node would stay as large as its clients and guests have once made it.
#[allow(unsafe_code, reason = "there is no other way to tell the C library")]
fn give_memory_back() {
    const LARGE_BYTES: i32 = 128 << 10;
    // With less, the memory of each batch would be given back and fetched again.
    const KEPT_BYTES: i32 = 2 << 20;
    // SAFETY: it sets numbers, and no other thread runs yet.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, LARGE_BYTES);
        libc::mallopt(libc::M_TRIM_THRESHOLD, KEPT_BYTES);
    }
}
