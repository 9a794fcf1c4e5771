//! Simulated event watchers. Each resumes from its cursor on any node. Some pause until their events have been
//! discarded.

use coracle_driver::events::{FeedError, Start};
use coracle_proto::{GroupId, NodeId};

use crate::invariants::Check;
use crate::world::World;

/// The topic prefixes of each watcher, and the number of polls per thousand in which it reads.
const KINDS: [(&[&str], u64); 4] = [
    (&[], 500),
    (&["jobs", "on_"], 100),
    (&["news/", "rang"], 20),
    (&[], 5),
];

#[derive(Debug)]
pub(super) struct Watcher {
    topics: Vec<String>,
    per_mille: u64,
    /// The node and group being watched, and the position to resume from.
    place: Option<(NodeId, GroupId, Start)>,
}

impl Watcher {
    pub(super) fn all() -> Vec<Self> {
        let watcher = |(topics, per_mille): (&[&str], u64)| Self {
            topics: topics.iter().map(|topic| (*topic).to_owned()).collect(),
            per_mille,
            place: None,
        };
        KINDS.map(watcher).into()
    }
}

impl World {
    pub(super) fn watch(&mut self) -> Check {
        let mut watchers = std::mem::take(&mut self.methods.watchers);
        for watcher in &mut watchers {
            if self.methods.random.chance(watcher.per_mille) {
                self.read_on(watcher)?;
            }
        }
        self.methods.watchers = watchers;
        Ok(())
    }

    fn read_on(&mut self, watcher: &mut Watcher) -> Check {
        let place = watcher.place.take();
        let Some((mut node, group, start)) =
            place.filter(|position| self.invariants.is_wanted(position.1))
        else {
            // Start from an index, as a client does after a query.
            let start =
                |world: &Self, group| Start::Index(world.invariants.committed_entries(group));
            let (node, group) = (self.pick_node(), self.pick_fsm());
            watcher.place = group.map(|group| (node, group, start(self, group)));
            return Ok(());
        };
        if self.methods.random.chance(300) {
            node = self.pick_node();
        }
        let (what, next) = match self.read_events((node, group), start, &watcher.topics)? {
            Some((Ok(page), _)) => {
                self.trace
                    .note(self.now, (18, node, page.next.number()), || {
                        format!("a watcher is at {} of {node}", page.next)
                    });
                // The stream may break after any event, and the watcher may resume from the index of a query.
                let next = match self.methods.random.below(4) {
                    0 if !page.events.is_empty() => {
                        Start::After(self.methods.random.pick(&page.events).0)
                    }
                    1 if !page.has_more => Start::Index(page.next.index()),
                    _ => Start::After(page.next),
                };
                ("pages of events", next)
            }
            Some((Err(FeedError::Reset), _)) => ("watcher reset", Start::Now),
            Some((Err(FeedError::Compacted), _)) => ("watcher behind the oldest event", Start::Now),
            Some((Err(FeedError::Behind(_)), _)) => ("watcher ahead of a replica", start),
            _ => ("watcher without a replica", start),
        };
        self.count(what);
        watcher.place = Some((node, group, next));
        Ok(())
    }
}
