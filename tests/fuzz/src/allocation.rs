//! Measures the peak heap usage of a closure.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::panic;
use std::sync::Once;

thread_local! {
    /// The bytes that this thread has allocated, and their peak since the measurement began.
    static IN_USE: Cell<isize> = const { Cell::new(0) };
    static PEAK: Cell<isize> = const { Cell::new(0) };
}

/// Wraps the system allocator to count bytes per thread.
struct Counting;

fn count(bytes: isize) {
    // A thread that ends frees memory after its counters are gone.
    let _ = IN_USE.try_with(|in_use| {
        let now = in_use.get() + bytes;
        in_use.set(now);
        let _ = PEAK.try_with(|peak| peak.set(peak.get().max(now)));
    });
}

#[expect(
    unsafe_code,
    reason = "every call goes to the system's allocator as it is"
)]
// SAFETY: as `System`, to which each call is handed on unchanged.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as isize);
        // SAFETY: the caller upholds the contract of `GlobalAlloc::alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as isize);
        // SAFETY: the caller upholds the contract of `GlobalAlloc::alloc_zeroed`.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        count(-(layout.size() as isize));
        // SAFETY: the caller upholds the contract of `GlobalAlloc::dealloc`.
        unsafe { System.dealloc(at, layout) }
    }

    unsafe fn realloc(&self, at: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(size as isize - layout.size() as isize);
        // SAFETY: the caller upholds the contract of `GlobalAlloc::realloc`.
        unsafe { System.realloc(at, layout, size) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Excludes the panic hook's allocations. With `RUST_BACKTRACE`, the hook loads and retains debug information, even for
/// a panic that is caught.
fn overlook_panic_reports() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let report = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            let (in_use, peak) = (IN_USE.get(), PEAK.get());
            report(panic);
            IN_USE.set(in_use);
            PEAK.set(peak);
        }));
    });
}

/// Returns the result of `work` and the peak number of additional bytes that it allocated on this thread.
pub fn peak_bytes<T>(work: impl FnOnce() -> T) -> (T, usize) {
    overlook_panic_reports();
    let before = IN_USE.get();
    PEAK.set(before);
    let result = work();
    (result, usize::try_from(PEAK.get() - before).unwrap_or(0))
}

/// Runs `work` with a limit on its peak heap usage.
///
/// # Panics
/// If the peak exceeds `bytes`.
pub fn within<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    let (result, peak) = peak_bytes(work);
    assert!(
        peak <= bytes,
        "{peak} bytes were in use at one time, {bytes} are allowed"
    );
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_in_use_at_one_time_is_counted() {
        let ((), peak) = peak_bytes(|| {
            for _ in 0..10 {
                drop(std::hint::black_box(vec![0u8; 10_000]));
            }
        });
        assert!((10_000..20_000).contains(&peak), "{peak}");
    }

    #[test]
    fn the_backtrace_of_a_panic_is_not_counted() {
        let (caught, peak) = peak_bytes(|| panic::catch_unwind(|| panic!("caught")));
        assert!(caught.is_err() && peak < 10_000, "{peak}");
    }

    #[test]
    #[should_panic(expected = "are allowed")]
    fn more_than_is_allowed_is_noticed() {
        within(1000, || drop(std::hint::black_box(vec![0u8; 1001])));
    }
}
