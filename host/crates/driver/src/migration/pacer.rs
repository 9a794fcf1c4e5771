//! Chooses the size of each backfill step, the pause before it, and the time to switch.
//!
//! Each step has a fixed cost, because it saves the state and starts the new plugin. The pacer measures that cost with
//! small probes, and sizes the other steps so that they take less than twice as long. Commands get the pauses in
//! between.

use std::collections::VecDeque;
use std::time::Duration;

use coracle_contract::migration::MigrationStatus;

const PROBE_ROWS: u32 = 8;
const MAX_STEP_ROWS: u32 = 1 << 16;

/// One in this many steps is a probe. The fixed cost is the median of the last probes.
const PROBE_INTERVAL: u64 = 16;
const KEPT_PROBES: usize = 3;

/// Other work only ever slows a step down, so the largest of this many recent estimates gives the next step's size.
const KEPT_ESTIMATES: usize = 6;

/// The time that a step may spend on rows, however small its fixed cost is.
const MIN_CONVERSION_TIME: Duration = Duration::from_millis(15);
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// The required progress: the number of conversions within which the remaining rows must fall by one.
const CONVERSIONS_PER_ROW: u64 = 4;

/// The pressure rises while writes outpace the backfill. Each level halves the pause, and each level above the first
/// constant also doubles the step. At the second constant the switch converts the rest, so every operation ends.
const PRESSURE_FOR_LONGER_STEPS: u32 = 3;
const MAX_PRESSURE: u32 = 10;

/// What the leader proposes next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    Step { rows: u32, after: Duration },
    Switch,
}

/// Paces one operation on one leader. Nothing in it is replicated.
#[derive(Debug)]
pub struct Pacer {
    next: Next,
    steps: u64,
    /// The rows of a step that is not a probe.
    rows: u32,
    probes: VecDeque<Duration>,
    /// For each recent step, the rows that would have fitted into the allowed time.
    estimates: VecDeque<u32>,
    pressure: u32,
    /// The rows by which the backfill is behind its required progress.
    deficit: u64,
    /// The conversions made and remaining after the last step.
    last: Option<(u64, u64)>,
}

impl Default for Pacer {
    fn default() -> Self {
        Self {
            next: Next::Step {
                rows: PROBE_ROWS,
                after: Duration::ZERO,
            },
            steps: 0,
            rows: 2 * PROBE_ROWS,
            probes: VecDeque::new(),
            estimates: VecDeque::new(),
            pressure: 0,
            deficit: 0,
            last: None,
        }
    }
}

impl Pacer {
    pub fn next(&self) -> Next {
        self.next
    }

    /// Records a step: the time from its proposal to its answer, and the status after it.
    pub fn stepped(&mut self, took: Duration, status: &MigrationStatus) {
        let remaining = status.remaining();
        let now = (status.conversions, remaining);
        let (conversions, remained) = self.last.replace(now).unwrap_or(now);
        let converted = status.conversions.saturating_sub(conversions);
        let deficit = (self.deficit + converted.div_ceil(CONVERSIONS_PER_ROW) + remaining)
            .saturating_sub(remained);
        if self.is_probing() {
            self.probes.push_front(took);
            self.probes.truncate(KEPT_PROBES);
        } else {
            self.resize(took, converted);
            self.adjust_pressure(deficit);
        }
        self.deficit = deficit;
        self.steps += 1;
        self.next = if remaining <= u64::from(self.rows / 2) || self.pressure >= MAX_PRESSURE {
            Next::Switch
        } else {
            Next::Step {
                rows: if self.is_probing() {
                    PROBE_ROWS
                } else {
                    self.rows
                },
                after: (took.saturating_mul(3) / (2 << self.pressure)).min(MAX_PAUSE),
            }
        };
    }

    /// The first step may include loading the plugin, so the second step is a probe too.
    fn is_probing(&self) -> bool {
        self.steps == 0 || self.steps % PROBE_INTERVAL == 1
    }

    fn resize(&mut self, took: Duration, converted: u64) {
        let mut probes = Vec::from_iter(self.probes.iter().copied());
        probes.sort_unstable();
        let fixed = probes[(probes.len() - 1) / 2];
        let doublings = self.pressure.saturating_sub(PRESSURE_FOR_LONGER_STEPS);
        let allowed = (fixed / 4 * 3)
            .max(MIN_CONVERSION_TIME)
            .saturating_mul(1 << doublings);
        let fitting = u128::from(converted) * allowed.as_nanos()
            / took.saturating_sub(fixed).as_nanos().max(1);
        let fitting = u32::try_from(fitting).unwrap_or(u32::MAX);
        self.estimates.push_front(fitting.min(self.rows * 2));
        self.estimates.truncate(KEPT_ESTIMATES);
        self.rows = self
            .estimates
            .iter()
            .copied()
            .fold(PROBE_ROWS, u32::max)
            .min(MAX_STEP_ROWS);
    }

    /// The pressure falls only after the whole deficit is made up. Otherwise it could oscillate without any progress.
    fn adjust_pressure(&mut self, deficit: u64) {
        // Disregard the first steps, which have not reached their full size.
        let has_settled = self.steps > PROBE_INTERVAL;
        if deficit == 0 {
            self.pressure = self.pressure.saturating_sub(1);
        } else if deficit >= self.deficit && has_settled {
            self.pressure += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use coracle_contract::migration::TableProgress;

    use super::*;

    const ROW: Duration = Duration::from_micros(50);

    /// Runs a backfill in virtual time. Returns the longest step, the share of the pauses, and the rows left to the
    /// switch.
    fn simulate(fixed: Duration, writes: impl Fn(Duration) -> u64) -> (Duration, f64, u64) {
        let (mut pacer, mut status, mut remaining) =
            (Pacer::default(), MigrationStatus::default(), 1_000_000);
        let [mut longest, mut busy, mut paused] = [Duration::ZERO; 3];
        while let Next::Step { rows, after } = pacer.next() {
            assert!(pacer.steps < 100_000, "the backfill does not end");
            remaining += writes(after);
            let converted = remaining.min(rows.into());
            let took = fixed + ROW * converted as u32;
            (longest, busy, paused) = (longest.max(took), busy + took, paused + after);
            remaining -= converted;
            status.conversions += converted;
            status.tables = vec![TableProgress {
                table: "t".into(),
                rows: 0,
                remaining,
            }];
            pacer.stepped(took, &status);
        }
        (longest, paused.div_duration_f64(busy + paused), remaining)
    }

    #[test]
    fn commands_keep_half_of_the_time_and_no_step_doubles_the_fixed_cost() {
        for fixed in [20, 200, 2000].map(Duration::from_millis) {
            let (longest, share, _) = simulate(fixed, |pause| pause.as_millis() as u64);
            assert!(
                longest < 2 * fixed && share > 0.5,
                "{fixed:?}: {longest:?}, {share}"
            );
        }
    }

    #[test]
    fn delays_from_other_work_do_not_shrink_the_steps() {
        let (mut pacer, mut status) = (Pacer::default(), MigrationStatus::default());
        for step in 0..200 {
            let Next::Step { rows, .. } = pacer.next() else {
                panic!("the switch is too early");
            };
            let delay_ms = if pacer.is_probing() || step % 3 == 0 {
                5
            } else {
                80
            };
            status.conversions += u64::from(rows);
            status.tables = vec![TableProgress {
                table: "t".into(),
                rows: 0,
                remaining: 1_000_000 - status.conversions,
            }];
            pacer.stepped(Duration::from_millis(delay_ms) + ROW * rows, &status);
        }
        assert!(pacer.rows > 250, "{}", pacer.rows);
    }

    #[test]
    fn fast_writers_are_slowed_until_the_backfill_catches_up() {
        let (_, share, left) = simulate(Duration::from_millis(5), |pause| {
            pause.as_micros() as u64 / 20
        });
        assert!(share < 0.5 && left < 1000, "{share}, {left}");
    }

    #[test]
    fn the_switch_comes_even_if_no_step_can_catch_up() {
        let (.., left) = simulate(Duration::from_millis(5), |_| 100_000);
        assert!(left > 1_000_000);
    }
}
