//! Holds all links, because a recovery may take the two ends and the directory back to different moments.

use coracle_driver::directory::{DirectoryCommand, DirectoryState, LinkStep, LinkTarget, NewLink};
use coracle_driver::fsm::read_links;
use coracle_driver::links::{LinkEntry, Receiver, Resumption, Route};
use coracle_driver::payload::{Body, decode};
use coracle_driver::{LogReader as _, SnapshotStore as _};
use coracle_proto::{Entry, EntryKind, GroupId};

use super::folder::Folder;

/// Bytes of a log that are read at once.
const PIECE_BYTES: usize = 4 << 20;

/// The entries that are forced on an fsm; none if it has no links. A courier runs only in a later term, so behind them.
pub(super) fn holds(
    folders: &[Folder],
    directory: Option<&DirectoryState>,
    group: GroupId,
) -> Vec<LinkEntry> {
    // The directory may have lost a link that the fsm has.
    let shows_links = |it| in_snapshot(it, group) == Some(true) || in_log(it, group) == Some(true);
    if !directory.is_some_and(|it| it.is_linked(group)) && !folders.iter().any(shows_links) {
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
                ..it.route
            },
        });
    opens.chain([LinkEntry::HoldAll]).collect()
}

/// The commands after which no route ends a hold. One may have seen an index that its sender's log has not reached again.
pub(super) fn fences(directory: &DirectoryState) -> Vec<DirectoryCommand> {
    let mut commands = Vec::new();
    for group in directory.linked_groups() {
        for (link, it) in directory.links_of(group) {
            let target = match it.route.receiver {
                Receiver::Fsm(to) => LinkTarget::Fsm(to),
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

/// None if the folder cannot tell.
fn in_snapshot(folder: &Folder, group: GroupId) -> Option<bool> {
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
    Some(!read_links(file.as_mut()).ok()??.links.is_empty())
}

fn in_log(folder: &Folder, group: GroupId) -> Option<bool> {
    let log = &folder.recovered.groups.get(&group)?.initial;
    let is_of_a_link = |it: &Entry| {
        it.kind == EntryKind::Normal
            && decode(&it.payload).is_ok_and(|it| matches!(it.body, Body::Link(_)))
    };
    let mut after = log.floor.index;
    while after < log.last {
        let entries = folder
            .reader
            .entries(group, after + 1, log.last, PIECE_BYTES)
            .ok()?;
        if entries.iter().any(is_of_a_link) {
            return Some(true);
        }
        after = entries.last()?.index;
    }
    Some(false)
}
