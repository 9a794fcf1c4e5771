//! Tracks the resources that a state needed in its last round trip, and whether it may have approached a limit since.
//!
//! A check performs a *round trip*: the plugin serializes the state, a new instance restores it, and the results are
//! compared. Exports and upgrades depend on the same steps.

use std::time::Duration;

use coracle_contract::Limits;
use coracle_driver::fsm::{RequiredLimits, WorkerStatus};

use crate::server::rpc::hints::{NEAR_PERCENT, near, percent};

/// The minimum spacing of early checks, as a multiple of the last check's duration. It keeps checks from saturating a
/// processor.
const PAUSE_PER_CHECK: u32 = 4;

/// The shortest time between a check and an early one.
const MIN_PAUSE: Duration = Duration::from_secs(5);

/// The memory size, relative to the last check, that always triggers an early check.
const LARGE_GROWTH_PERCENT: u64 = 150;

/// The memory size, relative to the last check, that triggers an early check if the state may be near a limit.
const SMALL_GROWTH_PERCENT: u64 = 106;

/// The command count, relative to the last check, that can trigger an early check. Without using more memory, a state
/// may outgrow a small `snapshot_bytes`, or fill the memory that an upgrade left free.
const MORE_COMMANDS_PERCENT: u64 = 125;

#[derive(Debug, Default)]
pub(super) struct GrowthTracker {
    measured: Option<(RequiredLimits, Size)>,
    took: Duration,
}

/// The indicators of a state's size that are available without a round trip.
#[derive(Debug, Clone, Copy)]
struct Size {
    memory_bytes: u64,
    commands: u64,
    /// How often the instance has been replaced, as by an upgrade, a restore or a change of limits.
    beginnings: u64,
}

impl Size {
    fn of(status: &WorkerStatus) -> Self {
        Self {
            memory_bytes: status.memory_bytes,
            commands: status.totals.calls(),
            beginnings: status.totals.beginnings,
        }
    }
}

impl GrowthTracker {
    pub(super) fn needs(&self) -> Option<RequiredLimits> {
        self.measured.map(|(needs, _)| needs)
    }

    /// Estimates the current needs. A check of a large state takes minutes, so a warning cannot wait for the next one.
    pub(super) fn expected_needs(&self, status: &WorkerStatus) -> Option<RequiredLimits> {
        Some(extrapolate(
            self.measured?,
            Size::of(status),
            &status.spec.as_ref()?.limits,
        ))
    }

    pub(super) fn record(&mut self, needs: RequiredLimits, status: &WorkerStatus, took: Duration) {
        (self.measured, self.took) = (Some((needs, Size::of(status))), took);
    }

    pub(super) fn is_near(&self, status: &WorkerStatus) -> bool {
        let both = self.expected_needs(status).zip(status.spec.as_ref());
        both.is_some_and(|(needs, spec)| near(needs, &spec.limits).next().is_some())
    }

    /// Returns the maximum time between checks. A growing state may exceed a limit long before the regular check is
    /// due.
    pub(super) fn interval(&self, status: &WorkerStatus) -> Duration {
        let both = self.measured.zip(status.spec.as_ref());
        match both.is_some_and(|(measured_size, spec)| {
            is_outdated(measured_size, Size::of(status), &spec.limits)
        }) {
            true => MIN_PAUSE.max(self.took * PAUSE_PER_CHECK),
            false => Duration::MAX,
        }
    }
}

/// Scales the needs with the memory, but only while a check is due that will correct the estimate.
fn extrapolate(
    (needs, measured_size): (RequiredLimits, Size),
    now: Size,
    limits: &Limits,
) -> RequiredLimits {
    let memory = percent(now.memory_bytes, measured_size.memory_bytes);
    let is_comparable =
        measured_size.memory_bytes > 0 && now.beginnings == measured_size.beginnings;
    if !is_comparable
        || memory < SMALL_GROWTH_PERCENT
        || !is_outdated((needs, measured_size), now, limits)
    {
        return needs;
    }
    RequiredLimits {
        memory_bytes: needs.memory_bytes.saturating_mul(memory) / 100,
        snapshot_bytes: needs.snapshot_bytes.saturating_mul(memory) / 100,
        ..needs
    }
}

/// Returns true if the state has changed enough since it was measured to justify a check before the regular one.
fn is_outdated((needs, measured_size): (RequiredLimits, Size), now: Size, limits: &Limits) -> bool {
    let (memory, commands) = (
        percent(now.memory_bytes, measured_size.memory_bytes),
        percent(now.commands, measured_size.commands),
    );
    let may_be_near = |needed: u64, grown: u64, limit| {
        percent(needed.saturating_mul(grown) / 100, limit) >= NEAR_PERCENT
    };
    if near(needs, limits).next().is_some() {
        // A warning is already shown. Check again only if the plugin was restarted, as when an operator fixes the
        // problem, or if the state has grown so much that the recommended limit may be too small.
        return now.beginnings != measured_size.beginnings || memory >= LARGE_GROWTH_PERCENT;
    }
    memory >= LARGE_GROWTH_PERCENT
        || memory >= SMALL_GROWTH_PERCENT
            && (may_be_near(needs.memory_bytes, memory, limits.memory_bytes)
                || may_be_near(needs.snapshot_bytes, memory, limits.snapshot_bytes))
        || commands >= MORE_COMMANDS_PERCENT
            && (may_be_near(needs.snapshot_bytes, commands, limits.snapshot_bytes)
                || may_be_near(
                    needs.memory_bytes,
                    commands.min(LARGE_GROWTH_PERCENT),
                    limits.memory_bytes,
                ))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A state that needed the given percent of its memory and of `snapshot_bytes` has grown to the given percent.
    fn is_due((memory_bytes, snapshot_bytes): (u64, u64), (memory, commands): (u64, u64)) -> bool {
        let limits = Limits {
            memory_bytes: 100,
            snapshot_bytes: 100,
            ..Limits::default()
        };
        let needs = RequiredLimits {
            memory_bytes,
            snapshot_bytes,
            state_fuel_per_mib: 0,
        };
        let size = |memory_bytes, commands| Size {
            memory_bytes,
            commands,
            beginnings: 1,
        };
        is_outdated((needs, size(100, 100)), size(memory, commands), &limits)
    }

    #[test]
    fn a_state_that_grows_between_checks_is_expected_to_need_more() {
        let limits = Limits {
            memory_bytes: 100,
            ..Limits::default()
        };
        let needs = RequiredLimits {
            memory_bytes: 60,
            snapshot_bytes: 1,
            state_fuel_per_mib: 0,
        };
        let size = |memory_bytes, beginnings| Size {
            memory_bytes,
            commands: 1,
            beginnings,
        };
        let expected = |now| extrapolate((needs, size(20, 1)), now, &limits).memory_bytes;
        assert_eq!(expected(size(26, 1)), 78);
        assert_eq!(expected(size(10, 1)), 60);
        assert_eq!(
            expected(size(26, 2)),
            60,
            "another plugin may use its memory differently"
        );
    }

    #[test]
    fn a_state_is_checked_early_only_if_it_has_grown_much_or_may_be_near_a_limit() {
        assert!(!is_due((10, 1), (140, 900)));
        assert!(is_due((10, 1), (150, 100)));
        assert!(!is_due((60, 1), (120, 100)));
        assert!(is_due((60, 1), (125, 100)));
        assert!(
            !is_due((74, 1), (102, 100)),
            "each page would bring a check"
        );
        assert!(is_due((10, 20), (100, 400)));
        assert!(is_due((69, 1), (100, 125)), "it fills free memory");
        assert!(!is_due((80, 80), (120, 900)), "it has its warning");
    }
}
