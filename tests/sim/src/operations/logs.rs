//! The logs of fsms as a tree of prefixes, with what a production worker shows after each prefix.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use coracle_contract::migration::MigrationStatus;
use coracle_contract::rows::RowsSummary;
use coracle_contract::{Digest, MachineSpec};
use coracle_driver::SnapshotRef;
use coracle_driver::fsm::{WorkerState, WorkerStatus};
use coracle_driver::links::LinkView;
use coracle_driver::operations::Mark;
use coracle_driver::payload::Body;
use coracle_driver::task::{Answer, Task, WaiterId};
use coracle_proto::{Entry, EntryKind, GroupId, Index, Term};

use super::cluster::{Proposal, ProposalId};
use crate::invariants::{Check, Violation, violated};
use crate::links::replica::{Log, Replica};
use crate::schema_changes::files::Files;

pub(super) const TERM: Term = 1;

pub(super) type PrefixId = usize;

#[derive(Debug)]
pub(super) struct Logs {
    is_imaged: bool,
    files: Arc<Files>,
    prefixes: Vec<Prefix>,
    empty: BTreeMap<GroupId, PrefixId>,
    appended: BTreeMap<(PrefixId, ProposalId), (PrefixId, Option<Answer>)>,
}

#[derive(Debug)]
pub(super) struct Prefix {
    entries: Vec<Entry>,
    snapshot: Option<SnapshotRef>,
    pub(super) status: WorkerStatus,
    pub(super) observation: Observation,
}

/// The visible state of an fsm. The search drops an entry that leaves all of this unchanged.
#[derive(Debug, PartialEq)]
pub(super) struct Observation {
    pub(super) state: WorkerState,
    pub(super) spec: Option<MachineSpec>,
    pub(super) mark: Option<Mark>,
    pub(super) links: Arc<LinkView>,
    pub(super) migration: Option<Arc<MigrationStatus>>,
    rows: Option<Arc<RowsSummary>>,
    pub(super) has_timer: bool,
    /// What queries return, or none if the fsm serves no queries.
    pub(super) values: Option<Values>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Values {
    /// Tells the backups and the live state apart.
    pub(super) version: i64,
    pub(super) money: i64,
    /// The number of payments that were answered `unknown`.
    pub(super) unknown: i64,
}

/// A worker with a private copy of a log.
struct Running {
    log: Arc<Log>,
    replica: Replica<Files>,
}

impl Logs {
    pub(super) fn new(is_imaged: bool) -> Self {
        Self {
            is_imaged,
            files: Arc::default(),
            prefixes: Vec::new(),
            empty: BTreeMap::new(),
            appended: BTreeMap::new(),
        }
    }

    pub(super) fn get(&self, id: PrefixId) -> &Prefix {
        &self.prefixes[id]
    }

    pub(super) fn empty(&mut self, group: GroupId) -> PrefixId {
        if !self.empty.contains_key(&group) {
            let mut running = self.start(group, &[], None);
            running.append(EntryKind::Noop, Bytes::new());
            self.empty.insert(group, self.prefixes.len());
            self.prefixes.push(running.prefix());
        }
        self.empty[&group]
    }

    pub(super) fn append(
        &mut self,
        prefix: &mut PrefixId,
        id: ProposalId,
        proposal: &Proposal,
    ) -> Result<Option<Answer>, Violation> {
        let key = (*prefix, id);
        if !self.appended.contains_key(&key) {
            let result = self.apply(*prefix, proposal)?;
            self.appended.insert(key, result);
        }
        let (after, answer) = &self.appended[&key];
        *prefix = *after;
        Ok(answer.clone())
    }

    /// Exports the state after a prefix, and returns the digest of the upload.
    pub(super) fn export(&self, prefix: &Prefix) -> Digest {
        let mut running = self.restart(prefix);
        running.append(
            EntryKind::Normal,
            Proposal::Entry(prefix.status.group, Body::Export).encode(),
        );
        let snapshot = running
            .replica
            .snapshot
            .expect("invariant: the export has succeeded");
        self.files
            .export(&snapshot.digest)
            .expect("invariant: these files have no faults")
    }

    fn apply(
        &mut self,
        id: PrefixId,
        proposal: &Proposal,
    ) -> Result<(PrefixId, Option<Answer>), Violation> {
        let before = &self.prefixes[id];
        let mut running = self.restart(before);
        let answer = running.append(EntryKind::Normal, proposal.encode());
        let observation = running.observe();
        if observation == before.observation {
            return Ok((id, answer));
        }
        // A replica that restarts right after the entry must take the same checkpoint as one that keeps running.
        let mut restarted = self.restart(&running.prefix());
        let checkpoint = Proposal::Entry(before.status.group, Body::Checkpoint).encode();
        running.append(EntryKind::Normal, checkpoint.clone());
        restarted.append(EntryKind::Normal, checkpoint);
        let after = running.prefix();
        restarted.check(&observation, &after)?;
        self.restart(&after).check(&observation, &after)?;
        self.prefixes.push(after);
        Ok((self.prefixes.len() - 1, answer))
    }

    fn restart(&self, prefix: &Prefix) -> Running {
        self.start(
            prefix.status.group,
            &prefix.entries,
            prefix.snapshot.clone(),
        )
    }

    fn start(&self, group: GroupId, entries: &[Entry], snapshot: Option<SnapshotRef>) -> Running {
        let log = Arc::<Log>::default();
        log.lock().extend_from_slice(entries);
        let mut replica =
            Replica::with_files(group, &log, Arc::clone(&self.files), self.is_imaged, 0);
        replica.snapshot = snapshot;
        replica.restart();
        replica.tell(Task::Apply {
            through: entries.len() as Index,
        });
        Running { log, replica }
    }
}

impl Running {
    fn append(&mut self, kind: EntryKind, payload: Bytes) -> Option<Answer> {
        let index = self.log.lock().len() as Index + 1;
        let entry = Entry {
            term: TERM,
            index,
            kind,
            payload,
        };
        let (position, waiters) = (entry.id(), vec![Some(WaiterId(0))]);
        self.log.lock().push(entry);
        self.replica.worker.push(Task::Expect { position, waiters });
        self.replica.tell(Task::Apply { through: index }).pop()
    }

    fn observe(&self) -> Observation {
        let status = self.replica.worker.status();
        let numbers = self.replica.numbers(["version", "money", "unknown"]);
        Observation {
            state: status.state,
            spec: status.spec,
            mark: status.operation,
            links: Arc::new(LinkView {
                index: 0,
                ..Arc::unwrap_or_clone(self.replica.view().unwrap_or_default())
            }),
            migration: status.migration,
            rows: status.rows,
            has_timer: self.replica.next_timer.is_some(),
            values: numbers.map(|[version, money, unknown]| Values {
                version,
                money,
                unknown,
            }),
        }
    }

    fn check(&self, expected: &Observation, prefix: &Prefix) -> Check {
        const INVARIANT: &str = "an fsm survives a restart";
        let actual = self.observe();
        if actual != *expected {
            return violated(INVARIANT, format!("{expected:?} became {actual:?}"));
        }
        match self.replica.worker.status().chain == prefix.status.chain
            && self.replica.snapshot == prefix.snapshot
        {
            true => Ok(()),
            false => violated(INVARIANT, "the chain or the snapshot differs"),
        }
    }

    fn prefix(&self) -> Prefix {
        // A query may read the log, so the lock must be released before the observation.
        let entries = self.log.lock().clone();
        Prefix {
            entries,
            snapshot: self.replica.snapshot.clone(),
            status: self.replica.worker.status(),
            observation: self.observe(),
        }
    }
}

impl Observation {
    /// Returns the id of the pending schema change.
    pub(super) fn schema_change(&self) -> Option<Index> {
        Some(self.migration.as_ref()?.pending.as_ref()?.id)
    }
}
