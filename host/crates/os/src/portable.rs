//! The fallback for any Unix, without page sharing or system call filtering.

use std::ffi::c_void;
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::Usage;

pub const IS_LINUX: bool = false;

/// The cap on the open file limit. macOS reports an unlimited hard limit, but refuses a soft limit above this.
pub const MAX_OPEN_FILES: u64 = 10_240;

/// The monotonic clock, which on macOS includes time spent asleep.
pub(crate) const BOOT_CLOCK: libc::clockid_t = libc::CLOCK_MONOTONIC;

fn unsupported<T>() -> io::Result<T> {
    Err(io::ErrorKind::Unsupported.into())
}

pub fn memory_file(_name: &str, _len: u64) -> io::Result<File> {
    unsupported()
}

pub fn punch_hole(_: &File, _at: u64, _len: u64) -> io::Result<()> {
    unsupported()
}

pub fn pagemap() -> io::Result<File> {
    unsupported()
}

/// # Safety
/// As on Linux.
pub unsafe fn discard(_: *mut c_void, _len: usize) -> io::Result<()> {
    unsupported()
}

/// # Safety
/// As on Linux.
pub unsafe fn detach(_: *mut c_void, _len: usize) -> io::Result<()> {
    unsupported()
}

/// An uninhabited type, because dirty page tracking is unsupported.
#[derive(Debug)]
pub enum Tracker {}

impl Tracker {
    pub fn new() -> io::Result<Self> {
        unsupported()
    }

    pub fn track(&self, _: Range<usize>) -> io::Result<()> {
        match *self {}
    }

    pub fn written(&self, _: Range<usize>, _forget: bool) -> io::Result<Vec<Range<usize>>> {
        match *self {}
    }
}

/// Returns 0, because pages are copied eagerly and writes cause no copy-on-write faults.
pub fn page_faults() -> u64 {
    0
}

pub fn top_of_stack() -> Option<u64> {
    None
}

pub fn confine() -> io::Result<()> {
    unsupported()
}

/// Does nothing. An orphaned compiler process exits when it replies or reaches its time limit.
pub fn become_expendable() -> io::Result<()> {
    Ok(())
}

/// Does nothing, because niceness applies to the whole process.
pub fn schedule(_niceness: i32, _turn: Duration) -> io::Result<()> {
    Ok(())
}

pub fn own_program() -> io::Result<PathBuf> {
    std::env::current_exe()
}

/// Does nothing, so only the socket's buffer size limits unsent data.
pub fn limit_unsent(_: &impl AsFd, _bytes: u32) -> io::Result<()> {
    Ok(())
}

pub fn memory_limit() -> Option<u64> {
    // SAFETY: it only answers a number.
    let number = |name| u64::try_from(unsafe { libc::sysconf(name) }).ok();
    number(libc::_SC_PHYS_PAGES)?.checked_mul(number(libc::_SC_PAGESIZE)?)
}

pub fn usage() -> Usage {
    Usage {
        open_files: fs::read_dir("/dev/fd").map_or(0, |entries| entries.count() as u64),
        ..Usage::default()
    }
}

pub fn give_large_pieces_back() {}

pub fn trim() {}

/// Returns false, because only Linux gives services private temporary directories.
pub fn is_ephemeral(_: &Path) -> bool {
    false
}
