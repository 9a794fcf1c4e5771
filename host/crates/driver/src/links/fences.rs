//! The last generation of each link that an fsm has removed.
//!
//! Without these fences, a delayed entry would recreate the link, and its old link requests and receipts would apply
//! twice.
//!
//! A *link* is a queue of messages from an fsm to another fsm or to a webhook (a *hook*). A link's *generation*
//! increases each time it is set up again, so that stale traffic can be ignored. A message is *settled* once the sender
//! has logged its result, the *receipt*.

use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};

use super::entry::Sender;

/// The maximum number of fences per fsm. The lowest generation is evicted. Changing this changes replicated behaviour.
const MAX_FENCES: usize = 1024;

/// One end of a link.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum End {
    Outgoing(String),
    Incoming(Sender),
}

/// The highest ended generation of each link.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Fences(RedBlackTreeMapSync<End, u64>);

impl Fences {
    /// Marks `generation` and all earlier generations as ended.
    pub(super) fn raise(&mut self, end: End, generation: u64) {
        if self.admits(&end, generation) {
            self.0.insert_mut(end, generation);
        }
        if self.0.size() > MAX_FENCES
            && let Some((lowest, _)) = self.0.iter().min_by_key(|fence| fence.1)
        {
            self.0 = self.0.remove(lowest);
            debug_assert_eq!(
                self.0.size(),
                MAX_FENCES,
                "one eviction must restore the limit on fences"
            );
        }
    }

    pub(super) fn admits(&self, end: &End, generation: u64) -> bool {
        generation > self.0.get(end).copied().unwrap_or(0)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (&End, &u64)> {
        self.0.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_fence_makes_room() {
        let (mut fences, end) = (Fences::default(), |number: u64| {
            End::Outgoing(number.to_string())
        });
        (5..=MAX_FENCES as u64 + 5).for_each(|number| fences.raise(end(number), number));
        assert!(fences.admits(&end(5), 5) && !fences.admits(&end(6), 6));
    }
}
