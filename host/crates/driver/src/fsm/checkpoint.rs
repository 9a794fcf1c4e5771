//! Applies the host entries that save the state: checkpoints, upgrades, restores and rollbacks.
//!
//! Each takes effect at the same index on every replica. If the guest fails, the old state remains.
//!
//! An imaged fsm takes an image and keeps its instance. A logical fsm, or one that changes its plugin, writes a
//! portable snapshot and starts a new instance from it.
//!
//! An *image* is a memory snapshot of a plugin instance between two calls. A plugin or fsm is *imaged* if the host can
//! take memory images of it, and *logical* otherwise. A *portable snapshot* is the state as serialized by the plugin
//! itself. A *host entry* is a log entry that carries no client commands, such as a checkpoint or an upgrade.

mod refusals;
mod restore;
mod rollback;
mod saving;
mod types;
mod upgrade;

use coracle_contract::MachineSpec;

pub(super) use self::refusals::has_timers;
use self::refusals::in_use;
pub use self::refusals::lacks_timer_method;
pub(super) use self::restore::Staged;
pub(super) use self::types::{Checkpoint, Conclusion};
use super::chain::ChainLink;
use super::replicated::Phase;
use super::status::Mode;
use super::stop::{StepError, StopReason};
use super::verdict::Verdict;
use crate::payload::Body;
use crate::task::Progress;

impl Checkpoint<'_> {
    /// Applies the entry.
    pub(super) fn apply(mut self, body: &Body) -> Result<Conclusion, StopReason> {
        let Some(spec) = self.replicated.spec().cloned() else {
            return match body {
                Body::CreateFrom {
                    image,
                    spec,
                    fills_indexes,
                } if *self.replicated.phase() == Phase::Empty => {
                    let attempt = self.restore(spec, *image, *fills_indexes);
                    self.conclude(attempt.map(Conclusion::from))
                }
                _ => Ok(self.replicated.refusal().into()),
            };
        };
        match body {
            Body::CreateFrom { .. } => self.conclude(Err(in_use().into())),
            Body::Activate(_)
            | Body::ActivateDroppingTimers(_)
            | Body::Restore { .. }
            | Body::Rollback(_)
                if self.is_skipped() =>
            {
                // Take a snapshot soon, so that later replicas need not know about the skip.
                self.snapshots.make_urgent();
                Ok(Verdict::SKIPPED.into())
            }
            Body::Activate(new) | Body::ActivateDroppingTimers(new) => {
                let drops_timers = matches!(body, Body::ActivateDroppingTimers(_));
                let attempt = self.activate(&spec, new, drops_timers);
                self.conclude(attempt)
            }
            Body::Restore { fresh: true, .. } if !self.replicated.is_fresh() => {
                self.conclude(Err(in_use().into()))
            }
            Body::Restore {
                image,
                fills_indexes,
                ..
            } => {
                let attempt = self.restore(&spec, *image, *fills_indexes);
                self.finish_upload_entry(attempt)
            }
            Body::Rollback(rollback) => {
                let attempt = self.roll_back(spec, rollback);
                self.finish_upload_entry(attempt)
            }
            _ => self.take(spec, body),
        }
    }

    /// Completes a restore or rollback entry, which may have read an uploaded snapshot.
    fn finish_upload_entry(
        &mut self,
        attempt: Result<ChainLink, StepError>,
    ) -> Result<Conclusion, StopReason> {
        let conclusion = self.conclude(attempt.map(Conclusion::from))?;
        if conclusion.saved.is_none() {
            // Request a checkpoint soon, so that this entry is not replayed. A replay needs the upload, which will
            // expire.
            self.snapshots.make_urgent();
        }
        Ok(conclusion)
    }

    pub(super) fn is_skipped(&self) -> bool {
        self.lookahead.skips(self.position.index)
    }

    /// Converts a guest failure into an outcome. Any attempt to save restarts the count toward the next checkpoint.
    fn conclude(
        &mut self,
        attempt: Result<Conclusion, StepError>,
    ) -> Result<Conclusion, StopReason> {
        let conclusion = match attempt {
            // Success without a snapshot means a skip or an upgrade by log replay. Both have already reset the backlog.
            Ok(conclusion) if conclusion.saved.is_none() => return Ok(conclusion),
            Ok(conclusion) => conclusion,
            Err(StepError::Stop(stop)) => return Err(stop),
            Err(StepError::Guest(failure)) => {
                // A call may have modified the instance, so force a rebuild.
                self.guest.discard();
                Conclusion::from(&failure)
            }
        };
        self.snapshots.reset_backlog();
        Ok(conclusion)
    }

    /// Applies a checkpoint, an export or an epoch change.
    fn take(&mut self, spec: MachineSpec, body: &Body) -> Result<Conclusion, StopReason> {
        let attempt = match (body, self.guest.mode()) {
            _ if self.is_skipped() => {
                self.snapshots.reset_backlog();
                Ok(Verdict::SKIPPED.into())
            }
            (Body::Epoch(epoch), _) => self.save_logical(&spec.in_epoch(*epoch)).map(Into::into),
            (_, Mode::Logical) => self.save_logical(&spec).map(Into::into),
            _ => Ok(self.save_image(&spec, *body == Body::Export)?.into()),
        };
        let conclusion = self.conclude(attempt)?;
        if let (Some(base), None) = (self.guest.base(), conclusion.saved) {
            let tail = self.position.index.saturating_sub(base.from);
            self.outbox.progress(Progress::CheckpointFailed { tail });
        }
        Ok(conclusion)
    }
}
