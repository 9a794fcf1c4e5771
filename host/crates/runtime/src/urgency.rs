//! The scheduling priorities of a node's threads.
//!
//! Guests may compute until their fuel runs out, while the node must respond promptly. In Linux, a thread's niceness
//! sets its share of the CPU, and its time slice sets its latency: a waking thread preempts one with a longer slice.
//! Long computations therefore get long but infrequent slices.
//!
//! Before version 6.12, Linux supports only the niceness.

use std::io;
use std::time::Duration;

/// The scheduling priority of a thread.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Urgency {
    /// Consensus, log, network and clients.
    Node,
    /// Short guest calls.
    Guest,
    /// Long-running guest calls.
    Patient,
    /// Writing snapshots, for which no command waits.
    Background,
}

impl Urgency {
    /// Returns the niceness relative to the node, as in nice(1).
    fn niceness(self) -> i32 {
        match self {
            Self::Node => 0,
            Self::Guest | Self::Patient => 5,
            Self::Background => 15,
        }
    }

    /// Returns the time slice, or zero for the default.
    fn time_slice(self) -> Duration {
        match self {
            Self::Node | Self::Guest | Self::Background => Duration::ZERO,
            Self::Patient => Duration::from_millis(100),
        }
    }

    /// Applies this priority to the calling thread.
    ///
    /// # Errors
    /// Returns the operating system's error, in which case nothing has changed.
    pub fn apply(self) -> io::Result<()> {
        // The niceness is relative to the main thread, which always has the node's priority.
        coracle_os::schedule(self.niceness(), self.time_slice())
    }
}

#[cfg(test)]
mod tests {
    use rustix::process::getpriority_process;

    use super::*;

    #[test]
    fn a_guests_thread_starts_others_that_are_no_less_urgent() {
        let niceness = || getpriority_process(None).expect("a thread knows its niceness");
        let node = niceness();
        let begun = std::thread::spawn(move || {
            Urgency::Guest
                .apply()
                .expect("one may always be less urgent");
            let next = std::thread::spawn(move || {
                Urgency::Guest.apply().expect("nothing changes");
                niceness()
            });
            (niceness(), next.join().expect("it ends"))
        });
        let guest = (node + 5).min(19);
        assert_eq!(begun.join().expect("it ends"), (guest, guest));
    }
}
