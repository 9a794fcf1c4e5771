//! Applies the log entries that call into the plugin: command batches, timers, and receipts for sent messages.
//!
//! The *outcome chain* is a running hash of the results of applied entries; replicas compare its latest value, the
//! *head*, to detect divergence. A *verdict* is the replicated result of a command: its outcome, or the reason why it
//! did not run. The *host state* is the timers, events and links that the host keeps for an fsm.

use coracle_contract::Environment;
use coracle_contract::rows::Rows;
use coracle_proto::{Configuration, LogId, NodeId};

use super::batch;
use super::batch_replay;
use super::chain::ChainLink;
use super::dormancy::Trap;
use super::effects::{Change, Effects};
use super::firing::{self, TimerSelection};
use super::guest::Guest;
use super::host_state::HostState;
use super::instance::Instance;
use super::lockstep::Lockstep;
use super::lookahead::Lookahead;
use super::methods;
use super::replicated::ReplicatedState;
use super::runs::EntryResult;
use super::snapshots::Snapshots;
use super::status::Mode;
use super::stop::StopReason;
use super::totals::Totals;
use super::verdict::{CallRecord, Verdict};
use crate::links::LinkEntry;
use crate::payload::Batch;

/// The worker's components, borrowed for one entry that calls the guest.
#[derive(Debug)]
pub(super) struct CallApplier<'a> {
    pub(super) lookahead: &'a Lookahead,
    pub(super) replicated: &'a mut ReplicatedState,
    pub(super) guest: &'a mut Guest,
    pub(super) snapshots: &'a mut Snapshots,
    pub(super) totals: &'a mut Totals,
    pub(super) changes: &'a mut Vec<Change>,
    pub(super) lockstep: Option<&'a mut Lockstep>,
    pub(super) has_chained: &'a mut bool,
}

/// An entry whose calls are made and recorded.
#[derive(Debug, Default)]
pub(super) struct AppliedEntry {
    pub(super) result: EntryResult,
    /// The entry's contribution to the outcome chain, in addition to its verdicts. `None` means [`ChainLink::Plain`].
    pub(super) link: Option<ChainLink>,
    /// The fuel used by the entry's calls, if they may have run on several instances.
    pub(super) fuel: Option<u64>,
    /// The size of the data outside the log that a rebuild needs for this entry.
    pub(super) extra_bytes: usize,
}

impl CallApplier<'_> {
    /// Applies a batch: the replicated state selects the commands, the guest runs them, and the effects are recorded.
    pub(super) fn apply_batch(
        &mut self,
        position: LogId,
        environment: &Environment,
        batch: &Batch,
    ) -> Result<AppliedEntry, StopReason> {
        let (mut plan, failures) = (self.replicated.plan(batch)?, self.replicated.failures());
        let guide = self
            .lockstep
            .as_mut()
            .and_then(|lockstep| lockstep.guide.as_mut());
        if let Some(guide) = &guide {
            plan.withhold(&guide.withheld());
        }
        let undoes_refusals = self.guest.live().is_some_and(Instance::undoes_refusals);
        let version = self.replicated.version();
        let mut effects = if self.lookahead.skips(position.index) {
            // Take a snapshot soon, so that later replicas need not know about the skip.
            self.snapshots.make_urgent();
            Effects::skipped(batch.len())
        } else if let Some(guide) = guide {
            let commands = (batch, &plan.calls()[..]);
            batch_replay::call(self.guest, environment, commands, self.replicated, guide)?
        } else if let Some((host_state, spec)) =
            self.replicated.host_state().zip(self.replicated.spec())
        {
            let (commands, timers) = ((batch, &plan.calls()[..]), (host_state, &spec.limits));
            methods::call(self.guest, environment, commands, timers, version, failures)?
        } else if let Some(spec) = self.replicated.spec().filter(|_| undoes_refusals) {
            let (commands, no_timers) = ((batch, &plan.calls()[..]), HostState::default());
            let timers = (&no_timers, &spec.limits);
            methods::call(self.guest, environment, commands, timers, version, failures)?
        } else {
            batch::call(self.guest, environment, batch, &plan.calls(), failures)?
        };
        let applied = self.record_changes(environment, &mut effects);
        let mut recorded = self.replicated.record(position, batch, plan, effects);
        // With the default record, counting the calls gives the same streams.
        recorded.call_record.has_streams_by_ordinal =
            undoes_refusals && recorded.call_record != CallRecord::default();
        if let Some(lockstep) = &mut self.lockstep {
            lockstep.note(
                &recorded,
                self.guest.live().is_some_and(Instance::takes_one),
            );
        }
        self.totals
            .count_batch(&recorded.result, recorded.forgotten);
        self.guest
            .record_calls(position.index, recorded.call_record, recorded.failed);
        self.count_failures(recorded.failed);
        Ok(AppliedEntry {
            result: recorded.result,
            ..applied
        })
    }

    /// Fires the due timers. `founders` are the members to assume if the log has no configuration yet.
    pub(super) fn fire_timers(
        &mut self,
        environment: &Environment,
        founders: &[NodeId],
        selection: TimerSelection<'_>,
    ) -> Result<AppliedEntry, StopReason> {
        self.totals.firings += 1;
        // The entry may have been proposed before the pause was applied. Its timers stay due.
        if self.replicated.pause().is_paused() {
            return Ok(AppliedEntry::default());
        }
        let Some((host_state, spec)) = self.replicated.host_state().zip(self.replicated.spec())
        else {
            return Ok(AppliedEntry::default());
        };
        let mut effects = if self.lookahead.skips(environment.index) {
            self.snapshots.make_urgent();
            firing::skip(environment, host_state.timers(), selection)
        } else {
            let first = Configuration::initial(founders.iter().copied());
            let logged = Some(self.replicated.configuration())
                .filter(|configuration| configuration.index > 0);
            let timers = (host_state, &spec.limits);
            let members = logged.unwrap_or(&first);
            let originally_fired = self
                .lockstep
                .as_mut()
                .and_then(|lockstep| lockstep.fired.take());
            firing::fire(
                self.guest,
                environment,
                timers,
                self.replicated.version(),
                members,
                selection,
                originally_fired,
            )?
        };
        *self.has_chained |= effects.has_overdue();
        if let Some(trap) = Trap::of(&effects.changes, &effects.explanations) {
            self.guest.published().publish_trap(trap);
        }
        let applied = self.record_changes(environment, &mut effects);
        let extra_bytes = effects
            .fired
            .iter()
            .map(|call| size_of_val(call) + call.frame.len())
            .sum();
        let call_record = CallRecord {
            fired: (!effects.fired.is_empty()).then(|| effects.fired.into()),
            ..CallRecord::default()
        };
        self.guest.record_calls(environment.index, call_record, 0);
        self.count_failures(effects.explanations.len() as u32);
        let result = EntryResult {
            verdicts: effects.verdicts.into_iter().flatten().collect(),
            explanations: effects.explanations,
            runs: Vec::new(),
        };
        Ok(AppliedEntry {
            result,
            extra_bytes,
            ..applied
        })
    }

    /// Applies an entry that changes a message link.
    ///
    /// Receipts change the host state before their callbacks run. If a callback is interrupted, the entry is applied
    /// again, which is safe because receipts are idempotent.
    pub(super) fn apply_link(
        &mut self,
        position: LogId,
        environment: &Environment,
        entry: &LinkEntry,
    ) -> Result<AppliedEntry, StopReason> {
        let closed = match entry {
            LinkEntry::Close { link, .. } | LinkEntry::CloseIfEmpty { link, .. } => self
                .replicated
                .host_state()
                .and_then(|state| state.queue(link)),
            _ => None,
        };
        let was_full = closed.is_some_and(|queue| queue.is_full);
        let version = self.replicated.version();
        let host_state = self.replicated.host_state_mut();
        let outcome =
            host_state.map(|state| state.apply_link(position, environment.time, entry, version));
        let verdict = outcome.map_or_else(|| self.replicated.refusal(), Verdict::Applied);
        let mut applied = match entry {
            LinkEntry::Receipts { .. } => {
                self.fire_timers(environment, &[], TimerSelection::Answers)?
            }
            LinkEntry::PriorityReceipts { link, founders, .. } => self.fire_timers(
                environment,
                founders,
                TimerSelection::BlockedAndAnswers { link },
            )?,
            _ => AppliedEntry::default(),
        };
        if let LinkEntry::Receipts { link, .. }
        | LinkEntry::PriorityReceipts { link, .. }
        | LinkEntry::Open { link, .. }
        | LinkEntry::OpenHook { link, .. }
        | LinkEntry::Close { link, .. }
        | LinkEntry::CloseIfEmpty { link, .. }
        | LinkEntry::DropAnswers { link } = entry
            && let Some(limits) = self.replicated.spec().map(|spec| spec.limits)
            && let Some(host_state) = self.replicated.host_state_mut()
        {
            match was_full && host_state.queue(link).is_none() {
                true => host_state.wake(environment, link, &limits),
                false => host_state.release(environment, link, &limits),
            }
        }
        if let LinkEntry::WakeCommands { link }
        | LinkEntry::PriorityReceipts {
            link,
            wakes_commands: true,
            ..
        } = entry
            && let Some((host_state, limits)) = self.replicated.host_state_with_limits()
            && host_state.queue(link).is_some_and(|queue| queue.is_full)
        {
            host_state.wake_commands(environment, link, limits);
        }
        // The entry's proposer receives the first verdict.
        applied.result.verdicts.insert(0, verdict);
        applied.result.explanations.clear();
        Ok(applied)
    }

    /// Records an entry's effects in the host state and counts their cost.
    fn record_changes(&mut self, environment: &Environment, effects: &mut Effects) -> AppliedEntry {
        let wasted = effects.spent.map_or(0, |cost| cost.wasted);
        self.totals.fuel_of_failed += effects.fuel_of_failed;
        self.totals.fuel_of_undone += wasted;
        self.totals.undone += effects.undone.len() as u64;
        // Count the undone calls toward the next checkpoint, because a restart replays them too.
        self.snapshots.count_fuel(wasted);
        *self.changes = std::mem::take(&mut effects.changes);
        let link = self.replicated.record_changes(environment, self.changes);
        AppliedEntry {
            link: Some(link.with_rows(self.guest.rows().map_or(0, Rows::sum))),
            fuel: effects.spent.map(|cost| cost.kept),
            ..AppliedEntry::default()
        }
    }

    fn count_failures(&mut self, failed: u32) {
        match (failed, self.guest.mode(), self.replicated.spec()) {
            (0, ..) | (.., None) => {}
            (failed, Mode::Logical, _) => {
                self.replicated.count_failures(failed);
                self.snapshots.make_urgent();
            }
            // A restart replays the failed calls. Their exact fuel is unknown, so assume the limit.
            (failed, _, Some(spec)) => {
                let fuel = spec.limits.command_fuel.saturating_mul(failed.into());
                self.snapshots.count_fuel(fuel);
            }
        }
    }
}
