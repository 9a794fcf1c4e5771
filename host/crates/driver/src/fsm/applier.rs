//! Applies a group's log to the worker's components, one entry at a time.
//!
//! Replicated state changes only when an entry completes, although the live instance may be dropped earlier. An
//! interrupted entry can therefore be applied again.
//!
//! The *outcome chain* is a running hash of the results of applied entries; replicas compare its latest value, the
//! *head*, to detect divergence. The *host state* is the timers, events and links that the host keeps for an fsm. A
//! *worker* applies one group's committed entries to its state machine. A *guest* is a running instance of a plugin.

mod skipping;

use coracle_contract::{Digest, Environment, MachineSpec};
use coracle_proto::{Entry, EntryKind, GroupId, Index, LogId};

use super::base::Base;
use super::calls::{AppliedEntry, CallApplier};
use super::chain::ChainLink;
use super::chain_history::UnpublishedHeads;
use super::checkpoint::{Checkpoint, Conclusion, Staged, has_timers};
use super::effects::Change;
use super::entries::{configuration, decode, environment, read};
use super::firing::TimerSelection;
use super::freeze;
use super::guest::Guest;
use super::host_state::HostState;
use super::instance::Instance;
use super::lockstep::Lockstep;
use super::lookahead::{Lookahead, can_be_skipped};
use super::migrating::MigrationApplier;
use super::options::{WorkerContext, WorkerOptions};
use super::outbox::Outbox;
use super::participant::Participant;
use super::plugin_stats::PluginStats;
use super::recovering::apply_recovery;
use super::replicated::{Phase, ReplicatedState};
use super::row_monitor::RowMonitor;
use super::runs::EntryResult;
use super::saver::Saver;
use super::snapshots::Snapshots;
use super::status::{Mode, WorkerState, WorkerStatus};
use super::stop::{GuestFailure, StepError, StopReason};
use super::totals::Totals;
use super::unloading;
use super::verdict::Verdict;
use crate::links::LinkView;
use crate::operations::OperationEntry;
use crate::payload::{Body, brings_plugin};
use crate::rollback::Rollback;
use crate::task::{Answer, Progress, UnknownReason};
use crate::{Floor, SnapshotRef};

/// Keeps a worker's components at the same log index. Applies entries on request, or returns a [`StopReason`].
#[derive(Debug)]
pub(super) struct Applier {
    context: WorkerContext,
    group: GroupId,
    /// The log's starting point, from which the state is rebuilt if there is no snapshot.
    first: Floor,
    replicated: ReplicatedState,
    guest: Guest,
    /// The state that a prepared restore has loaded. The guest has no live instance meanwhile.
    staged: Option<Box<Staged>>,
    row_monitor: RowMonitor,
    /// Watches the files of the archived idempotency keys.
    key_monitor: RowMonitor,
    snapshots: Snapshots,
    lookahead: Lookahead,
    /// The entry that could not be applied, if it is one that can be skipped.
    stuck: Option<Index>,
    totals: Totals,
    unpublished: UnpublishedHeads,
    /// The last entry's changes to timers and events.
    changes: Vec<Change>,
    /// Set only in a replay that runs alongside the fsm.
    lockstep: Option<Lockstep>,
    /// Whether the plugin or leader may have changed since the last report that the plugin ignores callers.
    must_report_ignored_callers: bool,
    /// Whether a timer has set another timer that is already overdue.
    has_chained: bool,
}

impl Applier {
    /// Creates an applier at the start of the log. If `floor` has a snapshot, the caller must then install it.
    pub(super) fn new(group: GroupId, context: WorkerContext, floor: &Floor, saver: Saver) -> Self {
        let base = floor
            .base()
            .filter(|_| floor.snapshot.is_none())
            .unwrap_or(0);
        Self {
            group,
            first: Floor::first(base, floor.configuration.clone()),
            replicated: ReplicatedState::new(
                base,
                floor.configuration.clone(),
                context.options.resident_keys,
            ),
            guest: Guest::new(group, context.clone()),
            staged: None,
            row_monitor: RowMonitor::default(),
            key_monitor: RowMonitor::default(),
            snapshots: Snapshots::new(group, context.clone(), saver),
            lookahead: Lookahead::after(base, 0),
            stuck: None,
            totals: Totals::default(),
            unpublished: UnpublishedHeads::default(),
            changes: Vec::new(),
            lockstep: None,
            must_report_ignored_callers: true,
            has_chained: false,
            context,
        }
    }

    pub(super) fn context(&self) -> &WorkerContext {
        &self.context
    }

    pub(super) fn replicated(&self) -> &ReplicatedState {
        &self.replicated
    }

    pub(super) fn guest(&self) -> &Guest {
        &self.guest
    }

    pub(super) fn guest_mut(&mut self) -> &mut Guest {
        &mut self.guest
    }

    pub(super) fn snapshots(&self) -> &Snapshots {
        &self.snapshots
    }

    pub(super) fn lookahead(&self) -> &Lookahead {
        &self.lookahead
    }

    pub(super) fn applied(&self) -> Index {
        self.replicated.applied()
    }

    /// Takes the last entry's changes to timers and events.
    pub(super) fn take_changes(&mut self) -> Vec<Change> {
        std::mem::take(&mut self.changes)
    }

    /// Returns the next timer's due time and the number of timer entries applied so far.
    pub(super) fn next_timer(&self) -> (Option<u64>, u64) {
        let next = self
            .replicated
            .host_state()
            .filter(|_| !self.replicated.is_frozen() && !self.replicated.pause().is_paused())
            .and_then(|state| state.timers().next());
        (next, self.totals.firings)
    }

    /// Returns true if a timer has set an overdue one since the last call.
    pub(super) fn take_chained(&mut self) -> bool {
        std::mem::take(&mut self.has_chained)
    }

    /// Returns the applied index if the plugin ignores callers and the leader may not know that yet.
    pub(super) fn take_ignored_callers(&mut self) -> Option<Index> {
        let ignores = self.guest.asks_caller() == Some(false);
        let should_report =
            self.must_report_ignored_callers && ignores && self.state() == WorkerState::Running;
        self.must_report_ignored_callers &= !should_report;
        should_report.then(|| self.applied())
    }

    pub(super) fn lockstep(&mut self) -> &mut Lockstep {
        self.lockstep.get_or_insert_default()
    }

    /// Skips the next entry, for a replica that does not read as far as the `Skip` entry.
    pub(super) fn skip_next(&mut self) {
        self.lookahead.skip(self.applied() + 1, 0);
    }

    /// Reverts an upgrade's host timers after the previous plugin has restored the upgrade's snapshot.
    pub(super) fn undo_upgrade(&mut self) {
        if let Some((host_state, schema)) =
            self.replicated.host_state_mut().zip(self.guest.schema())
        {
            host_state.undo_begin(&schema);
        }
    }

    fn plugin(&self) -> Option<Digest> {
        self.replicated.spec().map(|spec| spec.plugin)
    }

    pub(super) fn is_stuck(&self) -> bool {
        self.stuck.is_some()
    }

    /// Clears the stuck entry, so that none is offered for skipping until the worker stops again.
    pub(super) fn clear_stuck(&mut self) {
        self.stuck = None;
    }

    pub(super) fn commit_through(&mut self, index: Index) {
        self.lookahead.commit_through(index);
    }

    pub(super) fn set_options(&mut self, options: WorkerOptions) {
        self.context.options = options;
        self.guest.set_options(options);
        self.snapshots.set_options(options);
    }

    /// Returns the worker's state, assuming that it has not stopped.
    pub(super) fn state(&self) -> WorkerState {
        let is_up = self.guest.live().is_some()
            || self.guest.mode() == Mode::Asleep
            || self.staged.is_some();
        match self.replicated.phase() {
            Phase::Running(_) if is_up => WorkerState::Running,
            Phase::Empty | Phase::Running(_) => WorkerState::Starting,
            Phase::Failed { reason, .. } => WorkerState::Failed {
                reason: reason.clone(),
            },
            Phase::Retired => WorkerState::Retired,
        }
    }

    pub(super) fn status(&self, state: WorkerState) -> WorkerStatus {
        let (replicated, guest) = (&self.replicated, &self.guest);
        WorkerStatus {
            group: self.group,
            state,
            applied: replicated.applied(),
            stuck: self.stuck.filter(|index| self.lookahead.may_skip(*index)),
            spec: replicated.spec().cloned(),
            chain: replicated.chain().head(),
            chains: replicated.chain().recent().collect(),
            snapshot_index: self.snapshots.index(),
            snapshot_has_skipped_entry: self.snapshots.has_skipped_entry(),
            configuration: replicated.configuration().clone(),
            sessions: replicated.keys(),
            failures: replicated.failures(),
            totals: Totals {
                beginnings: guest.histories_begun(),
                key_bytes: replicated.archive().rows().bytes(),
                ..replicated.stats().report(self.totals)
            },
            memory_bytes: guest.live().map_or(0, Instance::memory_bytes),
            asks_caller: guest.asks_caller(),
            mode: guest.mode(),
            schema: guest.schema(),
            tables: replicated.host_state().map(HostState::status),
            rows: guest.base().and(self.row_monitor.summary()),
            catalog: guest.base().and(self.row_monitor.catalog()),
            operation: replicated.mark().cloned(),
            pause: replicated.pause(),
            migration: guest.base().and(self.row_monitor.migration()),
        }
    }

    /// Publishes the chain heads, events, links and applied state to other threads.
    pub(super) fn publish(&mut self, state: WorkerState) {
        self.unpublished.points.extend(self.snapshots.take_heads());
        let (commit, skipped) = (
            self.lookahead.commit(),
            self.lookahead.last_skipped(Index::MAX),
        );
        let published = self.guest.published();
        published.publish_chain(&mut self.unpublished, commit, skipped);
        let events = self.replicated.host_state().map(HostState::events);
        published.feed().publish(self.group, self.applied(), events);
        let is_paused = self.replicated.pause().is_paused();
        published.publish_links(
            self.replicated
                .host_state()
                .and_then(|state| state.link_view(self.applied()))
                .map(|view| LinkView { is_paused, ..view }),
        );
        // If an operation has frozen the fsm, refuse queries before publishing. Allow them again only after publishing,
        // so that no query sees a state that is being replaced.
        if self.replicated.is_frozen() {
            published.refuse_queries(true);
        }
        self.guest.publish(self.applied(), state);
        published.refuse_queries(self.replicated.is_frozen());
    }

    /// Replaces the entire state with a newer snapshot.
    pub(super) fn install(
        &mut self,
        snapshot: SnapshotRef,
        outbox: &mut Outbox,
    ) -> Result<(), StopReason> {
        let (replicated, header) = ReplicatedState::read(&self.context, self.group, &snapshot)?;
        let (last, commit) = (replicated.applied(), self.lookahead.commit());
        self.unpublished = UnpublishedHeads::from_chain(replicated.chain());
        self.totals.failed_at_snapshot = self.totals.failed;
        self.totals.time = replicated.time();
        (self.replicated, self.staged) = (replicated, None);
        self.guest.reset(Some(Base::of(&header, &snapshot)));
        self.guest.wake();
        self.snapshots.install(&header, snapshot, outbox);
        self.lookahead = Lookahead::after(last, header.skipped);
        self.lookahead.commit_through(commit);
        outbox.on_snapshot_installed(last);
        Ok(())
    }

    /// Replaces a lost snapshot file with another replica's file for the same entry.
    pub(super) fn replace_file(&mut self, snapshot: SnapshotRef) {
        self.guest.replace_file(&snapshot);
        self.snapshots.replace_file(snapshot);
    }

    /// Rebuilds the live instance if it is missing. The guest may fail only on its first start.
    pub(super) fn rebuild_instance(&mut self) -> Result<(), StepError> {
        if self.staged.is_some() {
            return Ok(());
        }
        let (replicated, heads) = (&mut self.replicated, &mut self.unpublished.heads);
        // Keep the outcome chain correct while the replica waits for its plugin.
        if replicated.is_unlinked()
            && let Some(state) = self.guest.digest_without_plugin()?
        {
            heads.extend(replicated.link_snapshot(state));
        }
        let applied = replicated.applied();
        let link = |state| heads.extend(replicated.link_snapshot(state));
        self.guest.rebuild(applied, link)?;
        self.update_row_stats();
        Ok(())
    }

    fn update_row_stats(&mut self) {
        if let Some(live) = self.guest.live() {
            self.row_monitor.note(live.rows());
        }
    }

    /// Prevents the next snapshot from reusing the files of a corrupt snapshot.
    pub(super) fn distrust_files(&mut self) {
        self.guest.reset_baseline();
        self.row_monitor.distrust_files();
        self.key_monitor.distrust_files();
    }

    /// Adapts the host state after the guest has restored another plugin's snapshot. If only one of the plugins has
    /// methods, the host state is created or dropped, as in an upgrade.
    pub(super) fn adapt_host_state(&mut self) -> Result<(), GuestFailure> {
        let timers = self
            .replicated
            .host_state()
            .map(|state| state.own_timers().count());
        match (self.guest.schema(), timers) {
            (None, Some(timers @ 1..)) => return Err(has_timers(timers)),
            (Some(_), Some(_)) | (None, None) => {}
            (schema, _) => {
                let last = Environment {
                    index: self.applied(),
                    time: self.replicated.time(),
                    seed: [0; 32],
                };
                self.replicated.begin(&last, schema.as_deref());
            }
        }
        Ok(())
    }

    fn ensure_live(&mut self) -> Result<(), StopReason> {
        if self.guest.mode() != Mode::Asleep {
            let fsm = (&self.context, self.group);
            unloading::reload_events(fsm, &mut self.replicated, &self.snapshots)?;
        }
        let rebuilt = self.rebuild_instance();
        rebuilt.map_err(|error| error.unexpected(self.applied()))?;
        if let Some(rows) = self.guest.rows() {
            self.row_monitor.check(rows)?;
        }
        Ok(self.key_monitor.check(self.replicated.archive().rows())?)
    }

    /// Applies entries up to `through`, limited to one read of the log.
    pub(super) fn apply_up_to(
        &mut self,
        through: Index,
        outbox: &mut Outbox,
    ) -> Result<(), StopReason> {
        self.stuck = None;
        self.ensure_live()?;
        if self.applied() >= through {
            return Ok(());
        }
        for entry in &read(&self.context, self.group, self.applied() + 1, through)? {
            if entry.kind == EntryKind::Normal {
                self.guest.wake();
            }
            self.ensure_live()?;
            if let Err(stop) = self.apply(entry, outbox) {
                self.stuck = can_be_skipped(entry).then_some(entry.index);
                // The instance may have applied part of the entry.
                if self.guest.mode() == Mode::Imaged {
                    self.guest.discard();
                }
                return Err(stop);
            }
            // A recovery has raised the index, so the rest of this log is obsolete.
            if self.applied() > entry.index {
                break;
            }
            // Take no image during a lockstep replay, which may still need the state from before the entry.
            if self.lockstep.is_none() {
                self.guest.freeze_if_due()?;
            }
        }
        self.ensure_live()
    }

    fn apply(&mut self, entry: &Entry, outbox: &mut Outbox) -> Result<(), StopReason> {
        let mut time = self.replicated.time();
        self.changes.clear();
        self.replicated.enter_term(entry.term);
        self.must_report_ignored_callers |=
            entry.kind == EntryKind::Noop || brings_plugin(&entry.payload);
        let applied = match entry.kind {
            EntryKind::Noop => AppliedEntry::default(),
            EntryKind::Configuration => {
                self.replicated.configure(configuration(entry)?);
                AppliedEntry::default()
            }
            EntryKind::Normal => {
                let payload = decode(entry)?;
                self.totals.forgotten += self.replicated.read_stamp(entry.term, &payload);
                // Only commands add keys. Other entries must not need disk space, because some of them free it.
                if matches!(payload.body, Body::Commands(_)) {
                    self.replicated
                        .archive_mut()
                        .flush_if_due(&*self.context.machines)?;
                }
                let mut environment = environment(entry.index, &payload, time);
                if let Some(staged) = &self.staged
                    && self.replicated.is_committed_by(&payload.body)
                {
                    // Reuse the time at which the restore was prepared, because a snapshot stores one time for both
                    // `restore` and the group. This is safe, since no guest has seen a later time.
                    environment.time = staged.environment.time;
                }
                time = environment.time;
                self.apply_body(entry.id(), &environment, &payload.body, outbox)?
            }
        };
        if self.applied() > entry.index {
            return Ok(());
        }
        let (index, bytes) = (entry.index, entry.payload.len() + applied.extra_bytes);
        let (result, link) = (applied.result, applied.link.unwrap_or(ChainLink::Plain));
        let head = self
            .replicated
            .finish_entry(index, time, &result.verdicts, link);
        self.unpublished.heads.extend(head);
        let fuel = self.guest.finish_entry(index, time, bytes, applied.fuel);
        self.snapshots.count_entry(bytes, fuel);
        self.update_row_stats();
        self.snapshots.count_fuel(self.row_monitor.take_fuel());
        self.totals.count(&result.verdicts);
        self.totals.fuel += fuel + self.guest.take_conversion_fuel();
        self.totals.time = time;
        let host_state = self.replicated.host_state_mut();
        if host_state.is_some_and(HostState::take_discarded) {
            self.totals.discarded_at = Some(time);
        }
        if link.is_checkpoint() {
            self.totals.failed_at_snapshot = self.totals.failed;
        }
        outbox.applied(entry.id(), result);
        Ok(())
    }

    fn apply_body(
        &mut self,
        position: LogId,
        environment: &Environment,
        body: &Body,
        outbox: &mut Outbox,
    ) -> Result<AppliedEntry, StopReason> {
        if self.replicated.is_frozen() && !freeze::admits(body) {
            return Ok(freeze::refuse(&mut self.guest, position.index, body));
        }
        let conclusion: Conclusion = match body {
            Body::Operation(entry) => self.apply_operation(position, environment, entry, outbox)?,
            Body::Recovery(entry) => {
                let parts = self.checkpoint(position, environment, outbox);
                if let Some(snapshot) = apply_recovery(parts, *entry)? {
                    self.install(snapshot, outbox)?;
                }
                Verdict::DONE.into()
            }
            Body::Commands(batch) => return self.calls().apply_batch(position, environment, batch),
            Body::Link(entry) => return self.calls().apply_link(position, environment, entry),
            Body::Timers { founders } => {
                return self.calls().fire_timers(
                    environment,
                    founders,
                    TimerSelection::All { least_step: None },
                );
            }
            Body::OrderedTimers {
                founders,
                least_step,
            } => {
                let least_step = Some(*least_step);
                return self.calls().fire_timers(
                    environment,
                    founders,
                    TimerSelection::All { least_step },
                );
            }
            Body::Migration(entry) => return self.migration_applier(environment).apply(entry),
            Body::Create(spec) => self.create(environment, spec)?.into(),
            Body::Checkpoint
            | Body::Export
            | Body::Epoch(_)
            | Body::Restore { .. }
            | Body::CreateFrom { .. } => {
                self.checkpoint(position, environment, outbox).apply(body)?
            }
            Body::Activate(MachineSpec { plugin, .. })
            | Body::ActivateDroppingTimers(MachineSpec { plugin, .. })
            | Body::Rollback(Rollback { plugin, .. }) => {
                self.switch_plugin(position, environment, (body, *plugin), outbox)?
            }
            Body::Retire => {
                self.retire(outbox);
                Verdict::DONE.into()
            }
            Body::RewindWithHooks => {
                if let Some(host_state) = self.replicated.host_state_mut() {
                    host_state.rewind(environment.time);
                }
                Verdict::DONE.into()
            }
            Body::Start => {
                if let Some((host_state, schema)) =
                    self.replicated.host_state_mut().zip(self.guest.schema())
                {
                    host_state.start(environment, &schema);
                }
                Verdict::DONE.into()
            }
            Body::SetPaused(is_paused) => self
                .replicated
                .set_paused(*is_paused, environment.time)
                .into(),
            Body::FailedWork(entry) => self
                .replicated
                .change_failed_work(environment, entry)
                .into(),
            Body::Skip { index } => self.finish_skip(position, *index).into(),
            // `environment` has already moved the time back.
            Body::Rewind => Verdict::DONE.into(),
        };
        if conclusion.saved.is_some() && body.fills_indexes() {
            self.snapshots.make_urgent();
        }
        let link = conclusion
            .saved
            .unwrap_or_else(|| self.replicated.link_of(body));
        Ok(AppliedEntry {
            result: EntryResult::single(conclusion.verdict, conclusion.explanation),
            link: Some(link),
            ..AppliedEntry::default()
        })
    }

    /// Applies an upgrade, a change of limits or a rollback, after which `plugin` is to run.
    fn switch_plugin(
        &mut self,
        position: LogId,
        environment: &Environment,
        (body, plugin): (&Body, Digest),
        outbox: &mut Outbox,
    ) -> Result<Conclusion, StopReason> {
        // The entry's snapshot must have the new plugin's counts, so they are set first and undone if the entry fails.
        let previous = (self.plugin() != Some(plugin)).then(|| {
            let stats = PluginStats::inheriting(self.replicated.host_state());
            self.replicated.replace_stats(stats)
        });
        let conclusion = self.checkpoint(position, environment, outbox).apply(body);
        if let Some(stats) = previous.filter(|_| self.plugin() != Some(plugin)) {
            self.replicated.replace_stats(stats);
        }
        let conclusion = conclusion?;
        let builds_own_indexes = self
            .guest
            .schema()
            .is_some_and(|schema| schema.tables.is_none());
        if conclusion.saved.is_some()
            && builds_own_indexes
            && self.row_monitor.migration().is_some()
        {
            // Request a checkpoint soon. Otherwise each start from this entry's snapshot would build the plugin's
            // indexes again.
            self.snapshots.make_urgent();
        }
        self.replicated.mark_used();
        self.totals.record_spec_change(conclusion.saved.is_some());
        Ok(conclusion)
    }

    fn apply_operation(
        &mut self,
        position: LogId,
        environment: &Environment,
        entry: &OperationEntry,
        outbox: &mut Outbox,
    ) -> Result<Conclusion, StopReason> {
        let mut staged = self.staged.take();
        let participant = Participant {
            parts: self.checkpoint(position, environment, outbox),
            staged: &mut staged,
        };
        let conclusion = participant.apply(entry);
        self.staged = staged;
        conclusion
    }

    fn calls(&mut self) -> CallApplier<'_> {
        CallApplier {
            lookahead: &self.lookahead,
            replicated: &mut self.replicated,
            guest: &mut self.guest,
            snapshots: &mut self.snapshots,
            totals: &mut self.totals,
            changes: &mut self.changes,
            lockstep: self.lockstep.as_mut(),
            has_chained: &mut self.has_chained,
        }
    }

    fn migration_applier<'a>(&'a mut self, environment: &'a Environment) -> MigrationApplier<'a> {
        MigrationApplier {
            machines: &*self.context.machines,
            environment,
            is_skipped: self.lookahead.skips(environment.index),
            replicated: &self.replicated,
            guest: &mut self.guest,
            snapshots: &mut self.snapshots,
        }
    }

    fn create(
        &mut self,
        environment: &Environment,
        spec: &MachineSpec,
    ) -> Result<Verdict, StopReason> {
        if let Some(verdict) = self.replicated.duplicate_create_verdict() {
            return Ok(verdict);
        }
        match self.guest.begin(Base::new(spec, environment, None)) {
            Ok(_) => {
                self.replicated
                    .begin(environment, self.guest.schema().as_deref());
                self.replicated.run(spec);
                Ok(Verdict::DONE)
            }
            Err(StepError::Guest(failure)) => {
                self.replicated.fail(&failure);
                Ok(Verdict::Applied(failure.outcome()))
            }
            Err(StepError::Stop(stop)) => Err(stop),
        }
    }

    fn checkpoint<'a>(
        &'a mut self,
        position: LogId,
        environment: &'a Environment,
        outbox: &'a mut Outbox,
    ) -> Checkpoint<'a> {
        Checkpoint {
            context: &self.context,
            group: self.group,
            position,
            environment,
            lookahead: &self.lookahead,
            replicated: &mut self.replicated,
            guest: &mut self.guest,
            snapshots: &mut self.snapshots,
            outbox,
        }
    }

    /// Saves a portable snapshot after the entry `last` and restarts from it with `spec`. This is not a logged
    /// checkpoint, so a suspended fsm stays suspended.
    pub(super) fn save(
        &mut self,
        last: LogId,
        spec: &MachineSpec,
        outbox: &mut Outbox,
    ) -> Result<(), StepError> {
        let environment = Environment {
            index: self.applied(),
            time: self.replicated.time(),
            seed: [0; 32],
        };
        self.checkpoint(last, &environment, outbox)
            .save_logical(spec)?;
        self.update_row_stats();
        self.snapshots.reset_backlog();
        self.replicated.mark_used();
        Ok(())
    }

    fn retire(&mut self, outbox: &mut Outbox) {
        self.replicated.retire();
        self.staged = None;
        self.guest.reset(None);
        // Requests that wait for a snapshot get the same answer as those that arrive after the retirement.
        self.release_answers(&Verdict::Retired.answer(LogId::default(), None), outbox);
        self.cancel_pending_saves(outbox);
    }

    /// Collects the snapshots that the saver has written.
    pub(super) fn take_saved(&mut self, outbox: &mut Outbox) -> Result<(), StopReason> {
        self.snapshots.take_saved(&mut self.guest, outbox)
    }

    /// Writes all snapshots that are queued for the saver.
    pub(super) fn save_all(&mut self, outbox: &mut Outbox) -> Result<(), StopReason> {
        self.snapshots.save_until(0, &mut self.guest, outbox)
    }

    /// Holds back the answers to requests whose snapshot is not yet durable.
    pub(super) fn hold_answers(&mut self, outbox: &mut Outbox) {
        self.snapshots.hold_answers(outbox);
    }

    /// Sends `answer` to the requests that wait for a snapshot, instead of their held answers.
    pub(super) fn release_answers(&mut self, answer: &Answer, outbox: &mut Outbox) {
        self.snapshots.release_answers(answer, outbox);
    }

    /// Cancels the snapshots that are not yet durable, because the fsm is being removed.
    pub(super) fn cancel_pending_saves(&mut self, outbox: &mut Outbox) {
        self.snapshots
            .cancel_saves(UnknownReason::Removed, false, outbox);
    }

    /// Unloads an idle imaged guest, or requests the checkpoint that is needed first.
    pub(super) fn sleep(&mut self, outbox: &mut Outbox) {
        if self.snapshots.unsaved() > 0 {
            return;
        }
        self.changes = Vec::new();
        self.totals
            .record_sleep(self.guest.live().map(Instance::memory_bytes));
        if !unloading::sleep(&mut self.replicated, &mut self.guest, &self.snapshots) {
            outbox.progress(Progress::CheckpointDue { urgent: false });
        }
    }
}
