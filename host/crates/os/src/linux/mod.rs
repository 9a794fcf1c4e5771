//! The way of Linux.

mod allocator;
mod cgroup;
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
pub use pages::{detach, discard, memory_file, page_faults, pagemap, punch_hole, top_of_stack};
pub use seccomp::confine;
pub use tracker::Tracker;
pub use usage::usage;

/// Whether this way is taken. Only then is it a fault of the surroundings if a process cannot be confined or limited.
pub const IS_LINUX: bool = true;

/// The most open files that a process may ask for, beside its hard limit.
pub const MAX_OPEN_FILES: u64 = u64::MAX;

pub(crate) const BOOT_CLOCK: libc::clockid_t = libc::CLOCK_BOOTTIME;

/// The file of this program, also if a newer release has replaced it since the start.
pub fn own_program() -> io::Result<PathBuf> {
    Ok("/proc/self/exe".into())
}

/// Has this process end with the thread that started it, and before any other if memory runs out.
pub fn become_expendable() -> io::Result<()> {
    // Not needed for safety.
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    Ok(set_parent_process_death_signal(Some(Signal::KILL))?)
}

/// Makes the calling thread so much nicer than the first one of the process, with turns of this length; zero: the usual.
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

/// Limits what waits in the kernel to be sent on a TCP connection, but not what is on its way.
pub fn limit_unsent(socket: &impl AsFd, bytes: u32) -> io::Result<()> {
    socket2::SockRef::from(socket).set_tcp_notsent_lowat(bytes)
}

/// `MemTotal:       16303428 kB`
fn field(text: &str, name: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}
