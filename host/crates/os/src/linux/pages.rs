//! Pages that a file in memory shares with private mappings of it.

use std::ffi::c_void;
use std::fs::File;
use std::io;

use rustix::fs::{FallocateFlags, MemfdFlags, fallocate, memfd_create};
use rustix::mm::{Advice, madvise};
use rustix::process::{Resource, getrlimit};

/// A file of zeros that is nowhere but in memory, of which it takes only what is written.
pub fn memory_file(name: &str, len: u64) -> io::Result<File> {
    // The kernel would end the process.
    if getrlimit(Resource::Fsize)
        .current
        .is_some_and(|it| it < len)
    {
        let remedy = "the size of files is limited; run `ulimit -f unlimited` first";
        return Err(io::Error::other(remedy));
    }
    let file = File::from(memfd_create(name, MemfdFlags::CLOEXEC)?);
    file.set_len(len)?;
    Ok(file)
}

/// Gives these bytes of a file back. They are zeros afterwards.
pub fn punch_hole(file: &File, at: u64, len: u64) -> io::Result<()> {
    let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    Ok(fallocate(file, flags, at, len)?)
}

/// The state of each page of this process, in eight bytes.
pub fn pagemap() -> io::Result<File> {
    File::open("/proc/self/pagemap")
}

/// Gives up a mapping's own copies of whole pages. They are those of its file again, or zeros.
///
/// # Safety
/// The addresses must be the caller's, and nobody may use them meanwhile.
pub unsafe fn discard(start: *mut c_void, len: usize) -> io::Result<()> {
    // SAFETY: the caller has promised it.
    Ok(unsafe { madvise(start, len, Advice::LinuxDontNeed) }?)
}

/// Has a mapping take its own copies of whole pages. No byte changes.
///
/// # Safety
/// The addresses must be the caller's.
pub unsafe fn detach(start: *mut c_void, len: usize) -> io::Result<()> {
    // SAFETY: the caller has promised it.
    Ok(unsafe { madvise(start, len, Advice::LinuxPopulateWrite) }?)
}

/// How often the kernel has had to give this thread a page, or to let it write to one.
pub fn page_faults() -> u64 {
    // SAFETY: all of its fields are numbers, for which zero is a value.
    let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
    // SAFETY: this is what the call writes to. If it fails, the count stays zero.
    unsafe { libc::getrusage(libc::RUSAGE_THREAD, &raw mut usage) };
    usage.ru_minflt as u64
}

/// The stack of the first thread lies at the end of the address space.
pub fn top_of_stack() -> Option<u64> {
    let maps = std::fs::read_to_string("/proc/self/maps").ok()?;
    let stack = maps.lines().find(|line| line.ends_with("[stack]"))?;
    u64::from_str_radix(stack.split_once('-')?.0, 16).ok()
}
