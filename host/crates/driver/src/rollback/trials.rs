//! Rate-limits the trials of rollback options for history requests, which consoles send every few seconds.
//!
//! A *trial* is a dry run that tests whether a rollback would succeed.

use std::collections::BTreeMap;
use std::time::Duration;

use coracle_proto::{GroupId, Index};
use serde::{Deserialize, Serialize};

use super::options::RollbackOption;
use crate::directory::DirectoryState;

/// The trial duration above which a cooldown follows.
const COOLDOWN_THRESHOLD: Duration = Duration::from_secs(1);

/// The cooldown, as a multiple of the trial's duration.
const COOLDOWN_FACTOR: u32 = 5;

/// The result of testing a rollback option.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TrialResult {
    Open,
    /// The option is unavailable. The reason usually comes from the guest.
    Closed(String),
    /// The trial has not ended, or not begun.
    Untried,
    /// The option is available until one of these events.
    OpenUntil(Vec<String>),
    /// The trial has passed, but has checked only some of the rows.
    Sampled,
}

/// A rollback option to test against the state after the entry `applied`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Trial {
    pub group: GroupId,
    pub way: RollbackOption,
    pub upgrade: Index,
    pub applied: Index,
}

/// The last trial of each rollback option on this node.
#[derive(Debug, Default)]
pub struct Trials {
    last: BTreeMap<(GroupId, RollbackOption), LastTrial>,
}

#[derive(Debug)]
struct LastTrial {
    trial: Trial,
    tried: TrialResult,
    cooldown_until: Duration,
}

impl Trials {
    /// Returns the result to report, or `None` if the caller should run the trial now.
    pub fn poll(
        &mut self,
        uptime: Duration,
        directory: &DirectoryState,
        trial: Trial,
    ) -> Option<TrialResult> {
        self.last.retain(|(group, _), last| {
            let kept = directory
                .histories
                .get(*group)
                .and_then(|history| history.kept);
            kept.is_some_and(|kept| kept.upgrade == last.trial.upgrade)
        });
        let last = self.last.get(&(trial.group, trial.way))?;
        // A result is valid for one applied index: any command may produce a state that the old plugin cannot restore.
        if last.trial == trial && last.tried != TrialResult::Untried {
            return Some(last.tried.clone());
        }
        (uptime < last.cooldown_until).then_some(TrialResult::Untried)
    }

    /// Records the result of a trial that has just ended.
    pub fn ended(&mut self, uptime: Duration, took: Duration, trial: Trial, tried: TrialResult) {
        let cooldown_until = match took > COOLDOWN_THRESHOLD {
            true => uptime + took * COOLDOWN_FACTOR,
            false => uptime,
        };
        let last = LastTrial {
            trial,
            tried,
            cooldown_until,
        };
        self.last.insert((trial.group, trial.way), last);
    }
}

/// The former name of `TrialResult`.
#[deprecated(note = "renamed to `TrialResult`")]
pub use TrialResult as Tried;
