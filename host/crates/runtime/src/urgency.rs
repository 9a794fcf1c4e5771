//! Who goes first when the processors are busy.
//!
//! Guests may compute for as long as their fuel lasts, beside a node that has to answer at once. Linux shares the
//! processors by two numbers of each thread: its niceness says how much it gets, and the length of its turns how
//! soon. A thread that wakes up does not have to wait if its own turns are shorter than those of the thread that
//! runs. So whoever computes for long takes long turns, but rarely.
//!
//! Before version 6.12 Linux knows only the niceness.

use std::io;
use std::time::Duration;

/// How urgent the work of a thread is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Urgency {
    /// Consensus, log, network and clients.
    Node,
    /// Guests, as long as they answer soon.
    Guest,
    /// Guests that compute for long.
    Patient,
    /// Writing snapshots, for which no command waits.
    Background,
}

impl Urgency {
    /// How far it stands behind the node, as in nice(1).
    fn niceness(self) -> i32 {
        match self {
            Self::Node => 0,
            Self::Guest | Self::Patient => 5,
            Self::Background => 15,
        }
    }

    /// The length of its turns; zero: what is usual.
    fn turn(self) -> Duration {
        match self {
            Self::Node | Self::Guest | Self::Background => Duration::ZERO,
            Self::Patient => Duration::from_millis(100),
        }
    }

    /// Makes the calling thread as urgent as this.
    ///
    /// # Errors
    /// What the operating system says; nothing has changed then.
    pub fn apply(self) -> io::Result<()> {
        // The process's first thread is always the node's own.
        coracle_os::schedule(self.niceness(), self.turn())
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
