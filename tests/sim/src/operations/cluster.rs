//! A cluster as a small value that the search can copy and compare, and the engine that commits entries to it.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use coracle_driver::directory::{DirectoryCommand, DirectoryState};
use coracle_driver::payload::{Body, encode_commands, encode_host};
use coracle_driver::task::{Answer, Command, Outcome};
use coracle_proto::{GroupId, Index};

use super::logs::{Logs, Observation, Prefix, PrefixId};
use super::stewards::ReconcilerProposals;
use crate::invariants::{Violation, violated};

/// All entries have the same time and seed, so that different orders can lead to equal states.
pub(super) const TIME: u64 = 1_000_000_000;
const SEED: [u8; 32] = [1; 32];

pub(super) type DirectoryId = usize;
pub(super) type ProposalId = usize;

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Cluster {
    pub(super) directory: DirectoryId,
    pub(super) logs: Vec<(GroupId, PrefixId)>,
}

#[derive(Debug, Clone)]
pub(super) enum Proposal {
    Directory(DirectoryCommand),
    Entry(GroupId, Body),
    Command(GroupId, String),
}

/// Owns what the ids in a [`Cluster`] refer to. The production code is deterministic, so each result is computed once.
#[derive(Debug)]
pub(super) struct Engine {
    pub(super) logs: Logs,
    pub(super) directories: Vec<(Index, Arc<DirectoryState>)>,
    directory_ids: BTreeMap<(Index, Vec<u8>), DirectoryId>,
    /// The directory after a command, or none if the command is refused.
    applied: BTreeMap<(DirectoryId, ProposalId), Option<DirectoryId>>,
    proposals: Vec<Proposal>,
    proposal_ids: BTreeMap<(GroupId, Bytes), ProposalId>,
    pub(super) wishes: BTreeMap<Cluster, ReconcilerProposals>,
    pub(super) stale_wishes: BTreeMap<(DirectoryId, PrefixId), Option<ProposalId>>,
    pub(super) courier_runs: BTreeMap<Cluster, (Cluster, Vec<ProposalId>)>,
}

impl Proposal {
    fn group(&self) -> GroupId {
        match self {
            Self::Directory(_) => GroupId::SYSTEM,
            Self::Entry(group, _) | Self::Command(group, _) => *group,
        }
    }

    pub(super) fn encode(&self) -> Bytes {
        match self {
            Self::Directory(command) => command.encode().into(),
            Self::Entry(_, body) => encode_host(TIME, SEED, body),
            Self::Command(_, text) => {
                let command = Command {
                    body: text.clone().into(),
                    key: None,
                    caller: None,
                };
                encode_commands(TIME, SEED, &[command])
            }
        }
    }
}

impl Engine {
    pub(super) fn new(is_imaged: bool) -> Self {
        Self {
            logs: Logs::new(is_imaged),
            directories: vec![Default::default()],
            directory_ids: BTreeMap::new(),
            applied: BTreeMap::new(),
            proposals: Vec::new(),
            proposal_ids: BTreeMap::new(),
            wishes: BTreeMap::new(),
            stale_wishes: BTreeMap::new(),
            courier_runs: BTreeMap::new(),
        }
    }

    pub(super) fn directory(&self, cluster: &Cluster) -> &DirectoryState {
        &self.directories[cluster.directory].1
    }

    pub(super) fn log(&self, cluster: &Cluster, group: GroupId) -> Option<&Prefix> {
        let (_, prefix) = cluster.logs.iter().find(|(owner, _)| *owner == group)?;
        Some(self.logs.get(*prefix))
    }

    pub(super) fn observe(&self, cluster: &Cluster, group: GroupId) -> Option<&Observation> {
        self.log(cluster, group).map(|log| &log.observation)
    }

    pub(super) fn proposal(&self, id: ProposalId) -> &Proposal {
        &self.proposals[id]
    }

    pub(super) fn intern(&mut self, proposal: Proposal) -> ProposalId {
        let key = (proposal.group(), proposal.encode());
        *self.proposal_ids.entry(key).or_insert_with(|| {
            self.proposals.push(proposal);
            self.proposals.len() - 1
        })
    }

    /// Commits a proposal to its group, and returns whether it has succeeded there.
    pub(super) fn commit(
        &mut self,
        cluster: &mut Cluster,
        id: ProposalId,
    ) -> Result<bool, Violation> {
        let Proposal::Directory(command) = &self.proposals[id] else {
            let answer = self.append(cluster, id)?;
            return Ok(matches!(
                answer,
                Some(Answer::Applied {
                    outcome: Outcome::Done | Outcome::Ok(_),
                    ..
                })
            ));
        };
        let key = (cluster.directory, id);
        if !self.applied.contains_key(&key) {
            let after = self.apply(cluster.directory, command.clone())?;
            self.applied.insert(key, after);
        }
        let after = self.applied[&key];
        if let Some(after) = after.filter(|after| *after != cluster.directory) {
            cluster.directory = after;
            self.host_groups(cluster);
        }
        Ok(after.is_some())
    }

    /// Commits an entry of an fsm. There is no answer if the fsm is gone.
    pub(super) fn append(
        &mut self,
        cluster: &mut Cluster,
        id: ProposalId,
    ) -> Result<Option<Answer>, Violation> {
        let proposal = &self.proposals[id];
        match cluster
            .logs
            .iter_mut()
            .find(|(group, _)| *group == proposal.group())
        {
            Some((_, prefix)) => self.logs.append(prefix, id, proposal),
            None => Ok(None),
        }
    }

    fn apply(
        &mut self,
        before: DirectoryId,
        command: DirectoryCommand,
    ) -> Result<Option<DirectoryId>, Violation> {
        let (index, original) = &self.directories[before];
        let mut state = DirectoryState::clone(original);
        let result = state.apply(index + 1, TIME, command);
        if state == **original {
            return Ok(result.is_ok().then_some(before));
        }
        if let Err(refusal) = result {
            violated("a refused command changes nothing", refusal.to_string())?;
        }
        // The index advances only when something is named after it. Otherwise equal states would never merge.
        let groups = state.fsms.values().map(|fsm| fsm.group.0);
        let index = groups
            .chain([state.last_operation_id(), state.link_generation()])
            .fold(*index, u64::max);
        let key = (index, state.encode());
        if let Some(known) = self.directory_ids.get(&key) {
            return Ok(Some(*known));
        }
        match DirectoryState::decode(&key.1) {
            Ok(restarted) if restarted == state => {
                self.directories.push((index, Arc::new(restarted)))
            }
            other => violated("the directory survives a restart", format!("{other:?}"))?,
        }
        let after = self.directories.len() - 1;
        self.directory_ids.insert(key, after);
        Ok(Some(after))
    }

    /// Gives each new fsm an empty log, and deletes the logs of dropped fsms.
    fn host_groups(&mut self, cluster: &mut Cluster) {
        let fsms = self.directories[cluster.directory].1.fsms.values();
        let logs = fsms.map(|fsm| {
            let hosted = cluster
                .logs
                .iter()
                .copied()
                .find(|(group, _)| *group == fsm.group);
            hosted.unwrap_or_else(|| (fsm.group, self.logs.empty(fsm.group)))
        });
        cluster.logs = logs.collect();
    }
}
