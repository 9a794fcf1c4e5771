//! The host's state that is identical on all replicas at a given index, excluding the guest's own state.
//!
//! It depends only on the log and the effects of calls. Snapshots save and install it as one value.
//!
//! The *outcome chain* is a running hash of the results of applied entries; replicas compare its latest value, the
//! *head*, to detect divergence. An *image* is a memory snapshot of a plugin instance between two calls. A *host entry*
//! is a log entry that carries no client commands, such as a checkpoint or an upgrade. A *guest* is a running instance
//! of a plugin.

use std::collections::{BTreeMap, BTreeSet};

use coracle_contract::rows::StoreError;
use coracle_contract::{Digest, Draws, Environment, Limits, MachineSpec, Schema, is_first_epoch};
use coracle_proto::{Configuration, GroupId, Index, LogId, Term};

use super::chain::{Chain, ChainHead, ChainLink};
use super::effects::{Change, Effects};
use super::header::{SessionSummary, SnapshotHeader};
use super::host_state::HostState;
use super::key_archive::KeyArchive;
use super::keys::{IdempotencyKeys, KeyedOutcome, Overflow};
use super::label::Label;
use super::options::{MAX_FAILURES, WorkerContext};
use super::pause::Pause;
use super::plan::{AdmissionPolicy, Plan, Verdicts};
use super::plugin_stats::PluginStats;
use super::runs::EntryResult;
use super::sessions::Sessions;
use super::state_file::{read_header_and_keys, write_sessions};
use super::stop::{GuestFailure, StopReason};
use super::verdict::{CallRecord, Verdict};
use crate::events::Events;
use crate::failed_work::FailedWorkEntry;
use crate::links::{Admission, DeliveryHeader, Links, Rejection};
use crate::operations::{Mark, OperationAction, OperationEntry};
use crate::payload::{Batch, Body, Payload};
use crate::task::Outcome;
use crate::version::ClusterVersion;
use crate::{SnapshotRef, SnapshotWriter};

/// The replicated state of one group. A new field must be updated in [`record`](Self::record), saved in
/// [`write_sessions`](Self::write_sessions), and loaded in [`read`](Self::read).
#[derive(Debug, Clone)]
pub(super) struct ReplicatedState {
    phase: Phase,
    version: ClusterVersion,
    applied: Index,
    /// The time of the last entry with a timestamp.
    time: u64,
    configuration: Configuration,
    sessions: Sessions,
    /// See [`WorkerOptions::resident_keys`](super::WorkerOptions::resident_keys).
    resident_keys: usize,
    /// The timers, events and links, if the machine has methods.
    host_state: Option<HostState>,
    chain: Chain,
    /// The installed snapshot's last index, while its chain link awaits the digest of the portable state.
    unlinked: Option<Index>,
    /// Commands that failed since the last checkpoint.
    failures: u32,
    /// Whether the fsm has had no command, upgrade or snapshot yet.
    is_fresh: bool,
}

/// The lifecycle phase of an fsm, as determined by the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Phase {
    /// No `Create` was applied.
    Empty,
    /// `Create` was applied and failed.
    Failed {
        outcome: Outcome,
        reason: String,
    },
    Running(MachineSpec),
    /// `Retire` was applied.
    Retired,
}

/// A batch whose effects are recorded.
#[derive(Debug)]
pub(super) struct BatchRecord {
    pub(super) result: EntryResult,
    pub(super) call_record: CallRecord,
    /// The random bytes of its calls, as in the [`Effects`].
    pub(super) draws: BTreeMap<usize, Draws>,
    /// How many of its commands failed.
    pub(super) failed: u32,
    /// The number of older idempotency keys that the batch evicted.
    pub(super) forgotten: usize,
}

impl ReplicatedState {
    /// The state before the first entry of a log that begins above `base`.
    pub(super) fn new(base: Index, configuration: Configuration, resident_keys: usize) -> Self {
        Self {
            phase: Phase::Empty,
            version: ClusterVersion::default(),
            applied: base,
            time: 0,
            configuration,
            sessions: Sessions::default(),
            resident_keys,
            host_state: None,
            chain: Chain::new(),
            unlinked: None,
            failures: 0,
            is_fresh: true,
        }
    }

    /// Reads the replicated state and the header from a snapshot.
    pub(super) fn read(
        context: &WorkerContext,
        group: GroupId,
        snapshot: &SnapshotRef,
    ) -> Result<(Self, SnapshotHeader), StopReason> {
        let (header, (mut sessions, host_state)) = read_header_and_keys(context, group, snapshot)?;
        sessions
            .stats
            .resume(header.last.index, host_state.as_ref());
        let (applied, mut chain) = (header.last.index, header.chain.clone());
        if header.image.is_some() {
            chain.push_history_point(applied);
        }
        let mut replicated = Self {
            phase: Phase::Running(header.spec.clone()),
            version: header.version,
            applied,
            time: header.environment.time,
            configuration: header.configuration.clone(),
            sessions,
            resident_keys: context.options.resident_keys,
            host_state,
            chain,
            unlinked: header.image.is_none().then_some(applied),
            failures: 0,
            is_fresh: false,
        };
        replicated.update_seals();
        Ok((replicated, header))
    }

    /// Builds the header, without an image, of a snapshot at `last` from which the fsm continues with `spec`.
    pub(super) fn header(
        &self,
        (group, last): (GroupId, LogId),
        environment: &Environment,
        spec: &MachineSpec,
        skipped: Index,
    ) -> SnapshotHeader {
        SnapshotHeader {
            group,
            last,
            configuration: self.configuration.clone(),
            environment: *environment,
            spec: spec.clone(),
            sessions: SessionSummary {
                commands: self.keys() as u64,
            },
            chain: self.chain.clone(),
            skipped,
            image: None,
            rows: None,
            version: self.version,
            keys: self.archive().summary(),
        }
    }

    /// Writes a snapshot's session section, which holds the replicated state that is not in the header.
    pub(super) fn write_sessions(
        &self,
        writer: &mut dyn SnapshotWriter,
        label: Option<Label>,
    ) -> Result<(), StopReason> {
        write_sessions(writer, (&self.sessions, self.host_state()), label)
    }

    /// The cluster version whose rules the fsm follows.
    pub(super) fn version(&self) -> ClusterVersion {
        self.version
    }

    /// Switches to the version of the entry that is about to be applied, and ages the idempotency keys. Returns the
    /// number of keys that expired.
    pub(super) fn read_stamp(&mut self, term: Term, payload: &Payload) -> u64 {
        self.switch_to(payload.version());
        match (payload.monotonic, &self.phase) {
            (Some(stamp), Phase::Running(spec)) => {
                self.sessions.keys.advance((term, stamp), &spec.limits)
            }
            _ => 0,
        }
    }

    /// Raises the version. A leader that has not heard of the adoption yet must not switch the fsm back.
    pub(super) fn switch_to(&mut self, version: ClusterVersion) {
        self.version = self.version().max(version);
    }

    /// The idempotency keys on disk.
    pub(super) fn archive(&self) -> &KeyArchive {
        &self.sessions.keys.archive
    }

    pub(super) fn archive_mut(&mut self) -> &mut KeyArchive {
        &mut self.sessions.keys.archive
    }

    pub(super) fn phase(&self) -> &Phase {
        &self.phase
    }

    /// Returns the spec of the running machine, if any.
    pub(super) fn spec(&self) -> Option<&MachineSpec> {
        match &self.phase {
            Phase::Running(spec) => Some(spec),
            _ => None,
        }
    }

    pub(super) fn applied(&self) -> Index {
        self.applied
    }

    pub(super) fn time(&self) -> u64 {
        self.time
    }

    pub(super) fn configuration(&self) -> &Configuration {
        &self.configuration
    }

    pub(super) fn chain(&self) -> &Chain {
        &self.chain
    }

    pub(super) fn failures(&self) -> u32 {
        self.failures
    }

    pub(super) fn is_fresh(&self) -> bool {
        self.is_fresh
    }

    /// How many idempotency keys are in memory.
    pub(super) fn keys(&self) -> usize {
        self.sessions.keys.len()
    }

    /// Returns the index of the entry that consumed an idempotency key, if the key is still stored.
    pub(super) fn entry_of(&self, key: &[u8; 16]) -> Result<Option<Index>, StoreError> {
        self.sessions.keys.entry_of(key)
    }

    /// Returns the memory used by the sessions and the host state.
    pub(super) fn bytes(&self) -> usize {
        self.sessions.bytes() + self.host_state().map_or(0, HostState::bytes) as usize
    }

    /// The timers, events and links, if the machine has methods.
    pub(super) fn host_state(&self) -> Option<&HostState> {
        self.host_state.as_ref()
    }

    /// The host state, for the entries that change it without a call.
    pub(super) fn host_state_mut(&mut self) -> Option<&mut HostState> {
        self.host_state.as_mut()
    }

    /// The host state of a running machine with methods, and the limits that apply to it.
    pub(super) fn host_state_with_limits(&mut self) -> Option<(&mut HostState, &Limits)> {
        match &self.phase {
            Phase::Running(spec) => Some((self.host_state.as_mut()?, &spec.limits)),
            _ => None,
        }
    }

    pub(super) fn stats(&self) -> &PluginStats {
        &self.sessions.stats
    }

    /// Replaces the plugin statistics, and returns the previous ones.
    pub(super) fn replace_stats(&mut self, stats: PluginStats) -> PluginStats {
        std::mem::replace(&mut self.sessions.stats, stats)
    }

    /// Returns the fsm's progress in its last two-phase operation.
    pub(super) fn mark(&self) -> Option<&Mark> {
        self.sessions.mark.as_ref()
    }

    pub(super) fn set_mark(&mut self, mark: Mark) {
        self.sessions.mark = Some(mark);
        self.update_seals();
    }

    pub(super) fn is_frozen(&self) -> bool {
        self.mark().is_some_and(Mark::is_frozen)
    }

    pub(super) fn pause(&self) -> Pause {
        self.sessions.pause
    }

    /// Pauses or resumes the fsm at an entry with this time, and returns the entry's verdict.
    pub(super) fn set_paused(&mut self, is_paused: bool, time: u64) -> Verdict {
        if self.spec().is_none() {
            return self.refusal();
        }
        self.sessions.pause.set(is_paused, time);
        Verdict::DONE
    }

    /// Whether this entry is the commit of the last operation.
    pub(super) fn is_committed_by(&self, body: &Body) -> bool {
        let Body::Operation(OperationEntry {
            id,
            action: OperationAction::Commit,
        }) = body
        else {
            return false;
        };
        self.mark().is_some_and(|mark| mark.id == *id)
    }

    fn update_seals(&mut self) {
        if let (Some(host_state), Some(mark)) = (&mut self.host_state, &self.sessions.mark) {
            host_state.set_sealed(mark.sealed_links());
        }
    }

    /// The events, which leave the memory while the fsm sleeps.
    pub(super) fn events_mut(&mut self) -> Option<&mut Events> {
        self.host_state.as_mut().map(HostState::events_mut)
    }

    /// Creates, updates or drops the host state for a plugin that starts at `entry`. Without methods, `schema` is
    /// `None`.
    pub(super) fn begin(&mut self, entry: &Environment, schema: Option<&Schema>) {
        match schema {
            Some(schema) => {
                let first = || match self.phase {
                    Phase::Running(_) => HostState::after_upgrade(entry.index),
                    _ => HostState::default(),
                };
                self.host_state
                    .get_or_insert_with(first)
                    .begin(entry, schema);
            }
            None => self.host_state = None,
        }
        self.update_seals();
    }

    /// Updates the host state for a change of plugin or limits at `entry`.
    pub(super) fn activate(&mut self, entry: &Environment, spec: &MachineSpec) {
        if let Some(host_state) = &mut self.host_state {
            host_state.on_spec_changed(entry, &spec.limits);
        }
    }

    /// Replaces the timers with those of an upload, at the entry `index`.
    pub(super) fn replace_host_state(&mut self, index: Index, saved: Option<HostState>) {
        self.sessions.stats.replaced = index;
        if let Some(host_state) = &mut self.host_state {
            host_state.replace(index, saved);
        }
    }

    /// Applies an entry's changes to the host state, and returns the entry's link in the outcome chain.
    pub(super) fn record_changes(&mut self, entry: &Environment, changes: &[Change]) -> ChainLink {
        let version = self.version();
        match (&mut self.host_state, &self.phase) {
            (Some(host_state), Phase::Running(spec)) if !changes.is_empty() => {
                let effects = host_state.record(entry, changes, &spec.limits, version);
                self.sessions.stats.count_timers(changes, host_state);
                ChainLink::Effects(effects)
            }
            _ => ChainLink::Plain,
        }
    }

    /// Retries or drops failed work. A machine without methods has none.
    pub(super) fn change_failed_work(
        &mut self,
        environment: &Environment,
        entry: &FailedWorkEntry,
    ) -> Verdict {
        if self.spec().is_none() {
            return self.refusal();
        }
        let counts = self
            .host_state_with_limits()
            .map(|(state, limits)| state.change_failed(environment, entry, limits));
        Verdict::Applied(Outcome::Ok(counts.unwrap_or_default().encode()))
    }

    /// Returns the verdict for all requests while no machine is running.
    pub(super) fn refusal(&self) -> Verdict {
        match self.phase {
            Phase::Retired => Verdict::Retired,
            _ => Verdict::NotRunning,
        }
    }

    /// Returns the verdict of a repeated `Create`, or `None` for the first.
    pub(super) fn duplicate_create_verdict(&self) -> Option<Verdict> {
        match &self.phase {
            Phase::Empty => None,
            Phase::Failed { outcome, .. } => Some(Verdict::Applied(outcome.clone())),
            Phase::Running(_) => Some(Verdict::DONE),
            Phase::Retired => Some(Verdict::Retired),
        }
    }

    /// Records that the guest is running with `spec`.
    pub(super) fn run(&mut self, spec: &MachineSpec) {
        self.phase = Phase::Running(spec.clone());
    }

    /// Records that the guest has permanently failed to start.
    pub(super) fn fail(&mut self, failure: &GuestFailure) {
        let reason = match failure.class {
            Some(class) => format!("{} failed: {class}\n{}", failure.step, failure.detail),
            None => format!("{} refused: {}", failure.step, failure.detail),
        };
        let outcome = failure.outcome();
        self.phase = Phase::Failed { outcome, reason };
    }

    /// Retires the fsm. Resetting the state makes all replicas equal again, including any that skipped entries.
    pub(super) fn retire(&mut self) {
        (self.phase, self.chain, self.host_state) = (Phase::Retired, Chain::new(), None);
        *self.archive_mut() = KeyArchive::default();
        self.sessions.mark = None;
        self.sessions.pause = Pause::Never;
    }

    /// Advances the applied index without applying an entry.
    pub(super) fn skip_to(&mut self, index: Index) {
        self.applied = index;
    }

    pub(super) fn configure(&mut self, configuration: Configuration) {
        if let Some(host_state) = &mut self.host_state {
            host_state.configure(&configuration, self.time);
        }
        self.configuration = configuration;
    }

    /// Replaces the idempotency keys with those of an upload. Sessions belong to the log, so their clients can
    /// continue.
    pub(super) fn replace_keys(&mut self, keys: IdempotencyKeys) {
        self.sessions.keys = keys;
        self.archive_mut().leave_log();
    }

    /// Records that the fsm has had a command, upgrade or snapshot. Restores that require an unused fsm are then
    /// refused.
    pub(super) fn mark_used(&mut self) {
        self.is_fresh = false;
    }

    /// Decides which commands of a batch to run.
    pub(super) fn plan(&self, batch: &Batch) -> Result<Plan, StoreError> {
        let policy = match self.spec() {
            None => AdmissionPolicy::Closed(self.refusal()),
            Some(_) if self.pause().is_paused() => AdmissionPolicy::Paused,
            Some(_) if self.failures >= MAX_FAILURES => AdmissionPolicy::Suspended,
            Some(spec) => AdmissionPolicy::Open(spec.limits.command_bytes),
        };
        let key_bytes = self.spec().map_or(u64::MAX, |spec| spec.limits.key_bytes);
        match batch.delivery() {
            Some(header) => Ok(Plan::of_delivery(batch, self.admit(header), &policy)),
            None => Plan::new(batch, &self.sessions, &policy, key_bytes),
        }
    }

    fn admit(&self, header: &DeliveryHeader) -> Result<Admission, Rejection> {
        self.host_state()
            .and_then(HostState::links)
            .ok_or(Rejection)?
            .admit(header)
    }

    fn links_mut(&mut self) -> Option<&mut Links> {
        self.host_state.as_mut()?.links_mut()
    }

    /// Tells the links the term of the next entry.
    pub(super) fn enter_term(&mut self, term: Term) {
        if let Some(links) = self.links_mut() {
            links.enter_term(term);
        }
    }

    /// Records the effects of the batch at `position` in the sessions and links.
    pub(super) fn record(
        &mut self,
        position: LogId,
        batch: &Batch,
        plan: Plan,
        effects: Effects,
    ) -> BatchRecord {
        let mut verdicts = plan.conclude(position, batch, effects.verdicts);
        verdicts.left_out.extend(effects.undone);
        verdicts.left_out.sort_unstable();
        self.record_waits(&verdicts.all);
        let forgotten = self.store_outcomes(position, batch, &verdicts);
        self.mark_used();
        BatchRecord {
            result: EntryResult {
                verdicts: verdicts.all,
                explanations: effects.explanations,
                runs: batch
                    .runs()
                    .iter()
                    .map(|run| run.ordinals.clone())
                    .collect(),
            },
            call_record: CallRecord {
                left_out: verdicts.left_out,
                one_by_one: effects.one_by_one,
                breaks: effects.calls.into_iter().skip(1).collect(),
                has_streams_by_ordinal: false,
                fired: (!effects.fired.is_empty()).then(|| effects.fired.into()),
            },
            draws: effects.draws,
            failed: verdicts.failed,
            forgotten,
        }
    }

    /// Marks the links on which these commands wait for queue space.
    fn record_waits(&mut self, verdicts: &[Verdict]) {
        if let Some(host_state) = self
            .host_state
            .as_mut()
            .filter(|state| state.links().is_some())
        {
            for outcome in verdicts.iter().filter_map(Verdict::outcome) {
                host_state.record_wait(outcome);
            }
        }
    }

    /// Stores the outcomes for retries, and returns the number of keys that were forgotten for them.
    fn store_outcomes(&mut self, position: LogId, batch: &Batch, verdicts: &Verdicts) -> usize {
        if let Some(header) = batch.delivery() {
            if self.admit(header).is_ok()
                && let Some(links) = self.links_mut()
            {
                links.receive(
                    header,
                    verdicts.all.iter().map_while(Verdict::outcome).cloned(),
                );
            }
            return 0;
        }
        for run in batch.runs() {
            let run_verdicts = &verdicts.all[run.ordinals.clone()];
            self.sessions.advance(run.sequence, position, run_verdicts);
        }
        self.sessions.evict_over_limit();
        // A key may reach the archive within its own batch, and a duplicate must not then store it again.
        let (mut forgotten, mut stored) = (0, BTreeSet::new());
        let overflow = match self.version() {
            ClusterVersion::V0_4 => Overflow::Forget,
            ClusterVersion::V0_5 => Overflow::Archive {
                beyond: self.resident_keys,
            },
        };
        for (ordinal, (header, verdict)) in batch.headers().iter().zip(&verdicts.all).enumerate() {
            // Also store a replayed `NotYet`: it is a command's final attempt, which duplicates a tentative attempt in
            // this batch. The tentative attempt did not store the key.
            let (Verdict::Applied(outcome)
            | Verdict::Replayed {
                outcome: outcome @ Outcome::NotYet(_),
                ..
            }) = verdict
            else {
                continue;
            };
            if let Some(key) = header.key
                && let Some(&(body, _)) = verdicts.keys.get(&key)
                && !(batch.is_tentative(ordinal) && matches!(outcome, Outcome::NotYet(_)))
                && stored.insert(key)
            {
                let keyed = KeyedOutcome {
                    key,
                    body,
                    position,
                    outcome: outcome.clone(),
                };
                forgotten += self.sessions.keys.insert(keyed, overflow);
            }
        }
        forgotten
    }

    /// Counts commands that have failed toward the suspension of the fsm.
    pub(super) fn count_failures(&mut self, failed: u32) {
        self.failures += failed;
    }

    /// Returns the chain link of a host entry that saved no snapshot.
    pub(super) fn link_of(&self, body: &Body) -> ChainLink {
        let exists_in_first_epoch = matches!(
            body,
            Body::Checkpoint | Body::Activate(_) | Body::Restore { .. }
        );
        match exists_in_first_epoch && self.spec().is_some_and(|spec| is_first_epoch(spec.epoch)) {
            true => ChainLink::FirstEpoch,
            false => ChainLink::Plain,
        }
    }

    /// Completes the entry at `index`. Returns the chain head, unless it still needs an image's digest.
    pub(super) fn finish_entry(
        &mut self,
        index: Index,
        time: u64,
        verdicts: &[Verdict],
        link: ChainLink,
    ) -> Option<ChainHead> {
        (self.applied, self.time) = (index, time);
        self.sessions.stats.count_calls(verdicts);
        self.sessions.pause.follow_time(time);
        if link.is_checkpoint() {
            self.failures = 0;
            self.mark_used();
        }
        self.chain.append(index, verdicts, link)
    }

    /// Returns true if the chain lacks the link of the snapshot that was installed.
    pub(super) fn is_unlinked(&self) -> bool {
        self.unlinked.is_some()
    }

    /// Appends the installed snapshot's chain link, if missing. `state` is the digest of the portable snapshot.
    pub(super) fn link_snapshot(&mut self, state: Digest) -> Option<ChainHead> {
        let index = self.unlinked.take()?;
        self.chain
            .append(index, &[Verdict::DONE], ChainLink::State(state))
    }
}
