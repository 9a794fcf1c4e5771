//! Decides when a way back is tried for somebody who reads a history. Consoles read it every few seconds.

use std::collections::BTreeMap;
use std::time::Duration;

use coracle_proto::{GroupId, Index};
use serde::{Deserialize, Serialize};

use super::ways::Way;
use crate::directory::DirectoryState;

/// A trial that has taken longer is followed by a rest.
const QUICK: Duration = Duration::from_secs(1);

/// The rest is so many times as long as the trial.
const REST_FACTOR: u32 = 5;

/// What a trial has shown.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Tried {
    Open,
    /// The way is closed for this reason, mostly in the words of a guest.
    Closed(String),
    /// The trial has not ended, or not begun.
    Untried,
    /// The way is open until one of these events.
    OpenUntil(Vec<String>),
    /// The trial has passed, but has checked only some of the rows.
    Sampled,
}

/// A way back from an upgrade, with the state after the entry `applied`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Trial {
    pub group: GroupId,
    pub way: Way,
    pub upgrade: Index,
    pub applied: Index,
}

/// The last trial of each way on this node.
#[derive(Debug, Default)]
pub struct Trials {
    last: BTreeMap<(GroupId, Way), Last>,
}

#[derive(Debug)]
struct Last {
    trial: Trial,
    tried: Tried,
    rests_until: Duration,
}

impl Trials {
    /// Returns the answer for the reader, or none if the way is to be tried now.
    pub fn poll(
        &mut self,
        uptime: Duration,
        directory: &DirectoryState,
        trial: Trial,
    ) -> Option<Tried> {
        self.last.retain(|(group, _), last| {
            let kept = directory.histories.get(*group).and_then(|it| it.kept);
            kept.is_some_and(|it| it.upgrade == last.trial.upgrade)
        });
        let last = self.last.get(&(trial.group, trial.way))?;
        // Any command may leave a state that the old plugin cannot take.
        if last.trial == trial && last.tried != Tried::Untried {
            return Some(last.tried.clone());
        }
        (uptime < last.rests_until).then_some(Tried::Untried)
    }

    /// A trial has ended now.
    pub fn ended(&mut self, uptime: Duration, took: Duration, trial: Trial, tried: Tried) {
        let rests_until = match took > QUICK {
            true => uptime + took * REST_FACTOR,
            false => uptime,
        };
        let last = Last {
            trial,
            tried,
            rests_until,
        };
        self.last.insert((trial.group, trial.way), last);
    }
}
