//! Measures the needs of a call that exceeded a limit, by repeating it on a fork with higher limits.
//!
//! A *fork* is a disposable copy of the running instance. A call's *needs* are the resources that it uses, such as
//! memory and fuel (weighted instructions).

use std::sync::{Arc, PoisonError};
use std::time::{Duration, Instant as StdInstant};

use coracle_contract::{Digest, HitLimit, Limits};
use coracle_driver::fsm::{Mode, RequiredLimits, RoundTrip, memory_for_command};
use coracle_proto::GroupId;
use tokio::time::Instant;

use super::{CheckContext, Checks, is_measured, is_own};
use crate::api::Message;
use crate::config::new_fsm_limits;

/// The factor by which a measurement raises the memory and fuel limits, as for a query instance. Using the maximums
/// would let a runaway call consume them in full.
const LIMIT_FACTOR: u64 = 4;

/// The longest time that the error of a command waits for a measurement.
const COMMAND_MEASURE_TIMEOUT: Duration = Duration::from_secs(3);

impl Checks {
    /// Measures the needs of a state whose round trip exceeded the limit `hit`. `successor` is the plugin that restores
    /// it.
    pub(crate) async fn needs(
        self: &Arc<Self>,
        group: GroupId,
        (successor, hit): (Option<Digest>, HitLimit),
        deadline: Instant,
    ) -> Option<RequiredLimits> {
        let measure = self.measuring(group, successor, hit);
        self.run_on_copy(group, deadline, measure).await.ok()?
    }

    /// Measures the memory that a command needs. Returns `None` while the fsm is being checked, so that failures never
    /// queue up.
    pub(crate) async fn memory_for(
        self: &Arc<Self>,
        group: GroupId,
        command: Message,
        deadline: Instant,
    ) -> Option<u64> {
        let status = self
            .cluster
            .workers
            .get(group)
            .filter(|status| status.mode == Mode::Imaged)?;
        let wide = self.widened(&status.spec.as_ref()?.limits);
        if self.is_checking(group) || !self.has_headroom(status.memory_bytes) {
            return None;
        }
        let now = self.cluster.time.now();
        let measure = move |check: CheckContext<'_>| {
            let command = (
                &command.body[..],
                command.caller.as_deref().map(str::as_bytes),
            );
            memory_for_command(
                check.context,
                (group, check.published),
                (now, &wide),
                command,
            )
        };
        let deadline = deadline.min(Instant::now() + COMMAND_MEASURE_TIMEOUT);
        self.run_on_copy(group, deadline, measure).await.ok()?
    }

    fn is_checking(&self, group: GroupId) -> bool {
        let group_locks = self
            .group_locks
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        group_locks
            .get(&group)
            .is_some_and(|lock| lock.try_lock().is_err())
    }

    /// Returns the closure that performs a measurement. If a raised limit is still too low, it reports that limit's
    /// maximum.
    pub(super) fn measuring(
        self: &Arc<Self>,
        group: GroupId,
        successor: Option<Digest>,
        hit: HitLimit,
    ) -> impl FnOnce(CheckContext<'_>) -> Option<RequiredLimits> + use<> {
        let checks = Arc::clone(self);
        move |check| {
            let (status, began) = (checks.cluster.workers.get(group)?, StdInstant::now());
            let wide = checks.widened(&status.spec.as_ref()?.limits);
            let is_wider = HitLimit::new(&wide, &hit.name, None).value > hit.value;
            let trip =
                RoundTrip::new(&*check.context.machines, successor, check.allowance).under(wide);
            let now = checks.cluster.time.now();
            let tried = is_wider
                .then(|| trip.measure_running(check.context, (group, check.published), now));
            let (finding, mut needs) = tried.map_or((None, RequiredLimits::default()), |result| {
                (Some(result.0), result.1)
            });
            if !finding.as_ref().is_some_and(is_measured) {
                let again = finding
                    .as_ref()
                    .and_then(|finding| finding.as_ref().err()?.limit());
                let ceilings = checks.cluster.hints.ceilings;
                match again.unwrap_or(&hit).name.as_str() {
                    "memory_bytes" => needs.memory_bytes = ceilings.memory_bytes,
                    "state_fuel_per_mib" => needs.state_fuel_per_mib = ceilings.state_fuel_per_mib,
                    "snapshot_bytes" => needs.snapshot_bytes = ceilings.snapshot_bytes,
                    _ => return None,
                }
            }
            if is_own(successor, &status)
                && let Some(hosted) = checks.fsms.hosted().get_mut(&group)
            {
                hosted.record.growth.record(needs, &status, began.elapsed());
            }
            checks.cluster.workers.mark_changed(group);
            Some(needs)
        }
    }

    fn widened(&self, limits: &Limits) -> Limits {
        let (ceilings, usual) = (&self.cluster.hints.ceilings, new_fsm_limits());
        let memory = limits
            .memory_bytes
            .saturating_mul(LIMIT_FACTOR)
            .max(usual.memory_bytes);
        // Cap the fuel: guests cannot be interrupted, and an infinite loop already takes minutes with the default.
        let fuel =
            |value: u64, usual: u64| value.saturating_mul(LIMIT_FACTOR).min(usual).max(value);
        Limits {
            memory_bytes: memory.min(ceilings.memory_bytes).max(limits.memory_bytes),
            command_fuel: fuel(limits.command_fuel, usual.command_fuel),
            state_fuel_per_mib: fuel(limits.state_fuel_per_mib, usual.state_fuel_per_mib),
            // The memory limit already bounds the snapshot's size.
            snapshot_bytes: limits.snapshot_bytes.max(ceilings.snapshot_bytes),
            ..*limits
        }
    }
}
