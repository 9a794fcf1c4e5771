//! Holds all links, because a recovery may take the two ends and the directory back to different moments.

use std::collections::BTreeSet;

use coracle_driver::directory::{DirectoryCommand, DirectoryState, LinkStep, LinkTarget, NewLink};
use coracle_driver::fsm::read_links;
use coracle_driver::links::{LinkEntry, Receiver, Resumption, Route};
use coracle_driver::payload::{Body, decode};
use coracle_driver::{LogReader as _, SnapshotStore as _};
use coracle_proto::{EntryKind, GroupId};

use super::folder::Folder;

/// Bytes of a log that are read at once.
const PIECE_BYTES: usize = 4 << 20;

/// What the fsms know of links. The directory may have lost some of it.
#[derive(Debug, Default)]
pub(super) struct Remembered {
    linked: BTreeSet<GroupId>,
    /// The highest generation, or 0 if there has never been a link.
    generation: u64,
}

impl Remembered {
    pub(super) fn of(folders: &[Folder], directory: Option<&DirectoryState>) -> Self {
        let mut all = Self::default();
        if let Some(directory) = directory {
            all.linked.extend(directory.linked_groups());
            all.generation = directory.link_generation();
        }
        for folder in folders {
            for &group in folder
                .recovered
                .groups
                .keys()
                .filter(|it| **it != GroupId::SYSTEM)
            {
                all.read_snapshot(folder, group);
                all.read_log(folder, group);
            }
        }
        all
    }

    /// The generation of the recovery itself, which passes every fence.
    fn next_generation(&self) -> u64 {
        self.generation.saturating_add(1)
    }

    /// Notes the links in a group's snapshot. Answers none if the folder cannot tell.
    fn read_snapshot(&mut self, folder: &Folder, group: GroupId) -> Option<()> {
        let snapshot = folder
            .recovered
            .groups
            .get(&group)?
            .floor
            .snapshot
            .as_ref()?;
        let mut file = folder
            .snapshots
            .open(group, snapshot.last, &snapshot.digest)
            .ok()?;
        let links = read_links(file.as_mut()).ok()??.links;
        self.generation = self.generation.max(links.highest_generation());
        if !links.is_empty() {
            self.linked.insert(group);
        }
        Some(())
    }

    fn read_log(&mut self, folder: &Folder, group: GroupId) -> Option<()> {
        let log = &folder.recovered.groups.get(&group)?.initial;
        let mut after = log.floor.index;
        while after < log.last {
            let entries = folder
                .reader
                .entries(group, after + 1, log.last, PIECE_BYTES)
                .ok()?;
            for entry in entries.iter().filter(|it| it.kind == EntryKind::Normal) {
                let generation = match decode(&entry.payload).map(|it| it.body) {
                    Ok(Body::Link(LinkEntry::Open { route, .. })) => route.generation,
                    Ok(Body::Link(LinkEntry::Accept(accept))) => accept.generation,
                    Ok(Body::Link(_)) => 0,
                    _ => continue,
                };
                self.generation = self.generation.max(generation);
                self.linked.insert(group);
            }
            after = entries.last()?.index;
        }
        Some(())
    }
}

/// The entries that are forced on an fsm; none if it has no links. A courier runs only in a later term, so behind them.
pub(super) fn holds(
    remembered: &Remembered,
    directory: Option<&DirectoryState>,
    group: GroupId,
) -> Vec<LinkEntry> {
    if !remembered.linked.contains(&group) {
        return Vec::new();
    }
    // A queue that the log has lost would be made anew, and its receiver forced to forget what it has applied.
    let opens = directory
        .into_iter()
        .flat_map(|it| it.links_of(group))
        .map(|(link, it)| LinkEntry::Open {
            link: link.clone(),
            route: Route {
                resumption: Resumption::Exact,
                seen: 0,
                generation: remembered.next_generation(),
                ..it.route
            },
        });
    opens.chain([LinkEntry::HoldAll]).collect()
}

/// The commands after which no route ends a hold. One may have seen an index that its sender's log has not reached again.
pub(super) fn fences(directory: &DirectoryState, remembered: &Remembered) -> Vec<DirectoryCommand> {
    if remembered.generation == 0 {
        return Vec::new();
    }
    let through = remembered.next_generation();
    let mut commands = vec![DirectoryCommand::Links(LinkStep::SkipGenerations {
        through,
    })];
    for group in directory.linked_groups() {
        for (link, it) in directory.links_of(group) {
            let target = match it.route.receiver {
                Receiver::Fsm(to) => LinkTarget::Fsm(to),
                // A restored hook without an address has a route that ends no hold.
                Receiver::Hook { .. } if it.hook.is_none() => continue,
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
        let (mut directory, mut remembered) = (DirectoryState::default(), Remembered::default());
        assert!(fences(&directory, &remembered).is_empty());
        remembered.generation = 900;
        for command in fences(&directory, &remembered) {
            directory.apply(1, 0, command).unwrap();
        }
        assert_eq!(directory.link_generation(), 901);
    }
}
