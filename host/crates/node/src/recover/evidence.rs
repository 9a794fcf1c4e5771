//! Collects links and operations from the fsms' replicas, because the cluster directory may have lost recent entries.
//!
//! A *link* is a queue on which an fsm sends messages to one receiver. An *operation* is a restore or removal that must
//! take effect atomically in several fsms, its *members*. The cluster's replicated metadata records it, and it either
//! commits or aborts, as in a two-phase commit.

use coracle_driver::directory::DirectoryState;
use coracle_driver::fsm::{read_links, read_mark};
use coracle_driver::payload::{Body, decode};
use coracle_driver::recovery::OperationEvidence;
use coracle_driver::{LogReader as _, SnapshotStore as _};
use coracle_proto::{EntryKind, GroupId};

use super::folder::DataDir;
use super::links::KnownLinks;

/// The batch size for reading a log.
const READ_BATCH_BYTES: usize = 4 << 20;

/// What the snapshots and logs of all data directories contain. Unreadable files are skipped.
#[derive(Debug)]
pub(super) struct Evidence {
    pub(super) links: KnownLinks,
    pub(super) operations: OperationEvidence,
}

impl Evidence {
    pub(super) fn read(folders: &[DataDir], directory: Option<&DirectoryState>) -> Self {
        let mut evidence = Self {
            links: directory.map(KnownLinks::of).unwrap_or_default(),
            operations: OperationEvidence::default(),
        };
        for folder in folders {
            for &group in folder
                .recovered
                .groups
                .keys()
                .filter(|group| **group != GroupId::SYSTEM)
            {
                evidence.read_snapshot(folder, group);
                evidence.read_log(folder, group);
            }
        }
        evidence
    }

    fn read_snapshot(&mut self, folder: &DataDir, group: GroupId) -> Option<()> {
        let snapshot = folder
            .recovered
            .groups
            .get(&group)?
            .floor
            .snapshot
            .as_ref()?;
        let open = || {
            folder
                .snapshots
                .open(group, snapshot.last, &snapshot.digest)
                .ok()
        };
        if let Some(mark) = read_mark(open()?.as_mut()).ok()? {
            self.operations.add_mark(group, &mark);
        }
        self.links
            .add_snapshot(group, &read_links(open()?.as_mut()).ok()??.links);
        Some(())
    }

    fn read_log(&mut self, folder: &DataDir, group: GroupId) -> Option<()> {
        let log = &folder.recovered.groups.get(&group)?.initial;
        let mut after = log.floor.index;
        while after < log.last {
            let entries = folder
                .reader
                .entries(group, after + 1, log.last, READ_BATCH_BYTES)
                .ok()?;
            for entry in entries
                .iter()
                .filter(|entry| entry.kind == EntryKind::Normal)
            {
                match decode(&entry.payload).map(|payload| payload.body) {
                    Ok(Body::Link(entry)) => self.links.add_entry(group, &entry),
                    Ok(Body::Operation(entry)) => self.operations.add_entry(group, &entry),
                    _ => {}
                }
            }
            after = entries.last()?.index;
        }
        Some(())
    }
}
