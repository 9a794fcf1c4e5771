//! A worker's statistics. They never affect an outcome.
//!
//! A timer is *dormant* if its method has failed: it is kept, but does not fire until it is retried. A *worker* applies
//! one group's committed entries to its state machine.

use coracle_contract::{FailureClass, Limits};
use coracle_proto::Index;

use super::runs::EntryResult;
use super::verdict::{Explanations, Verdict};
use crate::task::Outcome;

/// A worker's counters since this process started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Totals {
    /// The memory that the instance had when it was last told to sleep, in bytes.
    pub slept_bytes: u64,
    /// The number of applied entries.
    pub entries: u64,
    /// The number of commands with any verdict, except those that must be resent.
    pub commands: u64,
    /// The number of successful commands.
    pub ok: u64,
    /// The number of commands that the machine refused.
    pub refused: u64,
    /// Commands whose call failed: trap, limit, bad result.
    pub failed: u64,
    /// The number of deduplicated retries.
    pub replayed: u64,
    /// The number of idempotency keys that were forgotten.
    pub forgotten: u64,
    /// The present size of the idempotency keys on disk, which counts toward the limit `key_bytes`.
    pub key_bytes: u64,
    /// How often the instance was replaced by one with another state, plugin or limits.
    pub beginnings: u64,
    /// Fuel of the calls that succeeded.
    pub fuel: u64,
    /// The fuel that failed commands had used, as far as the engine had counted it.
    pub fuel_of_failed: u64,
    /// The value of `failed` at the last snapshot.
    pub failed_at_snapshot: u64,
    /// The values of [`calls`](Self::calls) and `failed` when the running plugin began, or 0 if the plugin began before
    /// this process.
    #[deprecated(note = "use `plugin_calls` and `plugin_failures`")]
    pub before_plugin: (u64, u64),
    /// The calls since the running plugin began. This field and the next four survive a restart after an upgrade.
    pub plugin_calls: u64,
    pub plugin_failures: u64,
    /// How often a timer became dormant under this plugin, excluding timers that were dormant before it.
    pub made_dormant: u64,
    /// The latest due time of a timer that became dormant. Used instead of `made_dormant` when the previously dormant
    /// timers are unknown.
    pub dormant_due: u64,
    /// The last entry at which an upload, or a snapshot without these counts, has replaced the state.
    pub replaced: Index,
    /// Time of the last entry, nanoseconds since the Unix epoch.
    pub time: u64,
    /// The number of entries that fire timers.
    pub firings: u64,
    /// The number of calls that were undone without having failed.
    pub undone: u64,
    pub fuel_of_undone: u64,
    /// The last commands of clients under this plugin and these limits.
    pub last_commands: LastCommands,
    /// The time of the last entry that discarded failed work, which happens only before the cluster version 0.5.
    pub discarded_at: Option<u64>,
}

/// Tracks which recent commands exceeded a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LastCommands {
    /// One bit per command, with the newest in the lowest bit.
    at_limit: u16,
    limit: Option<&'static str>,
}

impl LastCommands {
    /// The number of recent commands that are tracked.
    pub const COUNT: u32 = u16::BITS;

    /// Returns the number of recent commands that exceeded a limit.
    pub fn at_limit(self) -> u32 {
        self.at_limit.count_ones()
    }

    /// Returns the name of the most recently exceeded limit, or `None` for the stack, which is not configurable.
    pub fn limit(self) -> Option<&'static str> {
        self.limit
    }

    pub(super) fn count(&mut self, verdicts: &[Verdict], explanations: &Explanations) {
        for (ordinal, verdict) in verdicts.iter().enumerate() {
            let Verdict::Applied(outcome) = verdict else {
                continue;
            };
            self.at_limit <<= 1;
            let hit = explanations
                .get(&ordinal)
                .and_then(|explanation| explanation.limit.as_ref());
            if hit.is_some() || *outcome == Outcome::Failed(FailureClass::Stack) {
                let mut names = Limits::default().by_name().map(|(name, _)| name);
                self.limit = hit.and_then(|hit| names.find(|name| *name == hit.name));
                self.at_limit |= 1;
            }
        }
    }
}

impl Totals {
    pub(super) fn record_sleep(&mut self, memory_bytes: Option<u64>) {
        self.slept_bytes = memory_bytes.unwrap_or(self.slept_bytes);
    }

    /// Returns the number of commands and timers that the guest has executed.
    pub fn calls(&self) -> u64 {
        self.ok + self.refused + self.failed
    }

    /// Clears the recent commands if a change of plugin or limits has taken effect.
    pub(super) fn record_spec_change(&mut self, took_effect: bool) {
        if took_effect {
            self.last_commands = LastCommands::default();
        }
    }

    /// Updates the counters that apply only to clients' commands.
    pub(super) fn count_batch(&mut self, result: &EntryResult, forgotten: usize) {
        self.forgotten += forgotten as u64;
        self.last_commands
            .count(&result.verdicts, &result.explanations);
    }

    pub(super) fn count(&mut self, verdicts: &[Verdict]) {
        self.entries += 1;
        self.commands += verdicts.len() as u64;
        for verdict in verdicts {
            match verdict {
                Verdict::Applied(Outcome::Ok(_)) => self.ok += 1,
                Verdict::Applied(
                    Outcome::Refused(_) | Outcome::NotYet(_) | Outcome::BadCall(_),
                ) => self.refused += 1,
                Verdict::Applied(Outcome::Failed(_)) => self.failed += 1,
                Verdict::Replayed { .. } => self.replayed += 1,
                Verdict::OutOfOrder => self.commands -= 1,
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use coracle_proto::LogId;

    use super::*;
    use coracle_contract::{Explanation, HitLimit};

    #[test]
    fn only_the_last_commands_count_and_a_trap_is_no_limit() {
        let failed = |class| Verdict::Applied(Outcome::Failed(class));
        let limit = Some(HitLimit::new(&Limits::default(), "command_fuel", None));
        let explanations = Explanations::from([(
            1,
            Explanation {
                limit,
                lines: Vec::new(),
            },
        )]);
        let mut last = LastCommands::default();
        last.count(
            &[FailureClass::Stack, FailureClass::Fuel, FailureClass::Trap].map(failed),
            &explanations,
        );
        assert_eq!((last.at_limit(), last.limit()), (2, Some("command_fuel")));
        last.count(
            &vec![Verdict::Applied(Outcome::Ok(Vec::new())); 14],
            &Explanations::new(),
        );
        assert_eq!(last.at_limit(), 1);
    }

    #[test]
    fn each_command_is_counted_by_what_became_of_it() {
        let mut totals = Totals::default();
        let replayed = Verdict::Replayed {
            position: LogId { term: 1, index: 3 },
            outcome: Outcome::Ok(Vec::new()),
        };
        totals.count(&[
            Verdict::Applied(Outcome::Ok(Vec::new())),
            Verdict::Applied(Outcome::Refused(Vec::new())),
            Verdict::Applied(Outcome::Failed(FailureClass::Trap)),
            replayed,
            Verdict::KeyReused,
        ]);
        let counted = (
            totals.ok,
            totals.refused,
            totals.failed,
            totals.replayed,
            totals.entries,
        );
        assert_eq!(counted, (1, 1, 1, 1, 1));
    }
}
