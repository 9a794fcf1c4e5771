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

/// What the fsms know of links. The directory may have lost some of it.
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

    /// The generation of the recovery itself, which passes every fence.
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

/// Returns the forced entries that hold an fsm's links, if any. Delivery resumes only in a later term, after them.
pub(super) fn holds(
    remembered: &KnownLinks,
    directory: Option<&DirectoryState>,
    group: GroupId,
) -> Vec<Body> {
    if !remembered.linked.contains(&group) {
        return Vec::new();
    }
    link_holds(directory, group, Some(remembered.next_generation()))
}

/// Returns the commands that stop existing routes from ending a hold. A route may have seen an index that its sender's
/// recovered log has not reached.
pub(super) fn fences(directory: &DirectoryState, remembered: &KnownLinks) -> Vec<DirectoryCommand> {
    if remembered.generation == 0 {
        return Vec::new();
    }
    let through = remembered.next_generation();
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
        let (mut directory, mut remembered) = (DirectoryState::default(), KnownLinks::default());
        assert!(fences(&directory, &remembered).is_empty());
        remembered.generation = 900;
        for command in fences(&directory, &remembered) {
            directory.apply(1, 0, command).unwrap();
        }
        assert_eq!(directory.link_generation(), 901);
    }
}
