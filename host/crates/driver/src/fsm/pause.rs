//! Whether an operator has paused an fsm.
//!
//! A paused fsm calls its plugin for no command, message or timer. It still answers queries and retries, and applies
//! all other entries, such as checkpoints and upgrades. Upgrades, rollbacks and restores never end a pause.

use serde::{Deserialize, Serialize};

/// The encoded session record `Ended(0)`, which has no effect, and the tag of a [`Pause`].
const RECORD_PREFIX: [u8; 4] = [0, 0, 0, 23];

/// An fsm's pause, which is part of its replicated state. New variants go to the end.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pause {
    /// The fsm has never been paused.
    #[default]
    Never,
    Paused,
    /// The last pause ended at this time, in nanoseconds since the Unix epoch.
    Resumed(u64),
}

impl Pause {
    pub fn is_paused(self) -> bool {
        self == Self::Paused
    }

    /// Returns the time at which the last pause ended, or 0 if none has.
    pub fn resumed_at(self) -> u64 {
        match self {
            Self::Resumed(time) => time,
            Self::Never | Self::Paused => 0,
        }
    }

    /// Begins or ends a pause at `time`. Resuming an fsm that is not paused changes nothing.
    pub(super) fn set(&mut self, is_paused: bool, time: u64) {
        if is_paused {
            *self = Self::Paused;
        } else if self.is_paused() {
            *self = Self::Resumed(time);
        }
    }

    /// Keeps the end of the last pause in the past if an operator has set the group's time back to `time`.
    pub(super) fn follow_time(&mut self, time: u64) {
        if let Self::Resumed(resumed) = self {
            *resumed = time.min(*resumed);
        }
    }

    /// Returns the record for a snapshot. An fsm that has never been paused has none.
    pub(super) fn encode(self) -> Option<Vec<u8>> {
        (self != Self::Never).then(|| {
            postcard::to_stdvec(&(RECORD_PREFIX, self))
                .expect("invariant: serializing to memory cannot fail")
        })
    }

    /// Returns `None` for any other record.
    pub(super) fn decode(record: &[u8]) -> Option<Self> {
        postcard::from_bytes(record.strip_prefix(&RECORD_PREFIX)?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::super::label::Label;
    use super::*;

    #[test]
    fn a_pause_has_its_golden_bytes() {
        assert_eq!(Pause::Never.encode(), None);
        assert_eq!(Label::decode(&Pause::Paused.encode().unwrap()), None);
        coracle_golden::check(
            "golden/pause.v1.hex",
            &[("paused", Pause::Paused), ("resumed", Pause::Resumed(300))],
            |pause| pause.encode().unwrap(),
            |bytes| Pause::decode(bytes).unwrap(),
        );
    }

    #[test]
    fn only_the_end_of_a_pause_is_dated_and_never_in_the_future() {
        let mut pause = Pause::Never;
        pause.set(false, 5);
        assert_eq!(pause, Pause::Never);
        for (is_paused, time) in [(true, 6), (false, 7), (false, 8)] {
            pause.set(is_paused, time);
        }
        pause.follow_time(9);
        assert_eq!(pause.resumed_at(), 7);
        pause.follow_time(3);
        assert_eq!(pause.resumed_at(), 3);
    }
}
