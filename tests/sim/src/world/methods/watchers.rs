//! Watchers. Each goes on from where it was, at any node, and some stay away for so long that their events are gone.

use coracle_driver::events::{FeedError, Start};
use coracle_proto::{GroupId, NodeId};

use crate::invariants::Check;
use crate::world::World;

/// The beginnings of the topics of each watcher, and at how many looks in a thousand it reads.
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
    /// What it watches, where, and from where on.
    place: Option<(NodeId, GroupId, Start)>,
}

impl Watcher {
    pub(super) fn all() -> Vec<Self> {
        let watcher = |(topics, per_mille): (&[&str], u64)| Self {
            topics: topics.iter().map(|it| (*it).to_owned()).collect(),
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
        let Some((mut node, group, start)) = place.filter(|it| self.invariants.is_wanted(it.1))
        else {
            // As after a query.
            let start = |it: &Self, group| Start::Index(it.invariants.committed_entries(group));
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
                // Its stream may break behind any event, and it may go on from a query.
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
