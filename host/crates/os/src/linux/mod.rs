//! The Linux implementation.

mod allocator;
mod cgroup;
mod mounts;
mod pages;
mod seccomp;
mod tracker;
mod usage;

use std::io;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::time::Duration;

use rustix::process::{Signal, getpid, getpriority_process, set_parent_process_death_signal};

pub use allocator::{give_large_pieces_back, trim};
pub use cgroup::memory_limit;
pub use mounts::is_ephemeral;
pub use pages::{detach, discard, memory_file, page_faults, pagemap, punch_hole, top_of_stack};
pub use seccomp::confine;
pub use tracker::Tracker;
pub use usage::usage;

/// Whether the Linux implementation is in use. Only then does a failure to confine or limit a process indicate a
/// problem with the environment.
pub const IS_LINUX: bool = true;

/// The platform's cap on the open file limit, in addition to the hard limit.
pub const MAX_OPEN_FILES: u64 = u64::MAX;

pub(crate) const BOOT_CLOCK: libc::clockid_t = libc::CLOCK_BOOTTIME;

/// Returns a path to the running executable, which works even if an upgrade has replaced the file.
pub fn own_program() -> io::Result<PathBuf> {
    Ok("/proc/self/exe".into())
}

/// Makes this process die with its parent thread, and makes it the OOM killer's first choice.
pub fn become_expendable() -> io::Result<()> {
    // Ask the kernel to kill this process first when memory runs out. A failure is harmless.
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    Ok(set_parent_process_death_signal(Some(Signal::KILL))?)
}

/// Sets the calling thread's niceness relative to the main thread, and its time slice. A zero `turn` selects the
/// default slice.
pub fn schedule(niceness: i32, turn: Duration) -> io::Result<()> {
    let first = getpriority_process(Some(getpid()))?;
    // SAFETY: all of its fields are numbers, for which zero is a value.
    let mut attributes: libc::sched_attr = unsafe { std::mem::zeroed() };
    attributes.size = size_of::<libc::sched_attr>() as u32;
    attributes.sched_policy = libc::SCHED_OTHER as u32;
    attributes.sched_nice = (first + niceness).min(19);
    attributes.sched_runtime = turn.as_nanos() as u64;
    let (this_thread, attributes) = (0, &raw const attributes);
    // SAFETY: the attributes live until the call is over, and say how long they are.
    match unsafe { libc::syscall(libc::SYS_sched_setattr, this_thread, attributes, 0) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Limits the unsent bytes that the kernel buffers for a TCP connection. Bytes in flight do not count.
pub fn limit_unsent(socket: &impl AsFd, bytes: u32) -> io::Result<()> {
    socket2::SockRef::from(socket).set_tcp_notsent_lowat(bytes)
}

/// Parses the number after `name` in a line such as `MemTotal: 16303428 kB`.
fn field(text: &str, name: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}
