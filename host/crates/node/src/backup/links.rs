//! Which fsms a backup has to take together, and whether their states form a consistent cut
//! (docs/operators/backups-links.md).
//!
//! A *link* is a queue on which an fsm sends messages to one receiver. A *cut* is a set of states of fsms that exchange
//! messages. It is *consistent* if restoring the states together neither loses nor duplicates a message. A *held* link
//! is paused until an operator resumes it, because one side may have reverted to an earlier state.

use std::collections::{BTreeMap, BTreeSet};

use coracle_backup::LinkRecord;
use coracle_driver::SnapshotReader;
pub(crate) use coracle_driver::directory::QUEUE_OVERSHOOT;
use coracle_driver::fsm::read_links;
use coracle_driver::links::{Incoming, LinkState, Sender, Span};

/// The link endpoints in one fsm's state, without the messages.
#[derive(Debug, Default)]
pub struct Ends {
    pub outgoing: BTreeMap<String, Queue>,
    pub incoming: BTreeMap<Sender, Incoming>,
    highest_generation: u64,
}

/// The sender's end of a link.
#[derive(Debug)]
pub struct Queue {
    pub backlog: u64,
    pub is_hook: bool,
    is_held: bool,
    generation: u64,
    window: Span,
}

/// The two states of a link disagree, so that restoring both would lose or double a message.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the ends of {link} disagree: messages sent {sent}, settled {settled}, applied {applied}")]
pub(crate) struct Inconsistent {
    link: String,
    sent: u64,
    settled: u64,
    applied: u64,
}

impl Ends {
    /// Reads the ends in a file that was just opened. None if its fsm has never had a link.
    pub(crate) fn read(file: &mut dyn SnapshotReader) -> Result<Option<Self>, String> {
        let Some(view) = read_links(file)? else {
            return Ok(None);
        };
        let outgoing = view.links.all_outgoing().map(|(name, link)| {
            let queue = Queue {
                backlog: link.backlog() as u64,
                is_hook: link.is_hook,
                is_held: matches!(link.state, LinkState::Held { .. }),
                generation: link.generation,
                window: link.window(),
            };
            (name.clone(), queue)
        });
        let incoming = view.links.all_incoming();
        Ok(Some(Self {
            highest_generation: view.links.highest_generation(),
            outgoing: outgoing.collect(),
            incoming: incoming
                .map(|(sender, link)| (sender.clone(), link.clone()))
                .collect(),
        }))
    }

    /// Returns the incoming links that are not held, each with its generation, which increases when a link is recreated
    /// or resumed. `to` is the name of this fsm.
    pub(super) fn received(&self, to: &str) -> Vec<(LinkRecord, u64)> {
        let tenant = &to[..to.find('/').map_or(0, |at| at + 1)];
        let unheld = self.incoming.iter().filter(|entry| !entry.1.is_held);
        let links = unheld.map(|(sender, end)| {
            let link = LinkRecord {
                from: Some(format!("{tenant}{}", sender.fsm)),
                name: sender.link.clone(),
                to: Some(to.to_owned()),
                ..LinkRecord::default()
            };
            (link, end.generation)
        });
        links.collect()
    }

    /// Returns whether this sender may have closed `generation` of `link`. The receiver is notified later, so its state
    /// may still list the link.
    pub(super) fn may_have_closed(&self, link: &str, generation: u64) -> bool {
        match self.outgoing.get(link) {
            Some(queue) => queue.generation > generation,
            None => self.highest_generation >= generation,
        }
    }
}

/// Whether a link can resume from `states`, which are keyed by fsm. A held or incomplete link cannot.
pub(crate) fn continues(
    link: &LinkRecord,
    states: &BTreeMap<String, Ends>,
) -> Result<bool, Inconsistent> {
    let Some([from, to]) = link.ends() else {
        return Ok(false);
    };
    let fsm = from
        .split_once('/')
        .map_or(from, |parts| parts.1)
        .to_owned();
    let sender = Sender {
        fsm,
        link: link.name.clone(),
    };
    let queue = states
        .get(from)
        .and_then(|ends| ends.outgoing.get(&link.name));
    let end = states.get(to).and_then(|ends| ends.incoming.get(&sender));
    let (settled, applied) = (
        queue.map_or(0, |queue| queue.window.first),
        end.map_or(0, Incoming::applied),
    );
    match queue.zip(end) {
        _ if queue.is_some_and(|queue| queue.is_held) || end.is_some_and(|end| end.is_held) => {
            Ok(false)
        }
        Some((queue, end)) if end.continues(&queue.window) => Ok(true),
        // One end does not exist, but no message was delivered either, so the states do not conflict.
        None if (settled, applied) == (0, 0) => Ok(false),
        _ => Err(Inconsistent {
            link: link.to_string(),
            sent: settled.saturating_add(queue.map_or(0, |queue| queue.backlog)),
            settled,
            applied,
        }),
    }
}

/// Returns the connected components of the link graph.
pub fn linked_sets<'a>(links: impl IntoIterator<Item = [&'a str; 2]>) -> Vec<BTreeSet<String>> {
    let mut neighbours = BTreeMap::<&str, Vec<&str>>::new();
    for [from, to] in links {
        neighbours.entry(from).or_default().push(to);
        neighbours.entry(to).or_default().push(from);
    }
    let mut sets = Vec::new();
    while let Some((first, mut to_visit)) = neighbours.pop_first() {
        let mut set = BTreeSet::from([first.to_owned()]);
        while let Some(fsm) = to_visit.pop() {
            set.insert(fsm.to_owned());
            to_visit.extend(neighbours.remove(fsm).unwrap_or_default());
        }
        sets.push(set);
    }
    sets
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_join_fsms_in_either_direction() {
        let sets = linked_sets([["a", "d"], ["b", "b"], ["c", "d"], ["e", "c"], ["g", "f"]]);
        assert_eq!(
            Vec::from_iter(sets.into_iter().map(String::from_iter)),
            ["acde", "b", "fg"]
        );
    }

    /// None stands for a state without the link.
    fn judge(settled: Option<u64>, applied: Option<u64>, is_held: bool) -> Option<bool> {
        let (mut bank, mut savings) = (Ends::default(), Ends::default());
        if let Some(first) = settled {
            let window = Span {
                first,
                before: 0,
                digests: Vec::new(),
            };
            bank.outgoing.insert(
                "out".into(),
                Queue {
                    backlog: 0,
                    is_hook: false,
                    generation: 1,
                    is_held,
                    window,
                },
            );
        }
        if let Some(applied) = applied {
            let sender = Sender {
                fsm: "bank".into(),
                link: "out".into(),
            };
            savings.incoming.entry(sender).or_default().acknowledged = applied;
        }
        let link = LinkRecord {
            from: Some("t/bank".into()),
            name: "out".into(),
            to: Some("t/savings".into()),
            ..LinkRecord::default()
        };
        continues(
            &link,
            &[("t/bank".into(), bank), ("t/savings".into(), savings)].into(),
        )
        .ok()
    }

    #[test]
    fn an_end_that_is_ahead_spoils_the_cut_unless_the_link_is_held() {
        assert_eq!(judge(Some(3), Some(3), false), Some(true));
        for behind in [None, Some(2)] {
            assert_eq!(judge(Some(3), behind, false), None);
            assert_eq!(judge(behind, Some(3), false), None);
            assert_eq!(judge(Some(3), behind, true), Some(false));
        }
        assert_eq!(judge(Some(0), None, false), Some(false));
    }
}
