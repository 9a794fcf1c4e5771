//! What the machine, a container or a service manager grants this process. What is less than a node wants is found at the
//! start, and named.

use anyhow::bail;
use coracle_os::{IS_LINUX, memory_limit};
use coracle_runtime::{Engine, Paging};
use rustix::process::{Resource, getrlimit};
use tracing::{info, warn};

use crate::config::Config;

/// With less, the caches of the log and the requests of clients do not fit into the quarter that is the node's own.
const SMALL_BYTES: u64 = 512 << 20;

/// With addresses for fewer memories, they are what limits the number of fsms.
const FEW_MEMORIES: u64 = 4096;

/// With less the node gets no threads, or the kernel ends it without a word. Images live in one sparse file of many terabytes.
const LEAST: [(Resource, u64, &str, &str); 3] = [
    (Resource::Fsize, 1 << 40, "the size of files", "-f"),
    (Resource::Data, 256 << 20, "memory, with all stacks,", "-d"),
    (Resource::As, 2 << 30, "address space", "-v"),
];

/// How the memory of the node is divided.
#[derive(Debug, Clone, Copy)]
pub(super) struct Memory {
    pub(super) guests: u64,
    /// For them and the compilers. The rest is the node's own.
    pub(super) with_compilers: u64,
}

/// Refuses a place where no plugin could be compiled, before anything is written.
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
    // It holds for each process by itself, so not for compilers and guests together.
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

/// Names what the engine has found.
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
