//! Memory-backed files and their copy-on-write mappings.

use std::ffi::c_void;
use std::fs::File;
use std::io;

use rustix::fs::{FallocateFlags, MemfdFlags, fallocate, memfd_create};
use rustix::mm::{Advice, madvise};
use rustix::process::{Resource, getrlimit};

/// Creates a sparse, zero-filled file in memory. Only written pages use memory.
pub fn memory_file(name: &str, len: u64) -> io::Result<File> {
    // Check the file size limit first, because exceeding it would kill the process with `SIGXFSZ`.
    if getrlimit(Resource::Fsize)
        .current
        .is_some_and(|limit| limit < len)
    {
        let remedy = "the process's file size limit is too low; run `ulimit -f unlimited` first";
        return Err(io::Error::other(remedy));
    }
    let file = File::from(memfd_create(name, MemfdFlags::CLOEXEC)?);
    file.set_len(len)?;
    Ok(file)
}

/// Deallocates a range of a file, which then reads as zeros.
pub fn punch_hole(file: &File, at: u64, len: u64) -> io::Result<()> {
    let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    Ok(fallocate(file, flags, at, len)?)
}

/// Opens the process's page map, which has eight bytes of state per page.
pub fn pagemap() -> io::Result<File> {
    File::open("/proc/self/pagemap")
}

/// Discards a mapping's private pages, which revert to the file's contents or to zeros.
///
/// # Safety
/// The caller must own the address range, and the range must not be accessed during the call.
pub unsafe fn discard(start: *mut c_void, len: usize) -> io::Result<()> {
    // SAFETY: the caller has promised it.
    Ok(unsafe { madvise(start, len, Advice::LinuxDontNeed) }?)
}

/// Forces a mapping to make private copies of its pages, without changing their contents.
///
/// # Safety
/// The caller must own the address range.
pub unsafe fn detach(start: *mut c_void, len: usize) -> io::Result<()> {
    // SAFETY: the caller has promised it.
    Ok(unsafe { madvise(start, len, Advice::LinuxPopulateWrite) }?)
}

/// Returns the number of page faults of the calling thread.
pub fn page_faults() -> u64 {
    // SAFETY: all of its fields are numbers, for which zero is a value.
    let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
    // SAFETY: this is what the call writes to. If it fails, the count stays zero.
    unsafe { libc::getrusage(libc::RUSAGE_THREAD, &raw mut usage) };
    (usage.ru_minflt + usage.ru_majflt) as u64
}

/// Returns the start address of the main thread's stack mapping, which is near the end of the address space.
pub fn top_of_stack() -> Option<u64> {
    let maps = std::fs::read_to_string("/proc/self/maps").ok()?;
    let stack = maps.lines().find(|line| line.ends_with("[stack]"))?;
    u64::from_str_radix(stack.split_once('-')?.0, 16).ok()
}
