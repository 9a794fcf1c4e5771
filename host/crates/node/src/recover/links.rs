//! Holds all links, because a recovery may take the two ends and the directory back to different moments.
//!
//! A *link* is a queue on which an fsm sends messages to one receiver. A *held* link is paused until an operator
//! resumes it, because one side may have reverted to an earlier state. A *route* is a link's record in the cluster
//! directory (the replicated metadata). A link's *generation* increases when the link is recreated or resumed.

use std::collections::BTreeSet;

use coracle_driver::directory::{DirectoryCommand, DirectoryState, LinkStep, LinkTarget, NewLink};
use coracle_driver::links::{LinkEntry, Links, Receiver};
use coracle_driver::payload::Body;
use coracle_driver::recovery::link_holds;
use coracle_proto::GroupId;

/// The links found in the cluster directory and in the fsms' own logs and snapshots, which may be more recent.
#[derive(Debug, Default)]
pub(super) struct KnownLinks {
    linked: BTreeSet<GroupId>,
    /// The highest generation, or 0 if there has never been a link.
    generation: u64,
}

impl KnownLinks {
    pub(super) fn of(directory: &DirectoryState) -> Self {
        Self {
            linked: directory.linked_groups().collect(),
            generation: directory.link_generation(),
        }
    }

    /// Returns a generation above all known ones, so that no fsm rejects the recovery's entries as stale.
    fn next_generation(&self) -> u64 {
        self.generation.saturating_add(1)
    }

    pub(super) fn add_snapshot(&mut self, group: GroupId, links: &Links) {
        self.generation = self.generation.max(links.highest_generation());
        if !links.is_empty() {
            self.linked.insert(group);
        }
    }

    pub(super) fn add_entry(&mut self, group: GroupId, entry: &LinkEntry) {
        let generation = match entry {
            LinkEntry::Open { route, .. } | LinkEntry::OpenHook { route, .. } => route.generation,
            LinkEntry::Accept(accept) => accept.generation,
            _ => 0,
        };
        self.generation = self.generation.max(generation);
        self.linked.insert(group);
    }
}

/// Returns the log entries that hold an fsm's links, if it has any. Messages can only be delivered in a later Raft
/// term, so these entries take effect first.
pub(super) fn holds(
    known_links: &KnownLinks,
    directory: Option<&DirectoryState>,
    group: GroupId,
) -> Vec<Body> {
    if !known_links.linked.contains(&group) {
        return Vec::new();
    }
    link_holds(directory, group, Some(known_links.next_generation()))
}

/// Returns the commands that stop existing routes from ending a hold. A route may have seen an index that its sender's
/// recovered log has not reached.
pub(super) fn fences(
    directory: &DirectoryState,
    known_links: &KnownLinks,
) -> Vec<DirectoryCommand> {
    if known_links.generation == 0 {
        return Vec::new();
    }
    let through = known_links.next_generation();
    let mut commands = vec![DirectoryCommand::Links(LinkStep::SkipGenerations {
        through,
    })];
    for group in directory.linked_groups() {
        for (link, record) in directory.links_of(group) {
            let target = match record.route.receiver {
                Receiver::Fsm(to) => LinkTarget::Fsm(to),
                // A restored hook without an address has a route that ends no hold.
                Receiver::Hook { .. } if record.hook.is_none() => continue,
                Receiver::Hook { .. } => LinkTarget::Hook {
                    url: None,
                    secret: None,
                    is_ordered: None,
                },
            };
            commands.push(DirectoryCommand::Links(LinkStep::Link(NewLink::new(
                group, link, target,
            ))));
        }
    }
    commands
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directory_skips_the_generations_that_it_has_lost() {
        let (mut directory, mut known_links) = (DirectoryState::default(), KnownLinks::default());
        assert!(fences(&directory, &known_links).is_empty());
        known_links.generation = 900;
        for command in fences(&directory, &known_links) {
            directory.apply(1, 0, command).unwrap();
        }
        assert_eq!(directory.link_generation(), 901);
    }
}
