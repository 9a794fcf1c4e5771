//! Records the results of an fsm's state checks, and schedules the next check.
//!
//! A check performs a *round trip*: the plugin serializes the state, a new instance restores it, and the results are
//! compared. Exports and upgrades depend on the same steps.

use std::time::{Duration, Instant};

use coracle_driver::fsm::{Finding, RoundTripError, Unverified, WorkerStatus};
use coracle_proto::Index;

use super::growth::GrowthTracker;
use crate::events::ExtendedEvent;

/// The idle time that a check waits for, so that it covers a whole burst of commands.
const QUIET_PERIOD: Duration = Duration::from_secs(6);

/// The maximum time that a check waits for the fsm to become idle.
const MAX_DELAY: Duration = Duration::from_secs(30);

/// The maximum number of characters in a reason. The guest controls the text, and a status includes one for every fsm.
const MAX_REASON_CHARS: usize = 512;

/// Why an export would be refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ExportProblem {
    pub(crate) index: Index,
    pub(crate) reason: String,
}

/// Identifies a version of an fsm's state. The log index is unsuitable, because elections and snapshots also advance
/// it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct StateVersion {
    /// How often the instance has been replaced, as by an upgrade, a restore or a change of limits.
    beginnings: u64,
    commands: u64,
}

impl StateVersion {
    /// Returns the current version, or `None` if the fsm has not changed since its creation.
    pub(super) fn of(status: &WorkerStatus) -> Option<Self> {
        let totals = &status.totals;
        let (beginnings, commands) = (totals.beginnings, totals.ok + totals.refused);
        (commands > 0 || status.snapshot_index > 0).then_some(Self {
            beginnings,
            commands,
        })
    }
}

#[derive(Debug, Default)]
pub(super) struct CheckRecord {
    /// The state that was last checked.
    checked: Option<StateVersion>,
    export_problem: Option<ExportProblem>,
    lacks_snapshot: bool,
    /// When the last check in the background began.
    began: Option<Instant>,
    /// When the next check started waiting for the fsm to become idle.
    waiting_since: Option<Instant>,
    pub(super) growth: GrowthTracker,
}

impl CheckRecord {
    pub(super) fn export_problem(&self) -> Option<&ExportProblem> {
        self.export_problem.as_ref()
    }

    /// Returns true if a background check is due. `idle` is the time since the fsm last applied an entry.
    pub(super) fn is_due(
        &mut self,
        state_version: StateVersion,
        idle: Duration,
        interval: Duration,
        now: Instant,
    ) -> bool {
        let is_replaced = self
            .checked
            .is_some_and(|checked| checked.beginnings != state_version.beginnings);
        if self.checked == Some(state_version) || (self.lacks_snapshot && !is_replaced) {
            return false;
        }
        // An operator has attempted a fix, so recheck now instead of warning for another interval.
        if is_replaced && self.export_problem.is_some() {
            return true;
        }
        if self.began.is_some_and(|began| now - began < interval) {
            return false;
        }
        let waited = now - *self.waiting_since.get_or_insert(now);
        idle >= QUIET_PERIOD || waited >= MAX_DELAY.min(interval)
    }

    /// Records the start of a background check, so that it is not repeated immediately, whatever its result.
    pub(super) fn begin(&mut self, state_version: StateVersion, now: Instant) {
        (self.checked, self.began, self.waiting_since) = (Some(state_version), Some(now), None);
    }

    /// Records the result of a check at `index`. Returns an event if the fsm became exportable or unexportable.
    pub(super) fn record_result(
        &mut self,
        state_version: Option<StateVersion>,
        index: Index,
        finding: &Finding,
    ) -> Option<ExtendedEvent> {
        use Unverified::{Host, NotRunning, Repeated};
        if let Err(RoundTripError::Unverified(Host(_) | NotRunning | Repeated)) = finding {
            // The check was inconclusive, so retry even if the state does not change.
            self.checked = None;
            return None;
        }
        let error = finding.as_ref().err();
        self.checked = state_version;
        self.lacks_snapshot = error.is_some_and(RoundTripError::lacks_snapshot);
        let export_problem = error.filter(|error| error.refuses() && !self.lacks_snapshot);
        let export_problem = export_problem.map(|error| ExportProblem {
            index,
            reason: error.to_string().chars().take(MAX_REASON_CHARS).collect(),
        });
        match (
            std::mem::replace(&mut self.export_problem, export_problem.clone()),
            export_problem,
        ) {
            (None, Some(ExportProblem { index, reason })) => {
                Some(ExtendedEvent::FsmUnexportable { index, reason })
            }
            (Some(_), None) => Some(ExtendedEvent::FsmExportable { index }),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use coracle_driver::fsm::FailedCall;
    use coracle_driver::task::Step;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    fn state_version(beginnings: u64, commands: u64) -> StateVersion {
        StateVersion {
            beginnings,
            commands,
        }
    }

    fn refusal(message: &str) -> Finding {
        Err(RoundTripError::Failed(FailedCall {
            step: Step::Snapshot,
            class: None,
            message: message.into(),
            detail: message.into(),
        }))
    }

    /// Returns the record of an fsm whose first command has just been checked.
    fn after(finding: &Finding) -> (CheckRecord, Instant) {
        let (mut record, now) = (CheckRecord::default(), Instant::now());
        record.begin(state_version(1, 1), now);
        record.record_result(Some(state_version(1, 1)), 5, finding);
        (record, now)
    }

    #[test]
    fn a_check_takes_a_change_and_an_hour() {
        let (mut record, then) = after(&Ok(()));
        assert!(!record.is_due(state_version(1, 1), HOUR, HOUR, then + 9 * HOUR));
        for changed in [state_version(1, 2), state_version(2, 1)] {
            assert!(!record.is_due(changed, HOUR, HOUR, then + HOUR / 2));
            assert!(record.is_due(changed, HOUR, HOUR, then + HOUR));
        }
    }

    #[test]
    fn a_busy_fsm_is_checked_a_little_later() {
        let (mut record, now) = (CheckRecord::default(), Instant::now());
        assert!(!record.is_due(state_version(1, 1), Duration::ZERO, HOUR, now));
        assert!(record.is_due(state_version(1, 9), Duration::ZERO, HOUR, now + MAX_DELAY));
    }

    #[test]
    fn a_flaw_is_told_once_and_stays_until_a_check_finds_none() {
        let (mut record, then) = after(&refusal("NaN"));
        assert_eq!(
            record.record_result(Some(state_version(1, 2)), 6, &refusal("NaN")),
            None
        );
        assert!(!record.is_due(state_version(1, 3), HOUR, HOUR, then));
        assert!(
            record.is_due(state_version(2, 3), Duration::ZERO, HOUR, then),
            "it was upgraded"
        );

        let starved = Err(Unverified::Host("no memory".into()).into());
        assert_eq!(
            record.record_result(Some(state_version(2, 3)), 7, &starved),
            None
        );
        assert_eq!(
            record
                .export_problem()
                .map(|export_problem| export_problem.index),
            Some(6)
        );
        assert!(record.is_due(state_version(2, 3), HOUR, HOUR, then + HOUR));

        let fixed = Some(ExtendedEvent::FsmExportable { index: 8 });
        assert_eq!(
            record.record_result(Some(state_version(2, 3)), 8, &Ok(())),
            fixed
        );
    }

    #[test]
    fn a_plugin_without_snapshot_is_left_alone_until_it_is_replaced() {
        let (mut record, then) = after(&refusal("the plugin has no `snapshot`"));
        assert_eq!(record.export_problem(), None);
        assert!(!record.is_due(state_version(1, 2), HOUR, HOUR, then + HOUR));
        assert!(record.is_due(state_version(2, 2), HOUR, HOUR, then + HOUR));
    }
}
