//! The report of a recovery, for people and scripts.
//!
//! The *survivors* are the nodes that remain in the cluster after `coracle recover`. *Forced entries* are appended to
//! their logs offline, without consensus, to make them the only members. A group's *source* is the node whose log is
//! kept.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use coracle_client::{BackupSchedule, RecoveredInfo};
use coracle_driver::RecoveredGroup;
use coracle_driver::directory::{DirectoryState, Verification};
use coracle_driver::features::Feature;
use coracle_proto::{GroupId, NodeId};
use serde::{Deserialize, Serialize};

use super::folder::DataDir;
use super::plan::{GroupPlan, Plan, last};

/// Name of the marker file in a data directory that was recovered.
pub(super) const MARKER: &str = "recovered";

/// The findings and actions of a recovery.
#[derive(Debug, Clone, Serialize)]
pub struct Report {
    /// Whether anything was written.
    pub written: bool,
    /// The survivors, which become the only voters.
    pub survivors: Vec<u64>,
    /// Members that are removed for ever.
    pub removed: Vec<u64>,
    /// The term of the forced entries.
    pub term: u64,
    /// The data directories that were given.
    pub folders: Vec<FolderReport>,
    /// Groups that no data directory has.
    pub lost: Vec<LostGroup>,
    /// The fsms whose links are held, each with the names of its outgoing links.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub held_links: BTreeMap<String, Vec<String>>,
    /// The fsms whose last upgrade cannot be rolled back by a replay afterwards, because their logs are replaced.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub closed_replays: Vec<String>,
    /// The schedule of backups, if the cluster had one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backups: Option<ScheduleReport>,
    /// The new value of `raft.commit_zones`, if the survivors are in too few zones for the current value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub commit_zones: Option<u64>,
    /// The copies of the data directories.
    pub copies: Vec<PathBuf>,
}

/// The schedule of backups.
#[derive(Debug, Clone, Serialize)]
pub struct ScheduleReport {
    pub schedule: BackupSchedule,
    /// Whether the recovery ends the schedule. Always false since 0.4.0, which only suspends pruning.
    pub ends: bool,
}

/// A data directory.
#[derive(Debug, Clone, Serialize)]
pub struct FolderReport {
    pub path: PathBuf,
    pub node: u64,
    /// Whether its node survives.
    pub survives: bool,
    /// The data that the log has lost, according to its anchor.
    pub loss: Option<String>,
    pub groups: Vec<GroupReport>,
}

/// A replica.
#[derive(Debug, Clone, Serialize)]
pub struct GroupReport {
    pub group: u64,
    /// The fsm; none for the directory, or if the directory does not name it.
    pub fsm: Option<String>,
    pub term: u64,
    /// The vote in the current term.
    pub vote: Option<String>,
    /// The term and index of the last entry.
    pub last: (u64, u64),
    /// The last compacted index.
    pub floor: u64,
    /// The last index known to be applied. Later entries may never have been committed.
    pub applied: u64,
    /// The snapshot from which the replica would restart.
    pub snapshot: Option<SnapshotReport>,
    /// The replica's latest Raft configuration.
    pub configuration: String,
    /// The recovery's action for this replica.
    pub action: Action,
    /// Number of entries that the best log has and this one does not.
    pub behind: u64,
    /// The reason why this log cannot be used although it is ahead of the source's.
    pub unusable: Option<String>,
}

/// A snapshot of a replica.
#[derive(Debug, Clone, Serialize)]
pub struct SnapshotReport {
    /// The index of the snapshot's last entry.
    pub index: u64,
    /// The verification error, if the file is corrupt.
    pub damage: Option<String>,
}

/// What is done with a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Action {
    /// The replica continues from its own log.
    Continue,
    /// The replica continues from another directory's log.
    Replace,
    /// The replica is removed.
    Leave,
}

/// An fsm of which no data is left.
#[derive(Debug, Clone, Serialize)]
pub struct LostGroup {
    /// The fsm's group id.
    pub group: u64,
    pub fsm: String,
    /// The names of the links from and to the fsm, by sender. The recovery discards their receivers, URLs and secrets.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub disconnected_links: BTreeMap<String, BTreeSet<String>>,
}

/// The marker in a data directory that was recovered.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Marker {
    /// The time, in seconds since the Unix epoch.
    pub at: u64,
    /// The survivors, which became the only voters.
    pub survivors: Vec<u64>,
    /// Members that were removed for ever.
    pub removed: Vec<u64>,
    /// The last entry that was kept of each group.
    pub groups: Vec<MemberReport>,
    /// The release that ran the recovery, or `None` before 0.2.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<String>,
    /// The index of the last forced entry in group 0, if that release recorded it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forced_until: Option<u64>,
}

/// The last entry that was kept of a group.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct MemberReport {
    pub group: u64,
    /// Term and index of the last entry that was kept.
    pub last: (u64, u64),
    /// The node whose log was kept.
    pub source: u64,
}

impl From<Marker> for RecoveredInfo {
    fn from(marker: Marker) -> Self {
        Self {
            at: marker.at,
            survivors: marker.survivors,
            removed: marker.removed,
        }
    }
}

pub(super) fn report(
    folders: &[DataDir],
    plan: &Plan,
    directory: Option<&DirectoryState>,
) -> Report {
    let names: BTreeMap<GroupId, &str> = directory
        .into_iter()
        .flat_map(|state| state.fsms.iter())
        .map(|(name, fsm)| (fsm.group, name.as_str()))
        .collect();
    let name_of = |group: &GroupId| {
        names
            .get(group)
            .map_or_else(|| group.to_string(), |name| (*name).to_owned())
    };
    let held = plan.held.iter().map(|group| {
        let links = directory
            .into_iter()
            .flat_map(|directory| directory.links_of(*group));
        (name_of(group), links.map(|link| link.0.clone()).collect())
    });
    let histories = directory
        .into_iter()
        .flat_map(|state| state.histories.iter());
    let replayable = histories.filter(|(_, history)| history.keeps_a_state());
    Report {
        closed_replays: replayable
            .filter_map(|(group, _)| Some((*names.get(group)?).to_owned()))
            .collect(),
        written: false,
        held_links: held.collect(),
        survivors: plan.survivors.iter().map(|node| node.0).collect(),
        removed: plan.left.iter().map(|node| node.0).collect(),
        term: plan.term,
        folders: folders
            .iter()
            .map(|folder| folder_report(folder, plan, &names))
            .collect(),
        lost: plan
            .lost
            .iter()
            .map(|(group, fsm)| LostGroup {
                group: group.0,
                fsm: fsm.clone(),
                disconnected_links: directory
                    .map(|state| links_by_sender(state, *group, name_of))
                    .unwrap_or_default(),
            })
            .collect(),
        backups: directory.and_then(schedule_report),
        commit_zones: None,
        copies: Vec::new(),
    }
}

/// Returns the names of the links from and to a group, by the name of their sender.
fn links_by_sender(
    directory: &DirectoryState,
    group: GroupId,
    name_of: impl Fn(&GroupId) -> String,
) -> BTreeMap<String, BTreeSet<String>> {
    let outgoing = directory
        .links_of(group)
        .map(|(link, _)| (group, link.as_str()));
    let mut links = BTreeMap::<_, BTreeSet<_>>::new();
    for (sender, link) in outgoing.chain(directory.links_to(group)) {
        let names = links.entry(name_of(&sender)).or_default();
        names.insert(link.to_owned());
    }
    links
}

fn schedule_report(directory: &DirectoryState) -> Option<ScheduleReport> {
    let stored = &directory.backups.as_ref()?.schedule;
    let mut schedule = BackupSchedule::new(&stored.to, stored.every_seconds, stored.keep.get());
    schedule.key_file.clone_from(&stored.key_file);
    if directory.uses(Feature::VerifiedBackups) {
        schedule.verify_every_seconds = Some(Verification::of(directory).every_seconds);
    }
    Some(ScheduleReport {
        schedule,
        ends: false,
    })
}

fn folder_report(folder: &DataDir, plan: &Plan, names: &BTreeMap<GroupId, &str>) -> FolderReport {
    let groups = folder.recovered.groups.iter();
    let groups = groups.filter_map(|(group, found)| {
        let plan = plan.groups.get(group)?;
        let name = names.get(group).map(|name| (*name).to_owned());
        Some(group_report(folder, *group, found, plan, name))
    });
    FolderReport {
        path: folder.path.clone(),
        node: folder.node.0,
        survives: plan.survivors.contains(&folder.node),
        loss: folder.loss.clone(),
        groups: groups.collect(),
    }
}

fn group_report(
    folder: &DataDir,
    group: GroupId,
    found: &RecoveredGroup,
    plan: &GroupPlan,
    fsm: Option<String>,
) -> GroupReport {
    let last = last(found);
    let hard_state = found.initial.hard_state;
    let snapshot = found.floor.snapshot.as_ref();
    GroupReport {
        group: group.0,
        fsm,
        term: hard_state.term,
        vote: hard_state.vote.map(|vote| vote.to_string()),
        last: (last.term, last.index),
        floor: found.floor.last.index,
        applied: found
            .applied
            .max(snapshot.map_or(0, |snapshot| snapshot.last.index)),
        snapshot: snapshot.map(|snapshot| SnapshotReport {
            index: snapshot.last.index,
            damage: folder.check(group, snapshot).err(),
        }),
        configuration: found
            .initial
            .configurations
            .last()
            .map_or_else(String::new, ToString::to_string),
        action: action(plan, folder.node),
        behind: plan.last.index.saturating_sub(last.index),
        unusable: plan.unusable.get(&folder.node).cloned(),
    }
}

fn action(plan: &GroupPlan, node: NodeId) -> Action {
    match plan.replicas.get(&node) {
        None => Action::Leave,
        Some((_, true)) => Action::Replace,
        Some((_, false)) => Action::Continue,
    }
}
