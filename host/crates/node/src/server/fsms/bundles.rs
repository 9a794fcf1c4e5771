//! Writes the bundle (diagnostic dump) of a diverged replica: its inputs and outcome chain, for `coracle replay`.
//!
//! Each replica keeps an *outcome chain*, a running hash of its commands' results. Replicas have *diverged* if their
//! hashes (*heads*) differ at the same log index.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context as _;
use coracle_client::DigestHex;
use coracle_contract::Digest;
use coracle_driver::divergence::{Finding, Quarantine};
use coracle_driver::fsm::{ChainHead, SnapshotHeader, WorkerStatus};
use coracle_driver::payload::{Attachment, attachment_of};
use coracle_driver::{LogReader as _, SnapshotStore as _, recording};
use coracle_log::{Reader, SnapshotFiles, SnapshotInfo};
use coracle_proto::{Entry, EntryKind, GroupId, Index, NodeId};

use crate::backup::whole::FlatSnapshot;
use crate::bundle::{ENTRIES, PLUGIN, REPORT, Report, SNAPSHOT};
use crate::files::{create_private_folder, private_file, write_private};
use crate::server::artifacts::disk_space::SpaceChecker;
use crate::server::artifacts::plugins::Plugins;

/// The maximum number of bundles per node. The oldest is deleted first.
const MAX_BUNDLES: usize = 16;
/// The maximum size of the entries in a bundle. They are held in memory twice while it is written.
const MAX_ENTRY_BYTES: usize = 128 << 20;
/// The buffer size for copying a snapshot.
const COPY_BUFFER_BYTES: u64 = 1 << 20;

#[derive(Debug)]
pub(crate) struct Bundles {
    pub(crate) node: NodeId,
    /// The directory of the bundles. It is locked during a write, because many fsms may diverge at once.
    pub(crate) folder: Mutex<PathBuf>,
    pub(crate) log: Reader,
    pub(crate) files: SnapshotFiles,
    pub(crate) plugins: Arc<Plugins>,
    pub(crate) room: SpaceChecker,
}

impl Bundles {
    /// Writes a bundle and returns its path.
    pub(super) fn write(
        &self,
        status: &WorkerStatus,
        quarantine: &Quarantine,
        trail: &[ChainHead],
    ) -> anyhow::Result<PathBuf> {
        let folder = self.folder.lock().unwrap_or_else(PoisonError::into_inner);
        let plugin = status
            .spec
            .as_ref()
            .context("the fsm never started on this node")?
            .plugin;
        let (snapshot, entries) = self.history(status.group, plugin, quarantine.through)?;
        let (entries, plugin) = (recording::encode(&entries), self.plugins.read(plugin)?);
        let bytes = snapshot.as_ref().map_or(0, |snapshot| snapshot.bytes)
            + (entries.len() + plugin.len()) as u64;
        self.room.check(bytes, 0)?;

        let (draft, path) = (
            folder.join("draft"),
            folder.join(format!("{}-{}", status.group, quarantine.ruling.index)),
        );
        free_space(&folder, [&draft, &path])?;
        create_private_folder(&draft)?;
        write_private(&draft.join(ENTRIES), entries)?;
        write_private(&draft.join(PLUGIN), plugin)?;
        write_private(
            &draft.join(REPORT),
            serde_json::to_vec_pretty(&self.report(quarantine, trail))?,
        )?;
        if let Some(snapshot) = snapshot {
            self.copy(&snapshot, &draft.join(SNAPSHOT))?;
        }
        fs::rename(draft, &path)?;
        Ok(path)
    }

    /// Returns the longest available history of `plugin`: the starting snapshot, if any, and the entries after it.
    fn history(
        &self,
        group: GroupId,
        plugin: Digest,
        through: Index,
    ) -> anyhow::Result<(Option<SnapshotInfo>, Vec<Entry>)> {
        let floor = self.log.floor(group).context("the fsm was removed")?;
        let (base, floor) = (floor.base().unwrap_or(0), floor.last.index);
        let has_same_plugin = |snapshot: &SnapshotInfo| {
            SnapshotHeader::decode(&snapshot.header)
                .is_ok_and(|header| header.spec.plugin == plugin)
        };
        let needs_other_file = |entry: &Entry| {
            entry.kind == EntryKind::Normal
                && attachment_of(&entry.payload)
                    .is_some_and(|attachment| attachment != Attachment::Plugin(plugin))
        };
        let snapshots = self
            .files
            .list(group)?
            .into_iter()
            .filter(has_same_plugin)
            .map(Some);
        let mut newest = None;
        for start_snapshot in std::iter::once(None).chain(snapshots) {
            let entries = match start_snapshot
                .as_ref()
                .map_or(base, |snapshot| snapshot.last.index)
            {
                after if after == through => Vec::new(),
                after if (floor..through).contains(&after) => {
                    self.log
                        .entries(group, after + 1, through, MAX_ENTRY_BYTES)?
                }
                _ => continue,
            };
            if !entries.iter().any(needs_other_file) {
                return Ok((start_snapshot, entries));
            }
            // These entries include an upgrade or restore, so prefer a later snapshot. If there is none, the upgrade or
            // restore failed, and this history is usable after all.
            newest = Some((start_snapshot, entries));
        }
        newest.context("this node has no snapshot written by the fsm's plugin")
    }

    fn report(&self, quarantine: &Quarantine, trail: &[ChainHead]) -> Report {
        Report {
            node: self.node.0,
            release: env!("CARGO_PKG_VERSION").to_owned(),
            index: quarantine.ruling.index,
            majority: match quarantine.ruling.finding {
                Finding::Outvoted(Some(head)) => Some(DigestHex(head.0)),
                _ => None,
            },
            heads: trail
                .iter()
                .map(|point| (point.index, DigestHex(point.head.0)))
                .collect(),
        }
    }

    fn copy(&self, snapshot: &SnapshotInfo, to: &Path) -> anyhow::Result<()> {
        let mut reader = self
            .files
            .open(snapshot.group, snapshot.last, &snapshot.digest)?;
        let mut file = private_file().truncate(true).open(to)?;
        if !reader.files().is_empty() {
            let layers = self
                .files
                .layers(snapshot.group, snapshot.last, &snapshot.digest)?;
            let whole = FlatSnapshot::of(layers, self.plugins.engine.store())?;
            self.room.check(whole.bytes, 0)?;
            return whole.write(&mut file).map(drop);
        }
        for at in (0..snapshot.bytes).step_by(COPY_BUFFER_BYTES as usize) {
            let mut piece = vec![0; (snapshot.bytes - at).min(COPY_BUFFER_BYTES) as usize];
            reader.read_raw(at, &mut piece)?;
            file.write_all(&piece)?;
        }
        Ok(())
    }
}

/// Deletes the paths `conflicting` and the oldest bundles, to make room for a new bundle.
fn free_space(folder: &Path, conflicting: [&PathBuf; 2]) -> std::io::Result<()> {
    let mut bundles = Vec::new();
    for entry in fs::read_dir(folder)? {
        match entry?.path() {
            path if conflicting.contains(&&path) => fs::remove_dir_all(path)?,
            path if path.join(REPORT).exists() => {
                bundles.push((path.metadata()?.modified()?, path))
            }
            _ => {}
        }
    }
    bundles.sort_unstable();
    bundles
        .iter()
        .rev()
        .skip(MAX_BUNDLES - 1)
        .try_for_each(|(_, path)| fs::remove_dir_all(path))
}
