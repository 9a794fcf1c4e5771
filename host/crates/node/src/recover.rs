//! Recovery of a cluster that has lost the majority of its nodes for good (`coracle recover`).
//!
//! It works on the data directories of stopped nodes. Every group gets a forced configuration: an entry
//! in a new term on top of the best log, in which the survivors are the only members. Everything in
//! that log counts as committed from then on. The fsms finish their [recoveries](coracle_driver::recovery) when the
//! nodes start. Each data directory is copied before anything is written.

mod copy;
mod directory;
mod error;
mod evidence;
mod folder;
mod hosts;
mod links;
mod owner;
mod plan;
mod report;
mod same;
mod write;
mod zones;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use coracle_proto::{GroupId, Index, NodeId};

pub use error::RecoverError;
pub use report::{
    Action, FolderReport, GroupReport, LostGroup, Marker, MemberReport, Report, ScheduleReport,
    SnapshotReport,
};

use folder::{DataDir, LockedDir};
use plan::Plan;

/// A request to recover.
#[derive(Debug, Clone)]
pub struct Request {
    /// Data directories of different nodes of one cluster.
    pub folders: Vec<PathBuf>,
    /// The nodes that continue. Defaults to the node with the best log.
    pub survivors: Option<BTreeSet<NodeId>>,
    /// The directory for backup copies. By default, each copy is next to its original.
    pub copies: Option<PathBuf>,
    /// Whether to write. Otherwise the report says what would be done.
    pub write: bool,
}

/// Inspects the data directories, and recovers them if `request.write` is set. `progress` receives progress messages.
///
/// # Errors
/// See [`RecoverError`]. If a write fails, the backup copies are already complete.
pub fn recover(request: &Request, progress: &dyn Fn(&str)) -> Result<Report, RecoverError> {
    recover_with_configs(request, &[], progress)
}

/// Like [`recover`], for nodes whose configuration files may not be next to their data directories.
///
/// # Errors
/// See [`recover`].
pub fn recover_with_configs(
    request: &Request,
    config_files: &[PathBuf],
    progress: &dyn Fn(&str),
) -> Result<Report, RecoverError> {
    let locked: Vec<LockedDir> = request
        .folders
        .iter()
        .map(|folder| LockedDir::open(folder))
        .collect::<Result<_, _>>()?;
    let folders = inspect(&locked, progress)?;
    folder::check_distinct(&folders)?;
    same::check_one_cluster(&folders)?;
    folders
        .iter()
        .for_each(|folder| folder.warn_of_quarantines(progress));
    let directory = directory::best(&folders);
    let plan = Plan::make(&folders, request.survivors.as_ref(), directory.as_ref())?;
    let mut report = report::report(&folders, &plan, directory.as_ref());
    let survivors = Vec::from_iter(locked.iter().filter(|candidate| {
        let mut folders = report.folders.iter();
        folders.any(|folder| folder.survives && folder.path == candidate.path)
    }));
    report.commit_zones = zones::lowered_setting(&survivors, config_files, progress);
    if request.write {
        // The inspection's repairs exist only in memory. The following steps use the real disk.
        drop(folders);
        report.copies = copy::copy_survivors(&locked, &plan, request.copies.as_deref(), progress)?;
        let written = write::write(&locked, &plan, &report, progress).and_then(|()| {
            match report.commit_zones {
                Some(count) => survivors
                    .iter()
                    .try_for_each(|survivor| zones::write_setting(survivor, count)),
                None => Ok(()),
            }
        });
        // Restore ownership even after a failure, because the node may be started unrecovered.
        let given = survivors
            .into_iter()
            .try_for_each(LockedDir::restore_ownership);
        written.and(given)?;
        report.written = true;
    }
    Ok(report)
}

/// Largest marker file in bytes.
const MAX_MARKER_BYTES: u64 = 1 << 20;

/// The marker of a data directory that was recovered, if it has one.
pub fn marker(data_dir: &Path) -> Option<Marker> {
    let file = File::open(data_dir.join(report::MARKER)).ok()?;
    let mut bytes = Vec::new();
    let mut taken = file.take(MAX_MARKER_BYTES);
    taken.read_to_end(&mut bytes).ok()?;
    decode_marker(&bytes)
}

/// Returns the index of group 0 from which the directory excludes the nodes that a recovery removed, or 0 without a
/// recovery. Acting on an earlier directory would make them voters again, so the groups would lose their majority.
pub(crate) fn forced_until(data_dir: &Path) -> Index {
    marker(data_dir).map_or(0, |marker| last_forced(&marker))
}

fn last_forced(marker: &Marker) -> Index {
    /// A marker without the index implies at least two entries: the configuration and the first removals.
    const MIN_FORCED_ENTRIES: Index = 2;
    let system = marker
        .groups
        .iter()
        .find(|group| group.group == GroupId::SYSTEM.0);
    let guessed = system.map_or(0, |group| group.last.1.saturating_add(MIN_FORCED_ENTRIES));
    marker.forced_until.unwrap_or(guessed)
}

/// Decodes a marker.
#[doc(hidden)]
pub fn decode_marker(bytes: &[u8]) -> Option<Marker> {
    serde_json::from_slice(bytes).ok()
}

fn inspect(locked: &[LockedDir], progress: &dyn Fn(&str)) -> Result<Vec<DataDir>, RecoverError> {
    let looked = locked.iter().map(|folder| {
        progress(&format!("reading {}", folder.path.display()));
        let looked = folder.inspect()?;
        if looked.is_migrated {
            progress("this data directory is from an earlier release; if the recovery keeps this node, the \
                 directory is converted to the current format before it is recovered");
        }
        Ok(looked)
    });
    looked.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_marker_of_a_recovered_folder_has_its_golden_text() {
        let marker = Marker {
            at: 1_800_000_000,
            survivors: vec![1],
            removed: vec![2, 3],
            groups: vec![MemberReport {
                group: 9,
                last: (3, 700),
                source: 1,
            }],
            release: None,
            forced_until: None,
        };
        let text = serde_json::to_string(&marker).expect("encodes");
        let kept = coracle_golden::text("../../golden/recovered.v1.json", &text);
        let read = decode_marker(kept.as_bytes()).expect("decodes");
        assert_eq!(format!("{read:?}"), format!("{marker:?}"));
    }

    #[test]
    fn the_directory_counts_from_the_last_removal_however_many_entries_they_took() {
        let last = |more: &str| {
            let groups = r#""groups":[{"group":0,"last":[3,700],"source":1}]"#;
            let text = format!(r#"{{"at":0,"survivors":[1],"removed":[2],{groups}{more}}}"#);
            last_forced(&decode_marker(text.as_bytes()).expect("a marker"))
        };
        assert_eq!(last(r#","forced_until":709"#), 709);
        assert_eq!(last(""), 702);
    }
}
