//! Decides how probations end. Every replica counts the calls and dormant timers, so a new leader goes on.

use std::collections::BTreeMap;
use std::time::Duration;

use coracle_proto::{GroupId, Index};

use super::replica::{Now, Replica, later};
use crate::directory::{Author, DirectoryState, History, Probation, ProbationEnd, Revision};

/// Errands that are under way at a time.
pub(super) const MAX_ERRANDS: usize = 16;

/// Tries of a rollback that fails for a reason that may pass.
pub(super) const MAX_TRIES: u32 = 10;

/// The pause after the first try of a rollback. It doubles, because a lack of memory or space may take many minutes to pass.
const FIRST_PAUSE: Duration = Duration::from_secs(3);

/// Something to do for the probation of an upgrade. The node reports its end to [`Probations::done`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Errand {
    pub group: GroupId,
    pub upgrade: Index,
    pub duty: Duty,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Duty {
    /// Wait until the replica has applied all that is committed by now.
    Confirm,
    /// Go back to the old code. That ends the probation by itself.
    RollBack(Breach),
    /// Note this in the history.
    End(ProbationEnd),
}

/// Why an upgrade has failed its probation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Breach {
    Calls { failed: u64, calls: u64 },
    DormantTimer,
}

/// Why an errand was not done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Setback {
    /// Another try would end in the same way.
    pub is_final: bool,
    /// The text that the history gets.
    pub reason: String,
}

/// What has come of a failed probation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum AutomaticRollback {
    Done,
    /// The new plugin still runs.
    Failed,
}

impl AutomaticRollback {
    /// The result for an fsm, until somebody changes the fsm again or the ways back expire.
    pub fn of(history: &History) -> Option<Self> {
        let last = history.kept.and(history.revisions.last())?;
        let end = last.probation.as_ref().and_then(|it| it.end.as_ref());
        match (&last.by, end) {
            (Author::Probation, _) => Some(Self::Done),
            (_, Some(ProbationEnd::Failed(_))) => Some(Self::Failed),
            _ => None,
        }
    }
}

/// The probations that this node judges.
#[derive(Debug, Default)]
pub struct Probations {
    cases: BTreeMap<GroupId, Case>,
}

#[derive(Debug)]
struct Case {
    upgrade: Index,
    /// The uptime at which this node has begun to judge it.
    since: Duration,
    stage: Stage,
    has_errand: bool,
}

#[derive(Debug)]
enum Stage {
    Watching,
    /// The time is over, and the replica has applied all that was committed within it.
    Confirmed,
    /// Calls that succeed later change nothing.
    Broken {
        breach: Breach,
        tries: u32,
        next_try: Duration,
    },
    /// There is no way back, for this reason.
    Stuck(String),
    RolledBack,
}

impl Probations {
    /// What is to be begun now.
    pub fn poll(
        &mut self,
        now: Now,
        directory: &DirectoryState,
        replica: impl Fn(GroupId) -> Option<Replica>,
    ) -> Vec<Errand> {
        self.cases.retain(|group, case| {
            let running = directory.histories.get(*group).and_then(running);
            case.has_errand || running.is_some_and(|(it, _)| it.index == case.upgrade)
        });
        let under_way = self.cases.values().filter(|it| it.has_errand).count();
        let errands = directory.histories.iter().filter_map(|(group, history)| {
            let (upgrade, terms) = running(history).filter(|_| history.pending.is_none())?;
            let replica = replica(*group)
                .filter(|it| it.leads && it.applied >= upgrade.index && it.plugin == upgrade.to)?;
            let case = self.cases.entry(*group).or_insert(Case {
                upgrade: upgrade.index,
                since: now.uptime,
                stage: Stage::Watching,
                has_errand: false,
            });
            // A locked fsm would refuse the rollback, which must not use up the tries.
            if case.has_errand || directory.lock_of(*group).is_some() {
                return None;
            }
            let end = later(case.began(now, upgrade), terms.duration_ms);
            let duty = case.stage.poll(now, end, (upgrade, terms), &replica)?;
            case.has_errand = true;
            Some(Errand {
                group: *group,
                upgrade: upgrade.index,
                duty,
            })
        });
        errands.take(MAX_ERRANDS - under_way).collect()
    }

    /// An errand has ended.
    pub fn done(&mut self, now: Now, errand: &Errand, result: Result<(), Setback>) {
        let Some(case) = self.cases.get_mut(&errand.group) else {
            return;
        };
        case.has_errand = false;
        match (&errand.duty, result, &mut case.stage) {
            (Duty::Confirm, Ok(()), _) => case.stage = Stage::Confirmed,
            (Duty::RollBack(_), Ok(()), _) => case.stage = Stage::RolledBack,
            (
                Duty::RollBack(_),
                Err(setback),
                Stage::Broken {
                    tries, next_try, ..
                },
            ) => {
                *next_try = now.uptime + FIRST_PAUSE * (1 << *tries);
                *tries += 1;
                if setback.is_final || *tries >= MAX_TRIES {
                    case.stage = Stage::Stuck(setback.reason);
                }
            }
            // The next poll asks for it again, unless the history has the end by then.
            _ => {}
        }
    }
}

impl Case {
    /// The time of the upgrade, which was no later than this node has heard of it.
    /// Without the feature `operations`, a rewind leaves the time of a revision ahead.
    fn began(&self, now: Now, upgrade: &Revision) -> u64 {
        let judged = now.uptime.saturating_sub(self.since).as_nanos();
        let judged = u64::try_from(judged).unwrap_or(u64::MAX);
        upgrade.time.min(now.time.saturating_sub(judged))
    }
}

impl Stage {
    /// `end`: the time at which the probation is over.
    fn poll(
        &mut self,
        now: Now,
        end: u64,
        (upgrade, terms): (&Revision, &Probation),
        replica: &Replica,
    ) -> Option<Duty> {
        if matches!(self, Self::Watching | Self::Confirmed)
            && let Some(breach) = breach(upgrade, terms, replica)
        {
            *self = Self::Broken {
                breach,
                tries: 0,
                next_try: now.uptime,
            };
        }
        // After an outage, the timers that were due meanwhile are still to show what the plugin makes of them.
        let is_owed = replica.next_timer.is_some_and(|due| due <= end);
        match self {
            Self::Watching | Self::Confirmed if now.time < end || is_owed => None,
            Self::Watching => Some(Duty::Confirm),
            Self::Confirmed => Some(Duty::End(ProbationEnd::Passed)),
            Self::Broken {
                breach, next_try, ..
            } => (now.uptime >= *next_try).then_some(Duty::RollBack(*breach)),
            Self::Stuck(reason) => Some(Duty::End(ProbationEnd::Failed(reason.clone()))),
            Self::RolledBack => None,
        }
    }
}

fn running(history: &History) -> Option<(&Revision, &Probation)> {
    history.upgrade().zip(history.probation())
}

fn breach(upgrade: &Revision, terms: &Probation, replica: &Replica) -> Option<Breach> {
    // A timer that was due from the upgrade's entry on, as `on_start` is, cannot have been dormant before it. The history has
    // only the time at which the upgrade had ended.
    let upgraded = replica.upgraded.unwrap_or(upgrade.time).max(1);
    if replica.made_dormant > 0 || replica.dormant_due >= upgraded {
        return Some(Breach::DormantTimer);
    }
    let (failed, calls) = (replica.failed, replica.calls);
    (terms.is_broken_by(failed, calls)).then_some(Breach::Calls { failed, calls })
}
