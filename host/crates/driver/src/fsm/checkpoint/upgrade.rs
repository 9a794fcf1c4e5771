//! Switches an fsm to another plugin, config or limits.

use coracle_contract::rows::Rows;
use coracle_contract::{MachineSpec, Schema};

use super::refusals::{check_links, check_timers, has_timers, refusal, too_many_rows};
use super::types::{Checkpoint, Conclusion};
use crate::fsm::instance::FrozenImage;
use crate::fsm::replicated::ReplicatedState;
use crate::fsm::stop::{GuestFailure, StepError, StopReason};
use crate::fsm::verdict::Verdict;
use crate::task::Step;

impl Checkpoint<'_> {
    /// Replaces the state machine. With `drops_timers`, the timers whose method the new plugin lacks are dropped.
    pub(super) fn activate(
        &mut self,
        old: &MachineSpec,
        new: &MachineSpec,
        drops_timers: bool,
    ) -> Result<Conclusion, StepError> {
        if !self.context.machines.has(&new.plugin) {
            return Err(StopReason::PluginMissing(new.plugin).into());
        }
        // Refuse a limit below the size of the rows. The fsm's snapshots could not be restored, and quotas would
        // undercount.
        let needed = self.guest.rows().map_or(0, Rows::bytes);
        if needed > new.limits.store_bytes {
            return Err(too_many_rows(new, needed).into());
        }
        let mut next = self.replicated.clone();
        if self.changes_only_limits(old, new) {
            next.activate(self.environment, new);
            let frozen = FrozenImage::after_entry(self.environment, self.guest.freeze()?);
            let save = self.new_save_job(new, frozen, next, self.guest.baseline());
            return self.begin_from_image(save).map(Into::into);
        }
        let schema = self.context.machines.schema(new);
        let schema = schema.map_err(|fault| StepError::of(Step::Restore, fault))?;
        check_links(&next, schema.as_deref())?;
        if drops_timers && let Some(host_state) = next.host_state_mut() {
            host_state.drop_stranded(schema.as_deref());
        }
        check_timers(&next, self.guest.schema().as_deref(), schema.as_deref())?;
        self.check_durations(&next, new, schema.as_deref())?;
        let timers = next
            .host_state()
            .map_or(0, |state| state.own_timers().count());
        if schema.is_none() && timers > 0 {
            return Err(has_timers(timers).into());
        }
        // Never upgrade a machine with methods by log replay, because its commands depend on its timers and events.
        let may_replay = schema.is_none() && next.host_state().is_none();
        next.begin(self.environment, schema.as_deref());
        next.activate(self.environment, new);
        match self.save_logical_with(new, next) {
            // Fall back to log replay, unless the limits change: new limits are useful only if a checkpoint succeeds.
            Err(StepError::Guest(save_failure))
                if save_failure.step == Step::Snapshot
                    && old.limits == new.limits
                    && may_replay =>
            {
                self.activate_by_replay(new, save_failure)
            }
            saved => saved.map(Into::into),
        }
    }

    /// Refuses a plugin that would read the duration in a pending timer or callback in another unit.
    pub(super) fn check_durations(
        &self,
        next: &ReplicatedState,
        spec: &MachineSpec,
        schema: Option<&Schema>,
    ) -> Result<(), GuestFailure> {
        let running = self.guest.schema();
        let reason = next
            .host_state()
            .and_then(|state| state.misread_duration(spec, running.as_deref(), schema));
        reason.map_or(Ok(()), |reason| Err(refusal(reason)))
    }

    /// Returns true if only the limits change and the image fits them, so that no guest call is needed.
    fn changes_only_limits(&self, old: &MachineSpec, new: &MachineSpec) -> bool {
        let (live, limits) = (self.guest.live(), new.limits);
        live.is_some_and(|live| live.is_imaged() && live.memory_bytes() <= limits.memory_bytes)
            && old.limits != limits
            && *new
                == MachineSpec {
                    limits,
                    ..old.clone()
                }
    }

    /// Upgrades a plugin that cannot save its state, by replaying the log from the old base with the new plugin.
    /// Commands that failed are left out. If another command fails now, the old plugin keeps running.
    fn activate_by_replay(
        &mut self,
        new: &MachineSpec,
        failure: GuestFailure,
    ) -> Result<Conclusion, StepError> {
        let old = self.guest.base();
        let Some(base) = old.and_then(|old| old.for_successor(new, self.environment)) else {
            return Err(failure.into());
        };
        self.guest
            .begin_and_replay(base, self.replicated.applied())?;
        self.replicated.run(new);
        self.snapshots.reset_backlog();
        self.snapshots.make_urgent();
        Ok(Conclusion {
            // Warn the caller: the new plugin may have interpreted old commands differently.
            explanation: Some(failure.detail),
            ..Verdict::DONE.into()
        })
    }
}
