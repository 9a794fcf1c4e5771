//! Hashes the events of a run and optionally prints them. Two runs of the same seed must have the same hash.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::io::Write;

/// The stream of events of one run.
#[derive(Debug)]
pub(crate) struct Trace {
    digest: Fnv,
    events: u64,
    print: bool,
}

/// FNV-1a with 64 bits: the same everywhere, unlike the standard library's hashers.
#[derive(Debug)]
struct Fnv(u64);

impl Hasher for Fnv {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
    }
}

impl Trace {
    /// An empty stream.
    pub(crate) fn new(print: bool) -> Self {
        Self {
            digest: Fnv(0xcbf2_9ce4_8422_2325),
            events: 0,
            print,
        }
    }

    /// Records an event at the time `now`.
    pub(crate) fn note(&mut self, now: u64, what: impl Hash, text: impl FnOnce() -> String) {
        self.events += 1;
        now.hash(&mut self.digest);
        what.hash(&mut self.digest);
        if self.print {
            self.line(now, text());
        }
    }

    /// Prints text without including it in the hash.
    pub(crate) fn remark(&self, now: u64, text: impl FnOnce() -> String) {
        if self.print {
            self.line(now, text());
        }
    }

    fn line(&self, now: u64, text: impl fmt::Display) {
        let (seconds, micros) = (now / 1_000_000_000, now / 1000 % 1_000_000);
        // A closed pipe is not an error.
        let _ = writeln!(std::io::stdout(), "{seconds:4}.{micros:06} {text}");
    }

    /// Returns the hash of all events so far.
    pub(crate) fn digest(&self) -> u64 {
        self.digest.finish()
    }

    /// Returns how many events there were.
    pub(crate) fn events(&self) -> u64 {
        self.events
    }
}
