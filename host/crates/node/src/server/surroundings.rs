//! Checks the process's resource limits at startup, and reports those that are too low.

use anyhow::bail;
use coracle_os::{IS_LINUX, memory_limit};
use coracle_runtime::{Engine, Paging};
use rustix::process::{Resource, getrlimit};
use tracing::{info, warn};

use crate::config::Config;

/// The minimum memory at which the log caches and client requests fit in the node's own quarter.
const SMALL_BYTES: u64 = 512 << 20;

/// The number of guest memories below which the address space limits the number of fsms.
const FEW_MEMORIES: u64 = 4096;

/// The minimum resource limits. Below these, thread creation fails or the kernel kills the node without a message.
/// Images are stored in one sparse file of many terabytes.
const LEAST: [(Resource, u64, &str, &str); 3] = [
    (Resource::Fsize, 1 << 40, "the size of files", "-f"),
    (Resource::Data, 256 << 20, "memory, with all stacks,", "-d"),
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
    for (resource, least, what, flag) in LEAST {
        if let Some(granted) = getrlimit(resource).current.filter(|it| *it < least) {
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
            warn!(%error, "there is no seccomp: a plugin that takes its compiler over has the rights of this node")
        }
        (Err(error), false) => bail!(
            "there is no seccomp here ({error}), so the process that compiles plugins cannot give up its rights. Allow \
             the system call, or if you trust all plugins, set compiler.allow_without_seccomp = true"
        ),
    }
    if let Some(seconds) = getrlimit(Resource::Cpu).current {
        warn!(
            seconds,
            "processor time is limited (ulimit -t): the kernel ends the node when it has used so much"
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
            bytes = data,
            "memory is limited (ulimit -d), and the stacks of all threads count: prefer a cgroup"
        );
    }
    let with_compilers = limit - limit / 4;
    let guests = match config.limits.guest_memory_bytes {
        0 => limit.min(data) / 2,
        bytes => bytes,
    };
    info!(limit, guests, with_compilers, "bytes of memory");
    if guests > with_compilers {
        warn!(
            "limits.guest_memory_bytes is more than 3/4 of the memory of the machine or cgroup: the kernel may end the node"
        );
    } else if limit < SMALL_BYTES {
        warn!(
            "the machine or cgroup has less than {} MiB of memory: lower storage.cache_bytes",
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
            "large fsms pause longer than they need to: the kernel does not track their writes, which takes Linux 6.7 and the system call userfaultfd"
        ),
        Paging::Copied => warn!(
            "large fsms are slow: their images cannot share pages, which takes Linux 5.14, pages of 4 KiB, /proc, and fallocate that punches holes"
        ),
    }
    let memories = engine.memories();
    if memories < FEW_MEMORIES {
        warn!(
            "there is little address space (ulimit -v): it is enough for {memories} memories of 4 GiB, and an fsm that is queried needs two. Other fsms wait"
        );
    }
}
