//! Runs one entry's calls into a machine with methods, and keeps or undoes each call.
//!
//! A call is undone in place if possible. Otherwise, the instance is rebuilt from an image and the calls kept since
//! that image.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls.

use coracle_contract::{
    Draws, Environment, Explanation, FailureClass, HitLimit, Limits, Returned, Schema,
};

use super::effects::{ExecutionCost, Failure};
use super::equal_timers::EqualTimers;
use super::guest::Guest;
use super::host_state::HostState;
use super::instance::{FrozenImage, Instance};
use super::outputs::check_commands;
use super::sends::SendTracker;
use super::stop::StopReason;
use super::verdict::Call;
use crate::version::ClusterVersion;

/// Executes the guest calls of one log entry.
#[derive(Debug)]
pub(super) struct EntryExecutor<'a> {
    guest: &'a mut Guest,
    environment: &'a Environment,
    version: ClusterVersion,
    /// An image taken after some of the kept calls, so that each is replayed at most once.
    savepoint: Option<FrozenImage>,
    /// The calls kept since the savepoint.
    kept: Vec<Call>,
    /// The fuel of the last call.
    fuel: u64,
    spent: ExecutionCost,
    sends: SendTracker<'a>,
    equal_timers: EqualTimers<'a>,
}

impl<'a> EntryExecutor<'a> {
    pub(super) fn new(
        guest: &'a mut Guest,
        environment: &'a Environment,
        host_state: &'a HostState,
        version: ClusterVersion,
    ) -> Self {
        Self {
            guest,
            environment,
            version,
            savepoint: None,
            kept: Vec::new(),
            fuel: 0,
            spent: ExecutionCost::default(),
            sends: SendTracker::new(host_state),
            equal_timers: EqualTimers::new(host_state.timers(), environment.index),
        }
    }

    /// See [`Body::with_priority`](crate::payload::Body::with_priority).
    pub(super) fn with_priority(mut self, has_priority: bool) -> Self {
        self.sends.has_priority = has_priority;
        self
    }

    /// See [`SendTracker::has_reserve`].
    pub(super) fn with_reserve(mut self, has_reserve: bool) -> Self {
        self.sends.has_reserve = has_reserve;
        self
    }

    pub(super) fn spent(&self) -> ExecutionCost {
        self.spent
    }

    /// Makes a call. Unless it fails, it must be [kept](Self::keep) or [undone](Self::undo).
    pub(super) fn call(
        &mut self,
        call: &Call,
    ) -> Result<Result<Vec<Returned>, Failure>, StopReason> {
        self.ensure_instance()?;
        self.guest.prepare_undo()?;
        let called = self.guest.call_methods(self.environment, call)?;
        let called = called.and_then(|(mut returned, fuel)| {
            let schema = self.guest.schema();
            let Err(error) = self.check(call, &mut returned, schema.as_deref()) else {
                if let Some((base, schema)) = self.guest.base().zip(schema.as_ref()) {
                    self.equal_timers
                        .resolve(call, &mut returned, &base.spec, schema);
                }
                return Ok((returned, fuel));
            };
            self.guest.abandon();
            let (class, detail) = (FailureClass::BadResult, error.as_str().into());
            Err(Failure {
                class,
                detail,
                fuel,
            })
        });
        self.spent.undone += u32::from(called.is_err());
        Ok(called.map(|(returned, fuel)| {
            self.fuel = fuel;
            returned
        }))
    }

    /// Checks the messages, results and events of a call. An error fails the whole call.
    fn check(
        &mut self,
        call: &Call,
        returned: &mut Vec<Returned>,
        schema: Option<&Schema>,
    ) -> Result<(), String> {
        let sent = self.sends.check(returned, schema, call.is_answer());
        sent.map_err(|error| error.to_string())?;
        match schema.filter(|_| self.version >= ClusterVersion::V0_5) {
            Some(schema) => {
                check_commands(schema, call, returned).map_err(|error| error.to_string())
            }
            None => Ok(()),
        }
    }

    /// Returns the random bytes drawn by the call that is not yet kept or undone.
    pub(super) fn drawn(&self) -> Draws {
        self.guest.live().map(Instance::drawn).unwrap_or_default()
    }

    /// Accepts the last call, so that it is replayed if a later call has to be undone.
    pub(super) fn keep(&mut self, call: Call) {
        self.spent.kept += self.fuel;
        self.kept.push(call);
        self.sends.keep();
        self.equal_timers.keep();
    }

    /// Like [`keep`](Self::keep), for the call of the timer with this name.
    pub(super) fn keep_timer(&mut self, name: &[u8], call: Call) {
        self.equal_timers.finish(name);
        self.keep(call);
    }

    /// Undoes the last call in place, or by dropping the instance, which is then rebuilt when next needed.
    pub(super) fn undo(&mut self) {
        self.spent.wasted += self.fuel;
        self.spent.undone += 1;
        self.guest.undo();
    }

    /// Leaves the guest in the state after the kept calls, and returns the cost of all calls.
    pub(super) fn finish(mut self) -> Result<ExecutionCost, StopReason> {
        if self.guest.live().is_none() {
            self.replay_kept_calls()?;
        }
        Ok(self.spent)
    }

    /// Rebuilds a dropped instance and takes a savepoint, so that the next undo is cheap.
    fn ensure_instance(&mut self) -> Result<(), StopReason> {
        if self.guest.live().is_some() {
            return Ok(());
        }
        self.replay_kept_calls()?;
        if !self.kept.is_empty() {
            // Drop the old savepoint first, or every modified page would be copied for it.
            self.savepoint = None;
            self.savepoint = self.guest.savepoint()?;
            self.kept.retain(|_| self.savepoint.is_none());
        }
        Ok(())
    }

    /// Rebuilds the instance from the savepoint or the previous entry, and replays the kept calls.
    fn replay_kept_calls(&mut self) -> Result<(), StopReason> {
        let index = self.environment.index;
        let rebuilt = match &self.savepoint {
            Some(savepoint) => self.guest.roll_back(savepoint),
            None => self.guest.rebuild(index - 1, drop),
        };
        rebuilt.map_err(|error| error.unexpected(index - 1))?;
        for call in &self.kept {
            // Discard the output, which was recorded when the call first ran.
            if let Err(failure) = self.guest.call_methods(self.environment, call)? {
                let class = failure.class;
                return Err(StopReason::Host(format!(
                    "rebuild at index {index} differs: a call failed: {class:?}"
                )));
            }
        }
        Ok(())
    }
}

/// Returns the failure of a command that would grow the timers to `needed` bytes, beyond their limit.
pub(super) fn too_many_timers(limits: &Limits, needed: u64) -> Failure {
    Failure {
        class: FailureClass::Memory,
        detail: Explanation {
            limit: Some(HitLimit::new(limits, "timer_bytes", Some(needed))),
            .."the fsm's timers would exceed their size limit".into()
        },
        fuel: 0,
    }
}
