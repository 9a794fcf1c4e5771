//! Checks the process's resource limits at startup, and reports those that are too low.

use anyhow::bail;
use coracle_os::{IS_LINUX, memory_limit};
use coracle_runtime::{Engine, Paging};
use rustix::process::{Resource, getrlimit};
use tracing::{info, warn};

use crate::config::Config;

/// The tracing target. It keeps this module's former path, because operators' log filters depend on it.
const LOG_TARGET: &str = "coracle_node::server::surroundings";

/// The minimum memory at which the log caches and client requests fit in the node's own quarter.
const SMALL_BYTES: u64 = 512 << 20;

/// The number of guest memories below which the address space limits the number of fsms.
const FEW_MEMORIES: u64 = 4096;

/// The minimum resource limits. Below these, thread creation fails or the kernel kills the node without a message.
/// Images are stored in one sparse file of many terabytes.
const MIN_LIMITS: [(Resource, u64, &str, &str); 3] = [
    (Resource::Fsize, 1 << 40, "file size", "-f"),
    (
        Resource::Data,
        256 << 20,
        "memory, including thread stacks,",
        "-d",
    ),
    (Resource::As, 2 << 30, "address space", "-v"),
];

/// How the memory of the node is divided.
#[derive(Debug, Clone, Copy)]
pub(super) struct Memory {
    pub(super) guests: u64,
    /// The budget of guests and compilers together. The rest is for the node itself.
    pub(super) with_compilers: u64,
}

/// Fails if the resource limits are too low or the compiler cannot be sandboxed. Runs before any write.
pub(super) fn check(config: &Config) -> anyhow::Result<()> {
    for (resource, minimum, what, flag) in MIN_LIMITS {
        if let Some(granted) = getrlimit(resource).current.filter(|limit| *limit < minimum) {
            bail!(
                "{what} is limited to {} MiB, which is too little for a node: run `ulimit {flag} unlimited` first",
                granted >> 20
            );
        }
    }
    match (
        coracle_runtime::check_seccomp(),
        config.compiler.allow_without_seccomp || !IS_LINUX,
    ) {
        _ if config.for_author => {}
        (Ok(()), _) => {}
        (Err(error), true) => {
            warn!(
                target: LOG_TARGET, %error,
                "seccomp is unavailable: a plugin that exploits the compiler would gain this node's privileges"
            )
        }
        (Err(error), false) => bail!(
            "seccomp is unavailable ({error}), so the process that compiles plugins cannot drop its privileges. \
             Allow the system call, or if you trust all plugins, set compiler.allow_without_seccomp = true"
        ),
    }
    if let Some(seconds) = getrlimit(Resource::Cpu).current {
        warn!(
            target: LOG_TARGET, seconds,
            "CPU time is limited (ulimit -t): the kernel will kill the node when it reaches the limit"
        );
    }
    Ok(())
}

pub(super) fn memory(config: &Config) -> Memory {
    let limit = memory_limit().unwrap_or(u64::MAX);
    // This limit is per process, so it does not bound compilers and guests together.
    let data = getrlimit(Resource::Data).current.unwrap_or(u64::MAX);
    if data < limit {
        warn!(
            target: LOG_TARGET, bytes = data,
            "memory is limited (ulimit -d), and all thread stacks count toward the limit: use a cgroup instead"
        );
    }
    let with_compilers = limit - limit / 4;
    let guests = match config.limits.guest_memory_bytes {
        0 => limit.min(data) / 2,
        bytes => bytes,
    };
    info!(target: LOG_TARGET, limit, guests, with_compilers, "available bytes of memory");
    if guests > with_compilers {
        warn!(
            target: LOG_TARGET,
            "limits.guest_memory_bytes is more than 3/4 of the memory of the host or cgroup: the kernel may kill \
             the node"
        );
    } else if limit < SMALL_BYTES {
        warn!(
            target: LOG_TARGET, "the host or cgroup has less than {} MiB of memory: lower storage.cache_bytes",
            SMALL_BYTES >> 20
        );
    }
    Memory {
        guests,
        with_compilers,
    }
}

/// Logs the platform limitations that the engine detected.
pub(super) fn report(engine: &Engine) {
    match engine.paging() {
        Paging::Tracked => {}
        Paging::Shared => info!(
            target: LOG_TARGET,
            "large fsms will pause longer for snapshots: tracking their memory writes requires Linux 6.7 and the \
             userfaultfd system call"
        ),
        Paging::Copied => warn!(
            target: LOG_TARGET,
            "large fsms will be slow: sharing pages between their memory images requires Linux 5.14, 4 KiB pages, \
             /proc, and an fallocate that punches holes"
        ),
    }
    let memories = engine.memories();
    if memories < FEW_MEMORIES {
        warn!(
            target: LOG_TARGET,
            "there is little address space (ulimit -v): only {memories} guest memories of 4 GiB fit, and an fsm \
             that serves queries needs two. Fsms that do not fit will wait"
        );
    }
}
