//! The plan of a recovery: for each group the log to continue from, and the entries forced on top
//! of it.
//!
//! The *survivors* are the nodes that remain in the cluster after `coracle recover`. *Forced entries* are appended to
//! their logs offline, without consensus, to make them the only members. A group's *source* is the node whose log is
//! kept.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read as _;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use coracle_driver::directory::{
    DirectoryCommand, DirectoryState, GroupMembers, MAX_CLUSTER_NODES, NodeRole,
};
use coracle_driver::payload::{MAX_GROUP_COMMANDS, encode_commands};
use coracle_driver::recovery::{ForcedEntries, Recovery, RecoveryStep, TERMS_AHEAD, unused_index};
use coracle_driver::task::Command;
use coracle_driver::{RecoveredGroup, SnapshotRef};
use coracle_proto::{
    Configuration, Entry, EntryKind, GroupId, HardState, Index, LogId, NodeId, ReplicaId, Term,
};

use super::error::{RecoverError, io_error};
use super::evidence::Evidence;
use super::folder::DataDir;

/// The maximum number of data directories: one per node.
pub(super) const MAX_FOLDERS: usize = MAX_CLUSTER_NODES;

/// The reason reported when a witness has a newer log than the source, but cannot be used.
const WITNESS_REASON: &str = "a witness stores no data";

/// A source of random bytes.
const RANDOM_DEVICE: &str = "/dev/urandom";

/// The changes that a recovery makes.
#[derive(Debug)]
pub(super) struct Plan {
    /// The survivors, which become the only voters.
    pub(super) survivors: BTreeSet<NodeId>,
    /// Members of any group that are removed.
    pub(super) left: BTreeSet<NodeId>,
    /// The term of the forced entries.
    pub(super) term: Term,
    pub(super) groups: BTreeMap<GroupId, GroupPlan>,
    /// Groups of which no data directory has any data, with the names of their fsms, which then wait for a restore.
    pub(super) lost: BTreeMap<GroupId, String>,
    /// The groups whose message links are paused until an operator resumes them.
    pub(super) held: BTreeSet<GroupId>,
    /// Nanoseconds since the Unix epoch.
    now: u64,
}

/// The plan for one group.
#[derive(Debug)]
pub(super) struct GroupPlan {
    /// The node whose log the group continues from.
    pub(super) source: NodeId,
    /// The last entry of the source's log.
    pub(super) last: LogId,
    /// The entries appended to the source's log.
    pub(super) forced: Vec<Entry>,
    /// What the directory records about an fsm; none for group 0.
    recovery: Option<Recovery>,
    /// For each survivor: the log index at which its replica joined the group (`born`), and whether its log must be
    /// replaced by the source's log.
    pub(super) replicas: BTreeMap<NodeId, (Index, bool)>,
    /// Logs that could not be used, with the reasons.
    pub(super) unusable: BTreeMap<NodeId, String>,
}

/// A replica of a group in one data directory.
#[derive(Debug, Clone, Copy)]
struct Candidate<'a> {
    node: NodeId,
    found: &'a RecoveredGroup,
}

impl Plan {
    pub(super) fn make(
        folders: &[DataDir],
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
            Some(survivors) => validate_survivors(survivors, folders)?,
            None => BTreeSet::from([default_survivor(folders, directory)]),
        };
        let term = highest_term(folders) + TERMS_AHEAD;
        let evidence = Evidence::read(folders, directory);
        let mut settled = directory.cloned();
        let decisions = settled
            .as_mut()
            .map(|state| super::directory::settle(state, &evidence.operations));
        let directory = settled.as_ref();
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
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
            now: now.map_or(0, |now| u64::try_from(now.as_nanos()).unwrap_or(u64::MAX)),
        };
        let all: BTreeSet<GroupId> = folders
            .iter()
            .flat_map(|folder| {
                let groups = folder.with_data.iter();
                groups.filter(move |group| !folder.would_start_empty(**group, directory))
            })
            .copied()
            .collect();
        for group in all {
            let group_plan = plan.group(folders, (directory, &evidence), group)?;
            plan.groups.insert(group, group_plan);
        }
        plan.lost = plan.lost_groups(directory);
        if let Some((directory, decisions)) = directory.zip(decisions) {
            plan.add_directory_entries(directory, &evidence, &decisions)?;
        }
        Ok(plan)
    }

    fn group(
        &mut self,
        folders: &[DataDir],
        known: (Option<&DirectoryState>, &Evidence),
        group: GroupId,
    ) -> Result<GroupPlan, RecoverError> {
        let [mut candidates, mut bare] = <[Vec<Candidate<'_>>; 2]>::default();
        for folder in folders
            .iter()
            .filter(|folder| !folder.would_start_empty(group, known.0))
        {
            let (node, found) = (folder.node, folder.recovered.groups.get(&group));
            let candidate = found.map(|found| Candidate { node, found });
            match folder.with_data.contains(&group) {
                true => candidates.extend(candidate),
                false => bare.extend(candidate),
            }
        }
        // Sort the best log first, preferring survivors on a tie.
        candidates.sort_by_key(|candidate| {
            let survives = self.survivors.contains(&candidate.node);
            (std::cmp::Reverse(last(candidate.found)), !survives)
        });
        let mut unusable = BTreeMap::new();
        for source in candidates.iter().copied() {
            let snapshot = source.found.floor.snapshot.as_ref();
            if let Err(reason) = check_snapshot_available(folders, group, snapshot) {
                unusable.insert(source.node, reason);
                continue;
            }
            // Nothing is lost with an unusable log that is not ahead of the source.
            for other in &candidates {
                if last(other.found) <= last(source.found) {
                    unusable.remove(&other.node);
                }
            }
            // A witness that is ahead shows that entries were lost.
            let ahead = bare
                .iter()
                .filter(|witness| last(witness.found) > last(source.found));
            unusable.extend(ahead.map(|witness| (witness.node, WITNESS_REASON.to_owned())));
            return self.plan_from_source(folders, known, group, source, unusable);
        }
        let reason = unusable.into_values().next().unwrap_or_default();
        Err(RecoverError::NoSource { group, reason })
    }

    fn plan_from_source(
        &mut self,
        folders: &[DataDir],
        (directory, evidence): (Option<&DirectoryState>, &Evidence),
        group: GroupId,
        source: Candidate<'_>,
        unusable: BTreeMap<NodeId, String>,
    ) -> Result<GroupPlan, RecoverError> {
        let last = last(source.found);
        let first = LogId {
            term: self.term,
            index: last.index + 1,
        };
        let mut plan = GroupPlan {
            source: source.node,
            last,
            forced: Vec::new(),
            recovery: None,
            replicas: BTreeMap::new(),
            unusable,
        };
        if group == GroupId::SYSTEM {
            plan.replicas = self.replicas(folders, directory, group, source, first.index);
            let configuration = Configuration {
                index: first.index,
                voters: plan.members().collect(),
                ..Configuration::default()
            };
            plan.append(self.term, EntryKind::Configuration, configuration.encode());
            return Ok(plan);
        }
        let holds = super::links::holds(&evidence.links, directory, group);
        self.held.extend((!holds.is_empty()).then_some(group));
        let mut settlement = directory.map_or_else(Vec::new, |state| {
            evidence.operations.settlement(state, group)
        });
        settlement.extend(holds);
        plan.replicas = self.replicas(
            folders,
            directory,
            group,
            source,
            first.index + settlement.len() as Index,
        );
        let recovery = self.recovery(folders, directory, group, source.node);
        let (sources, learners): (BTreeSet<_>, _) = plan
            .members()
            .partition(|replica| replica.node == recovery.source);
        let entries = ForcedEntries {
            settlement,
            source: *sources
                .first()
                .expect("invariant: the source node is among the nodes that the recovery keeps"),
            learners,
            index: recovery.index,
        };
        plan.forced = entries.encode(first, random_seed()?);
        plan.recovery = Some(recovery);
        Ok(plan)
    }

    /// Chooses a recovery's source and index. Any survivor will do, since all get the best log, but an unfinished
    /// recovery keeps its source.
    fn recovery(
        &self,
        folders: &[DataDir],
        directory: Option<&DirectoryState>,
        group: GroupId,
        best: NodeId,
    ) -> Recovery {
        let earlier = directory.and_then(|state| state.recovery_of(group));
        let preferred = earlier
            .map(|recovery| recovery.source)
            .into_iter()
            .chain([best]);
        let source = preferred
            .chain(self.survivors.iter().copied())
            .find(|node| self.survivors.contains(node))
            .expect("invariant: a recovery keeps at least one node");
        let logs = folders
            .iter()
            .filter_map(|folder| Some(folder.recovered.groups.get(&group)?.initial.last));
        let known = logs
            .chain(directory.map(|state| state.highest_index_of(group)))
            .chain(earlier.map(|recovery| recovery.index));
        Recovery {
            source,
            learners: &self.survivors - &BTreeSet::from([source]),
            index: unused_index(known.max().unwrap_or(0), self.now / 1000),
        }
    }

    /// Computes [`GroupPlan::replicas`]. New replicas join at `index`, the index of the forced configuration entry.
    fn replicas(
        &self,
        folders: &[DataDir],
        directory: Option<&DirectoryState>,
        group: GroupId,
        source: Candidate<'_>,
        index: Index,
    ) -> BTreeMap<NodeId, (Index, bool)> {
        let last = last(source.found);
        let latest = source.found.initial.configurations.last();
        let fsm = directory.and_then(|directory| directory.fsm_of(group));
        let reported = fsm.and_then(|(_, fsm)| fsm.members.as_ref());
        let mut replicas = BTreeMap::new();
        for node in &self.survivors {
            let member = latest.and_then(|latest| retained_replica(*node, latest, reported));
            let born = member.map_or(index, |member| member.born);
            let local_replica = folders
                .iter()
                .find(|folder| folder.node == *node && folder.with_data.contains(&group))
                .and_then(|folder| folder.recovered.groups.get(&group));
            let matches_source = local_replica.is_some_and(|local_replica| {
                local_replica.born == born
                    && self::last(local_replica) == last
                    && is_intact_on(folders, *node, group, local_replica.floor.snapshot.as_ref())
            });
            replicas.insert(*node, (born, !matches_source));
        }
        replicas
    }

    /// Adds the entries by which the directory forgets the lost nodes and records the recoveries.
    fn add_directory_entries(
        &mut self,
        directory: &DirectoryState,
        evidence: &Evidence,
        decisions: &[DirectoryCommand],
    ) -> Result<(), RecoverError> {
        let removals = super::directory::removals(
            directory,
            &self.survivors,
            &self.left,
            &self.lost,
            &evidence.links,
            self.now / 1000,
        );
        let records = self.records(directory);
        let Some(system) = self.groups.get_mut(&GroupId::SYSTEM) else {
            return Ok(());
        };
        let entries = decisions
            .chunks(MAX_GROUP_COMMANDS)
            .chain(removals.iter().map(Vec::as_slice))
            .chain(records.chunks(MAX_GROUP_COMMANDS));
        for entry in entries {
            let commands = Vec::from_iter(entry.iter().map(|command| Command {
                body: Bytes::from(command.encode()),
                key: None,
                caller: None,
            }));
            system.append(
                self.term,
                EntryKind::Normal,
                encode_commands(self.now, random_seed()?, &commands),
            );
        }
        Ok(())
    }

    /// Returns the commands that record each fsm's recovery, and the fsm's members during that recovery.
    fn records(&self, directory: &DirectoryState) -> Vec<DirectoryCommand> {
        let mut commands = Vec::new();
        for (&group, plan) in &self.groups {
            let Some(((_, fsm), recovery)) = directory.fsm_of(group).zip(plan.recovery.clone())
            else {
                continue;
            };
            let members = fsm
                .members
                .as_ref()
                .and_then(|reported| plan.members_in_place_of(reported));
            commands
                .extend(members.map(|members| DirectoryCommand::ReportMembers { group, members }));
            let lost = BTreeSet::new();
            commands.push(DirectoryCommand::Recovery(RecoveryStep::Begin {
                group,
                recovery,
                lost,
            }));
        }
        commands
    }

    fn lost_groups(&self, directory: Option<&DirectoryState>) -> BTreeMap<GroupId, String> {
        let fsms = directory.into_iter().flat_map(|state| state.fsms.iter());
        fsms.filter(|(_, fsm)| !self.groups.contains_key(&fsm.group))
            .map(|(name, fsm)| (fsm.group, name.clone()))
            .collect()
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
    fn members(&self) -> impl Iterator<Item = ReplicaId> {
        self.replicas
            .iter()
            .map(|(&node, &(born, _))| ReplicaId { node, born })
    }

    fn append(&mut self, term: Term, kind: EntryKind, payload: Bytes) {
        let index = self.last.index + 1 + self.forced.len() as Index;
        self.forced.push(Entry {
            term,
            index,
            kind,
            payload,
        });
    }

    /// Returns a member list to replace `reported`, the list in the cluster directory, or `None` if the forced
    /// configuration has a higher index and so supersedes that list. Without the replacement, nodes would delete the
    /// unlisted replicas, which may be the only ones left.
    fn members_in_place_of(&self, reported: &GroupMembers) -> Option<GroupMembers> {
        let mut forced = self.forced.iter();
        let configuration = forced.find(|entry| entry.kind == EntryKind::Configuration)?;
        (configuration.index <= reported.index).then(|| GroupMembers {
            index: reported.index,
            voters: self.members().collect(),
            ..GroupMembers::default()
        })
    }
}

fn random_seed() -> Result<[u8; 32], RecoverError> {
    let mut seed = [0; 32];
    File::open(RANDOM_DEVICE)
        .and_then(|mut random| random.read_exact(&mut seed))
        .map_err(io_error("cannot read", RANDOM_DEVICE.as_ref()))?;
    Ok(seed)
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

/// Returns the replica id that a survivor keeps, or `None` if it needs a new one.
///
/// A witness cannot become a full replica. A node also deletes a replica that is missing from the `reported` members,
/// even if it is the last one.
fn retained_replica(
    node: NodeId,
    latest: &Configuration,
    reported: Option<&GroupMembers>,
) -> Option<ReplicaId> {
    let members = latest.members().into_iter();
    let replica = members.filter(|member| member.node == node).max()?;
    let has_left = reported.is_some_and(|members| {
        members.index >= replica.born && members.all().all(|id| id != replica)
    });
    (!has_left && !latest.witnesses.contains(&replica)).then_some(replica)
}

fn validate_survivors(
    survivors: &BTreeSet<NodeId>,
    folders: &[DataDir],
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
fn default_survivor(folders: &[DataDir], directory: Option<&DirectoryState>) -> NodeId {
    let rank = |folder: &DataDir| {
        let groups = &folder.recovered.groups;
        let system = groups.get(&GroupId::SYSTEM).map(last);
        let all: u128 = groups
            .iter()
            .filter(|(group, _)| folder.with_data.contains(*group))
            .map(|(_, found)| u128::from(found.initial.last))
            .sum();
        let named = directory.and_then(|directory| directory.members.nodes.get(&folder.node));
        let is_witness = named.is_some_and(|member| member.role == NodeRole::Witness);
        (!is_witness, system, all, std::cmp::Reverse(folder.node))
    };
    let best = folders.iter().max_by_key(|folder| rank(folder));
    best.map_or(NodeId(0), |folder| folder.node)
}

fn highest_term(folders: &[DataDir]) -> Term {
    let groups = folders
        .iter()
        .flat_map(|folder| folder.recovered.groups.values());
    let terms = groups.map(|found| found.initial.hard_state.term.max(last(found).term));
    terms.max().unwrap_or(0)
}

fn members(folders: &[DataDir], directory: Option<&DirectoryState>) -> BTreeSet<NodeId> {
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

/// Whether any data directory has the file of a snapshot undamaged.
fn check_snapshot_available(
    folders: &[DataDir],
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
            Err(cause) => reason = format!("{}: {cause}", folder.path.display()),
        }
    }
    Err(reason)
}

fn is_intact_on(
    folders: &[DataDir],
    node: NodeId,
    group: GroupId,
    snapshot: Option<&SnapshotRef>,
) -> bool {
    let folder = folders.iter().find(|folder| folder.node == node);
    snapshot
        .is_none_or(|snapshot| folder.is_some_and(|folder| folder.check(group, snapshot).is_ok()))
}

/// The nodes as text: `n1, n2`.
pub(super) fn names(nodes: &BTreeSet<NodeId>) -> String {
    let names: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use coracle_contract::{Digest, Limits, MachineSpec};
    use coracle_driver::payload::{Body, encode_host};
    use coracle_driver::{Floor, Log as _, Write, WriteKind};
    use coracle_log::{Options, RealDisk, Store};

    use super::*;
    use crate::recover::folder::LockedDir;

    #[test]
    fn only_a_log_with_the_creation_of_its_fsm_is_a_source() {
        let (node, folder) = (NodeId(1), tempfile::tempdir().unwrap());
        let disk = Arc::new(RealDisk::open(folder.path()).unwrap());
        let options = Options {
            node,
            ballast_bytes: 0,
            low_water_bytes: 0,
            ..Options::default()
        };
        let (mut store, ..) = Store::open(disk, options).unwrap();
        let create = Body::Create(MachineSpec {
            plugin: Digest([3; 32]),
            config: Vec::new(),
            limits: Limits::default(),
            contract: "0.1.0".into(),
            epoch: 1,
        });
        let log = [
            (1, EntryKind::Noop, Bytes::new()),
            (
                2,
                EntryKind::Normal,
                encode_host(0, [0; 32], &Body::Checkpoint),
            ),
            (3, EntryKind::Normal, encode_host(0, [0; 32], &create)),
        ]
        .map(|(index, kind, payload)| Entry {
            term: 1,
            index,
            kind,
            payload,
        });
        for length in 1..=3 {
            let (group, floor) = (
                GroupId(length as u64),
                Floor::first(0, Configuration::initial([node])),
            );
            let kinds = [
                WriteKind::Host { floor, born: 0 },
                WriteKind::Append {
                    hard_state: Some(HardState {
                        term: 1,
                        vote: None,
                    }),
                    entries: log[..length].to_vec(),
                },
            ];
            store
                .commit(&kinds.map(|kind| Write {
                    group,
                    id: None,
                    kind,
                }))
                .unwrap();
        }
        store.close().unwrap();
        drop(store);

        let folders = [LockedDir::open(folder.path()).unwrap().inspect().unwrap()];
        let plan = Plan::make(&folders, None, None).unwrap();

        assert_eq!(Vec::from_iter(plan.groups.into_keys()), [GroupId(3)]);
    }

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
            recovery: None,
            replicas: [(node, (10, true))].into(),
            unusable: BTreeMap::new(),
        };
        let members = |index, node, born| GroupMembers {
            index,
            voters: vec![ReplicaId { node, born }],
            ..GroupMembers::default()
        };
        let members_at = |index| plan.members_in_place_of(&members(index, NodeId(1), 0));
        assert_eq!(members_at(9), None);
        assert_eq!(members_at(1 << 21), Some(members(1 << 21, node, 10)));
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
            [1, 2, 3, 4, 5].map(|node| retained_replica(NodeId(node), &latest, Some(&reported)));
        assert_eq!(lasting, [Some(founder), None, None, Some(newcomer), None]);
        assert_eq!(retained_replica(NodeId(2), &latest, None), Some(gone));
    }
}
