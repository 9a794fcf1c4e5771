//! Dirty page tracking with userfaultfd, available since Linux 6.7.
//!
//! Without it, the kernel must check every mapped page for a private copy, which takes 20 ms instead of 2 ms for 1600
//! MB.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::{AsFd, AsRawFd as _, OwnedFd};

use linux_raw_sys::general::{
    PAGE_IS_WRITTEN, PM_SCAN_CHECK_WPASYNC, PM_SCAN_WP_MATCHING, UFFD_API, UFFD_FEATURE_WP_ASYNC,
    UFFD_USER_MODE_ONLY, UFFDIO_REGISTER_MODE_WP, page_region, pm_scan_arg, uffdio_api,
    uffdio_range, uffdio_register, uffdio_writeprotect,
};
use linux_raw_sys::ioctl::{UFFDIO_API, UFFDIO_REGISTER};
use rustix::mm::{UserfaultfdFlags, userfaultfd};

/// The ioctl that scans a range of `/proc/self/pagemap`.
const PAGEMAP_SCAN: u32 = 0xc060_6610;

/// The ioctl that write-protects a registered range.
const UFFDIO_WRITEPROTECT: u32 = 0xc018_aa06;
const UFFDIO_WRITEPROTECT_MODE_WP: u64 = 1;

/// The maximum number of dirty ranges returned per scan.
const MAX_RANGES_PER_SCAN: usize = 512;

#[derive(Debug)]
pub struct Tracker {
    faults: OwnedFd,
    pagemap: File,
}

impl Tracker {
    pub fn new() -> io::Result<Self> {
        let pagemap = super::pagemap()?;
        let unprivileged = UserfaultfdFlags::from_bits_retain(UFFD_USER_MODE_ONLY);
        // SAFETY: with the feature below the kernel resolves each fault by itself, and no byte changes.
        let faults = unsafe { userfaultfd(UserfaultfdFlags::CLOEXEC | unprivileged) }?;
        let mut api = uffdio_api {
            api: UFFD_API.into(),
            features: UFFD_FEATURE_WP_ASYNC.into(),
            ioctls: 0,
        };
        // SAFETY: this is the argument of that request.
        unsafe { call_ioctl(&faults, UFFDIO_API, &mut api) }?;
        Ok(Self { faults, pagemap })
    }

    /// Starts tracking writes to a page-aligned range. Tracking ends for pages that are remapped.
    pub fn track(&self, addresses: Range<usize>) -> io::Result<()> {
        if addresses.is_empty() {
            return Ok(());
        }
        let mut register = uffdio_register {
            range: uffdio_range {
                start: addresses.start as u64,
                len: addresses.len() as u64,
            },
            mode: UFFDIO_REGISTER_MODE_WP.into(),
            ioctls: 0,
        };
        // SAFETY: this is the argument of that request, which changes no byte.
        unsafe { call_ioctl(&self.faults, UFFDIO_REGISTER, &mut register) }?;
        // A scan could also protect the pages, but older kernels skip ranges that have no page table yet.
        let mut protect = uffdio_writeprotect {
            range: register.range,
            mode: UFFDIO_WRITEPROTECT_MODE_WP,
        };
        // SAFETY: this is the argument of that request, which changes no byte.
        unsafe { call_ioctl(&self.faults, UFFDIO_WRITEPROTECT, &mut protect) }.map(drop)
    }

    /// Returns the dirty address ranges in ascending order. With `forget`, also marks them clean.
    pub fn written(&self, addresses: Range<usize>, forget: bool) -> io::Result<Vec<Range<usize>>> {
        let none = page_region {
            start: 0,
            end: 0,
            categories: 0,
        };
        let (mut runs, mut found) = (Vec::new(), [none; MAX_RANGES_PER_SCAN]);
        let mut start = addresses.start as u64;
        let end = start + addresses.len() as u64;
        while start < end {
            let mut scan = pm_scan_arg {
                size: size_of::<pm_scan_arg>() as u64,
                flags: (PM_SCAN_CHECK_WPASYNC | if forget { PM_SCAN_WP_MATCHING } else { 0 })
                    .into(),
                start,
                end,
                walk_end: 0,
                vec: found.as_mut_ptr().expose_provenance() as u64,
                vec_len: MAX_RANGES_PER_SCAN as u64,
                max_pages: 0,
                category_inverted: 0,
                category_mask: PAGE_IS_WRITTEN.into(),
                category_anyof_mask: 0,
                return_mask: PAGE_IS_WRITTEN.into(),
            };
            // SAFETY: this is the argument of that request, and it points to as many regions as it says.
            let count = unsafe { call_ioctl(&self.pagemap, PAGEMAP_SCAN, &mut scan) }?;
            runs.extend(
                found[..count]
                    .iter()
                    .map(|region| region.start as usize..region.end as usize),
            );
            start = scan.walk_end;
        }
        Ok(runs)
    }
}

/// Performs an ioctl.
///
/// # Safety
/// `argument` must be the structure that the kernel expects for `request`.
unsafe fn call_ioctl<T>(file: impl AsFd, request: u32, argument: &mut T) -> io::Result<usize> {
    let (file, argument) = (file.as_fd().as_raw_fd(), std::ptr::from_mut(argument));
    // SAFETY: the caller has promised it.
    let result = unsafe { libc::ioctl(file, request as libc::Ioctl, argument) };
    usize::try_from(result).map_err(|_| io::Error::last_os_error())
}
