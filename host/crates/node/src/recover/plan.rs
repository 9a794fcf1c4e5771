//! The plan of a recovery: for each group the log to continue from, and the entries forced on top
//! of it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read as _;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use coracle_driver::directory::{
    DirectoryCommand, DirectoryState, GroupMembers, MAX_CLUSTER_NODES, NodeRole,
};
use coracle_driver::payload::{Body, MAX_GROUP_COMMANDS, encode_commands, encode_host};
use coracle_driver::task::Command;
use coracle_driver::{RecoveredGroup, SnapshotRef};
use coracle_proto::{
    Configuration, Entry, EntryKind, GroupId, HardState, Index, LogId, NodeId, ReplicaId, Term,
};

use super::error::{RecoverError, io_error};
use super::folder::Folder;
use super::links::Remembered;

/// Most folders at once: as many as a cluster has nodes.
pub(super) const MAX_FOLDERS: usize = MAX_CLUSTER_NODES;

/// Distance of the new term from the highest one that was found. Lost nodes that come back by
/// mistake may have held elections; their terms must remain lower.
const TERMS_AHEAD: Term = 1000;

/// Most no-ops by which a recovery lengthens logs, in all groups together. They are written in one commit.
const MAX_NOOPS: Index = 1 << 20;

/// Why a log that is better than the source's is not used.
const WITNESSED: &str = "a witness stores no data";

/// A source of random bytes.
const RANDOM: &str = "/dev/urandom";

/// The plan.
#[derive(Debug)]
pub(super) struct Plan {
    /// The survivors, which become the only voters.
    pub(super) survivors: BTreeSet<NodeId>,
    /// Members of any group that are removed.
    pub(super) left: BTreeSet<NodeId>,
    /// The term of the forced entries.
    pub(super) term: Term,
    pub(super) groups: BTreeMap<GroupId, GroupPlan>,
    /// Groups of which no folder has any data, with the names of their fsms, which begin again without data.
    pub(super) lost: BTreeMap<GroupId, String>,
    /// Groups whose links are held.
    pub(super) held: BTreeSet<GroupId>,
    /// No-ops that may still be forced.
    spare_noops: Index,
}

/// The plan for one group.
#[derive(Debug)]
pub(super) struct GroupPlan {
    /// The node whose log it continues from.
    pub(super) source: NodeId,
    /// The last entry of that log.
    pub(super) last: LogId,
    /// Entries that are forced on top of it.
    pub(super) forced: Vec<Entry>,
    /// The replica of each survivor, and whether its log is replaced by that of the source.
    pub(super) replicas: BTreeMap<NodeId, (Index, bool)>,
    /// Logs that could not be used, with the reasons.
    pub(super) unusable: BTreeMap<NodeId, String>,
}

/// A replica of a group in one folder.
#[derive(Debug, Clone, Copy)]
struct Candidate<'a> {
    node: NodeId,
    found: &'a RecoveredGroup,
}

impl Plan {
    pub(super) fn make(
        folders: &[Folder],
        survivors: Option<&BTreeSet<NodeId>>,
        directory: Option<&DirectoryState>,
    ) -> Result<Self, RecoverError> {
        if folders.is_empty() || folders.len() > MAX_FOLDERS {
            return Err(RecoverError::Count {
                count: folders.len(),
                limit: MAX_FOLDERS,
            });
        }
        let survivors = match survivors {
            Some(survivors) => given(survivors, folders)?,
            None => BTreeSet::from([best_folder(folders, directory)]),
        };
        let term = highest_term(folders) + TERMS_AHEAD;
        let mut plan = Self {
            left: members(folders, directory)
                .difference(&survivors)
                .copied()
                .collect(),
            survivors,
            term,
            groups: BTreeMap::new(),
            lost: BTreeMap::new(),
            held: BTreeSet::new(),
            spare_noops: MAX_NOOPS,
        };
        let all: BTreeSet<GroupId> = folders
            .iter()
            .flat_map(|folder| &folder.with_data)
            .copied()
            .collect();
        for group in all {
            let made = plan.group(folders, directory, group)?;
            plan.groups.insert(group, made);
        }
        plan.lost = plan.lost_groups(directory);
        let links = Remembered::of(folders, directory);
        plan.add_removals(&links, directory)?;
        plan.add_holds(&links, directory);
        Ok(plan)
    }

    fn group(
        &mut self,
        folders: &[Folder],
        directory: Option<&DirectoryState>,
        group: GroupId,
    ) -> Result<GroupPlan, RecoverError> {
        let [mut candidates, mut bare] = <[Vec<Candidate<'_>>; 2]>::default();
        for folder in folders {
            let (node, found) = (folder.node, folder.recovered.groups.get(&group));
            let candidate = found.map(|found| Candidate { node, found });
            match folder.with_data.contains(&group) {
                true => candidates.extend(candidate),
                false => bare.extend(candidate),
            }
        }
        // The best first; a survivor before others that have the same.
        candidates.sort_by_key(|candidate| {
            let survives = self.survivors.contains(&candidate.node);
            (std::cmp::Reverse(last(candidate.found)), !survives)
        });
        let mut unusable = BTreeMap::new();
        for source in candidates.iter().copied() {
            let snapshot = source.found.floor.snapshot.as_ref();
            if let Err(reason) = sound_snapshot(folders, group, snapshot) {
                unusable.insert(source.node, reason);
                continue;
            }
            // A log that has no more than the source's is no loss.
            for other in &candidates {
                if last(other.found) <= last(source.found) {
                    unusable.remove(&other.node);
                }
            }
            // A witness that is ahead knows of entries that nobody has.
            let ahead = bare.iter().filter(|it| last(it.found) > last(source.found));
            unusable.extend(ahead.map(|it| (it.node, WITNESSED.to_owned())));
            return Ok(self.going_on_from(folders, directory, group, source, unusable));
        }
        let reason = unusable.into_values().next().unwrap_or_default();
        Err(RecoverError::NoSource { group, reason })
    }

    fn going_on_from(
        &mut self,
        folders: &[Folder],
        directory: Option<&DirectoryState>,
        group: GroupId,
        source: Candidate<'_>,
        unusable: BTreeMap<NodeId, String>,
    ) -> GroupPlan {
        let last = last(source.found);
        // The directory takes whatever a group reports at an index below those that it knows for a late repetition.
        let known = directory.map_or(0, |it| it.highest_index_of(group));
        let noops = Some(known.saturating_sub(last.index)).filter(|it| *it <= self.spare_noops);
        let noops = noops.unwrap_or(0);
        self.spare_noops -= noops;
        let index = last.index + noops + 1;
        let latest = source.found.initial.configurations.last();
        let fsm = directory.and_then(|it| it.fsm_of(group));
        let reported = fsm.and_then(|(_, fsm)| fsm.members.as_ref());
        let mut replicas = BTreeMap::new();
        for node in &self.survivors {
            let member = latest.and_then(|it| lasting_replica(*node, it, reported));
            let born = member.map_or(index, |member| member.born);
            let own = folders
                .iter()
                .find(|folder| folder.node == *node && folder.with_data.contains(&group))
                .and_then(|folder| folder.recovered.groups.get(&group));
            let same = own.is_some_and(|own| {
                own.born == born
                    && self::last(own) == last
                    && sound_here(folders, *node, group, own.floor.snapshot.as_ref())
            });
            replicas.insert(*node, (born, !same));
        }
        let voters = replicas
            .iter()
            .map(|(node, (born, _))| ReplicaId {
                node: *node,
                born: *born,
            })
            .collect();
        let configuration = Configuration {
            index,
            voters,
            ..Configuration::default()
        };
        let mut forced = Vec::from_iter((last.index + 1..index).map(|index| Entry {
            term: self.term,
            index,
            kind: EntryKind::Noop,
            payload: Bytes::new(),
        }));
        forced.push(Entry {
            term: self.term,
            index,
            kind: EntryKind::Configuration,
            payload: configuration.encode(),
        });
        GroupPlan {
            source: source.node,
            last,
            forced,
            replicas,
            unusable,
        }
    }

    /// The entries by which the directory forgets the lost nodes, the same in every folder.
    fn add_removals(
        &mut self,
        links: &Remembered,
        directory: Option<&DirectoryState>,
    ) -> Result<(), RecoverError> {
        let reports = directory.map_or_else(Vec::new, |it| self.reports(it));
        let (Some(directory), Some(system)) = (directory, self.groups.get_mut(&GroupId::SYSTEM))
        else {
            return Ok(());
        };
        let mut entries =
            super::directory::removals(directory, &self.survivors, &self.left, &self.lost, links);
        entries.extend(reports.chunks(MAX_GROUP_COMMANDS).map(<[_]>::to_vec));
        if entries.is_empty() {
            return Ok(());
        }
        let mut seed = [0; 32];
        File::open(RANDOM)
            .and_then(|mut random| random.read_exact(&mut seed))
            .map_err(io_error("cannot read", RANDOM.as_ref()))?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now = now.map_or(0, |now| u64::try_from(now.as_nanos()).unwrap_or(u64::MAX));
        for (at, commands) in entries.iter().enumerate() {
            system.forced.push(Entry {
                term: self.term,
                index: system.last.index + 2 + at as Index,
                kind: EntryKind::Normal,
                payload: encode_commands(now, seed, commands),
            });
        }
        Ok(())
    }

    /// The commands that tell the directory of the members which it would not take from their leaders.
    fn reports(&self, directory: &DirectoryState) -> Vec<Command> {
        let report = |(group, plan): (&GroupId, &GroupPlan)| {
            let (group, (_, fsm)) = (*group, directory.fsm_of(*group)?);
            let members = plan.members_in_place_of(fsm.members.as_ref()?)?;
            Some(Command {
                body: Bytes::from(DirectoryCommand::ReportMembers { group, members }.encode()),
                key: None,
                caller: None,
            })
        };
        self.groups.iter().filter_map(report).collect()
    }

    fn add_holds(&mut self, links: &Remembered, directory: Option<&DirectoryState>) {
        for (group, plan) in self.groups.iter_mut().filter(|it| *it.0 != GroupId::SYSTEM) {
            for entry in super::links::holds(links, directory, *group) {
                self.held.insert(*group);
                plan.forced.push(Entry {
                    term: self.term,
                    index: plan.last.index + 1 + plan.forced.len() as Index,
                    kind: EntryKind::Normal,
                    // The entry calls no machine, so it needs neither a time nor random bytes.
                    payload: encode_host(0, [0; 32], &Body::Link(entry)),
                });
            }
        }
    }

    fn lost_groups(&self, directory: Option<&DirectoryState>) -> BTreeMap<GroupId, String> {
        let fsms = directory.into_iter().flat_map(|state| state.fsms.iter());
        fsms.filter(|(_, fsm)| !self.groups.contains_key(&fsm.group))
            .map(|(name, fsm)| (fsm.group, name.clone()))
            .collect()
    }

    /// Warns of the fsms whose logs would have needed more than [`MAX_NOOPS`].
    pub(super) fn warn_of_short_logs(&self, directory: &DirectoryState, said: &dyn Fn(&str)) {
        for (group, plan) in &self.groups {
            let known = directory.highest_index_of(*group);
            if let Some((name, _)) = directory.fsm_of(*group)
                && plan.forced.last().is_some_and(|it| it.index < known)
            {
                said(&format!(
                    "warning: the log of {name} ends at {} and was at {known} or more, so the fsm may get no further \
                     replicas, or its changes not be recorded: give a folder with a newer log, or back it up, \
                     remove it and restore it afterwards",
                    plan.last.index
                ));
            }
        }
    }

    /// Term and vote for a survivor.
    pub(super) fn hard_state(&self) -> HardState {
        HardState {
            term: self.term,
            vote: None,
        }
    }
}

impl GroupPlan {
    /// The forced voters at the index of the `reported` members, if the log stays below that.
    ///
    /// A node deletes a replica that the directory's members are without, and these may be the last.
    fn members_in_place_of(&self, reported: &GroupMembers) -> Option<GroupMembers> {
        let mut forced = self.forced.iter();
        let configuration = forced.find(|it| it.kind == EntryKind::Configuration)?;
        let voters = self.replicas.iter().map(|(node, (born, _))| ReplicaId {
            node: *node,
            born: *born,
        });
        (configuration.index <= reported.index).then(|| GroupMembers {
            index: reported.index,
            voters: voters.collect(),
            ..GroupMembers::default()
        })
    }
}

/// The last entry of a replica's log.
pub(super) fn last(found: &RecoveredGroup) -> LogId {
    let initial = &found.initial;
    let run = initial.terms.iter().rfind(|run| run.index <= initial.last);
    match run {
        Some(run) if initial.last > initial.floor.index => LogId {
            term: run.term,
            index: initial.last,
        },
        _ => initial.floor,
    }
}

/// The replica under whose name a survivor goes on; none if it has to be born again.
///
/// A witness never changes its kind. And a node removes a replica that has left by the members that were `reported` to the
/// directory, even if that is the last one.
fn lasting_replica(
    node: NodeId,
    latest: &Configuration,
    reported: Option<&GroupMembers>,
) -> Option<ReplicaId> {
    let members = latest.members().into_iter();
    let replica = members.filter(|it| it.node == node).max()?;
    let has_left =
        reported.is_some_and(|it| it.index >= replica.born && it.all().all(|id| id != replica));
    (!has_left && !latest.witnesses.contains(&replica)).then_some(replica)
}

fn given(
    survivors: &BTreeSet<NodeId>,
    folders: &[Folder],
) -> Result<BTreeSet<NodeId>, RecoverError> {
    let nodes: BTreeSet<NodeId> = folders.iter().map(|folder| folder.node).collect();
    match survivors.difference(&nodes).next() {
        None => Ok(survivors.clone()),
        Some(node) => Err(RecoverError::NotGiven {
            node: *node,
            given: names(&nodes),
        }),
    }
}

/// The node with the best log of group 0, and among equals the one with the most entries in all
/// groups. A witness comes last, since its machine may be too small for the data.
fn best_folder(folders: &[Folder], directory: Option<&DirectoryState>) -> NodeId {
    let rank = |folder: &Folder| {
        let groups = &folder.recovered.groups;
        let system = groups.get(&GroupId::SYSTEM).map(last);
        let all: u128 = groups
            .iter()
            .filter(|(group, _)| folder.with_data.contains(*group))
            .map(|(_, found)| u128::from(found.initial.last))
            .sum();
        let named = directory.and_then(|it| it.members.nodes.get(&folder.node));
        let is_witness = named.is_some_and(|it| it.role == NodeRole::Witness);
        (!is_witness, system, all, std::cmp::Reverse(folder.node))
    };
    let best = folders.iter().max_by_key(|folder| rank(folder));
    best.map_or(NodeId(0), |folder| folder.node)
}

fn highest_term(folders: &[Folder]) -> Term {
    let groups = folders
        .iter()
        .flat_map(|folder| folder.recovered.groups.values());
    let terms = groups.map(|found| found.initial.hard_state.term.max(last(found).term));
    terms.max().unwrap_or(0)
}

fn members(folders: &[Folder], directory: Option<&DirectoryState>) -> BTreeSet<NodeId> {
    let groups = folders
        .iter()
        .flat_map(|folder| folder.recovered.groups.values());
    let latest = groups.filter_map(|found| found.initial.configurations.last());
    let mut nodes: BTreeSet<NodeId> = latest
        .flat_map(Configuration::members)
        .map(|member| member.node)
        .collect();
    nodes.extend(directory.into_iter().flat_map(super::directory::nodes));
    nodes
}

/// Whether any folder has the file of a snapshot undamaged.
fn sound_snapshot(
    folders: &[Folder],
    group: GroupId,
    snapshot: Option<&SnapshotRef>,
) -> Result<(), String> {
    let Some(snapshot) = snapshot else {
        return Ok(());
    };
    let mut reason = String::new();
    for folder in folders {
        match folder.check(group, snapshot) {
            Ok(()) => return Ok(()),
            Err(why) => reason = format!("{}: {why}", folder.path.display()),
        }
    }
    Err(reason)
}

fn sound_here(
    folders: &[Folder],
    node: NodeId,
    group: GroupId,
    snapshot: Option<&SnapshotRef>,
) -> bool {
    let folder = folders.iter().find(|folder| folder.node == node);
    snapshot.is_none_or(|snapshot| folder.is_some_and(|it| it.check(group, snapshot).is_ok()))
}

/// The nodes as text: `n1, n2`.
pub(super) fn names(nodes: &BTreeSet<NodeId>) -> String {
    let names: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directory_is_told_of_a_replica_whose_log_stays_far_behind() {
        let node = NodeId(2);
        let plan = GroupPlan {
            source: node,
            last: LogId { term: 1, index: 9 },
            forced: vec![Entry {
                term: 1001,
                index: 10,
                kind: EntryKind::Configuration,
                payload: Bytes::new(),
            }],
            replicas: [(node, (10, true))].into(),
            unusable: BTreeMap::new(),
        };
        let members = |index, node, born| GroupMembers {
            index,
            voters: vec![ReplicaId { node, born }],
            ..GroupMembers::default()
        };
        let told = |index| plan.members_in_place_of(&members(index, NodeId(1), 0));
        assert_eq!(told(9), None);
        assert_eq!(told(2 * MAX_NOOPS), Some(members(2 * MAX_NOOPS, node, 10)));
    }

    #[test]
    fn a_witness_and_a_replica_that_has_left_are_born_again() {
        let [founder, gone, witness, newcomer] =
            [(1, 0), (2, 5), (3, 16), (4, 30)].map(|(node, born)| ReplicaId {
                node: NodeId(node),
                born,
            });
        let latest = Configuration {
            voters: [founder, gone, witness, newcomer].into(),
            witnesses: [witness].into(),
            ..Configuration::default()
        };
        let reported = GroupMembers {
            index: 20,
            voters: vec![founder],
            witnesses: vec![witness],
            ..GroupMembers::default()
        };
        let lasting =
            [1, 2, 3, 4, 5].map(|it| lasting_replica(NodeId(it), &latest, Some(&reported)));
        assert_eq!(lasting, [Some(founder), None, None, Some(newcomer), None]);
        assert_eq!(lasting_replica(NodeId(2), &latest, None), Some(gone));
    }
}
