//! Keeps a sweep running when a run would abort the process.
//!
//! On a damaged log, redb can panic while unwinding from another panic, which aborts the process. That is safe for a
//! real node, but must not end a sweep.

use std::cell::{Cell, RefCell};
use std::panic::{self, resume_unwind};
use std::sync::mpsc::{Sender, channel};
use std::thread;

use crate::invariants::{Violation, violated};

/// The stack size of a run's thread.
const STACK_BYTES: usize = 16 << 20;

thread_local! {
    /// The channel on which this thread reports that it is permanently parked in a panic.
    static STUCK: RefCell<Option<Sender<CutShort>>> = const { RefCell::new(None) };

    /// Whether a disk of the run on this thread was given a fault.
    static HARMED: Cell<bool> = const { Cell::new(false) };
}

/// A run in which the storage engine would have aborted the process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("cut short by the log's engine, which would have ended a node")]
pub struct CutShort {
    harmed: bool,
}

impl CutShort {
    /// Succeeds if a disk fault was injected before the abort. Any other abort is a violation.
    pub fn explained(self) -> Result<(), Violation> {
        match self.harmed {
            true => Ok(()),
            false => violated("no panic", "the log's engine panics on sound disks"),
        }
    }
}

/// Records whether the run on this thread has injected a disk fault.
pub(crate) fn set_harmed(harmed: bool) {
    HARMED.set(harmed);
}

/// Installs a panic hook that optionally silences panics, and parks a thread that would abort the process.
pub fn prepare(silent: bool) {
    let told = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        if !silent {
            told(panic);
        }
        if !coracle_log::engine_cannot_unwind() {
            return;
        }
        let harmed = HARMED.get();
        if let Some(stuck) = STUCK.take()
            && stuck.send(CutShort { harmed }).is_ok()
        {
            loop {
                thread::park();
            }
        }
    }));
}

/// Runs the work, and converts a panic into a violation.
pub(crate) fn without_panic<T>(
    work: impl FnOnce() -> Result<T, Violation>,
) -> Result<T, Violation> {
    panic::catch_unwind(panic::AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(|&text| text.into()));
        Err(Violation {
            invariant: "no panic",
            detail: text.unwrap_or_default(),
        })
    })
}

/// Runs the work on its own thread. Returns an error if redb would have aborted the process.
pub fn survive<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, CutShort> {
    let (stuck, ended) = channel();
    let run = move || {
        STUCK.set(Some(stuck));
        work()
    };
    let thread = thread::Builder::new().stack_size(STACK_BYTES).spawn(run);
    let thread = thread.expect("the system has room for one more thread");
    match ended.recv() {
        Ok(cut_short) => Err(cut_short),
        // The thread has exited and dropped the sender.
        Err(_) => Ok(thread.join().unwrap_or_else(|panic| resume_unwind(panic))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_that_was_cut_short_is_explained_by_a_fault_of_a_disk_and_by_nothing_else() {
        assert_eq!(CutShort { harmed: true }.explained(), Ok(()));
        let violation = CutShort { harmed: false }.explained().unwrap_err();
        assert_eq!(violation.invariant, "no panic");
    }
}
