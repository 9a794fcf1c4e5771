//! Makes setting or cancelling a timer also cancel the timers whose arguments are equal but written differently.
//!
//! The cancellations are added to the effects of the call, so all other code identifies a timer by its bytes.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use coracle_contract::timer_values::{TimerIndex, TimerKey};
use coracle_contract::{Effect, Returned, Schema};

use super::timers::Timers;

/// Maps a timer's key (its method and argument values) to the command that is now set, or `None` if cancelled.
type Changes = BTreeMap<TimerKey, Option<Bytes>>;

/// Tracks equal timers through the calls of one entry, whose effects are not yet in the table.
#[derive(Debug)]
pub(super) struct EqualTimers<'a> {
    table: &'a Timers,
    kept: Changes,
    last_call: Changes,
}

impl<'a> EqualTimers<'a> {
    pub(super) fn new(table: &'a Timers) -> Self {
        Self {
            table,
            kept: Changes::new(),
            last_call: Changes::new(),
        }
    }

    /// Inserts the cancellations into the effects of a call.
    pub(super) fn add_cancellations(&mut self, returned: &mut [Returned], schema: &Arc<Schema>) {
        self.last_call.clear();
        let is_timer =
            |effect: &Effect| matches!(effect, Effect::Set { .. } | Effect::Cancel { .. });
        for Returned { effects, .. } in returned {
            if !effects.iter().any(is_timer) {
                continue;
            }
            let table = self.table;
            table.with_value_index(schema, |index| {
                for effect in mem::take(effects) {
                    let replaced = self.replaced_by(&effect, index).into_iter().flatten();
                    effects.extend(replaced.map(|command| Effect::Cancel { command }));
                    effects.push(effect);
                }
            });
        }
    }

    /// Makes the last call's timer changes visible to later calls. Not called if that call is undone.
    pub(super) fn keep(&mut self) {
        self.kept.extend(mem::take(&mut self.last_call));
    }

    /// Records `effect`, and returns the equal but differently encoded timers that it must cancel.
    fn replaced_by(&mut self, effect: &Effect, index: &TimerIndex) -> Option<Vec<Bytes>> {
        let (Effect::Set { command, .. } | Effect::Cancel { command }) = effect else {
            return None;
        };
        let key = index.key(command)?;
        let mut equal = match self.last_call.get(&key).or_else(|| self.kept.get(&key)) {
            Some(current) => Vec::from_iter(current.clone()),
            None => index.find(&key),
        };
        equal.retain(|other| other != command);
        let is_set = matches!(effect, Effect::Set { .. });
        self.last_call.insert(key, is_set.then(|| command.clone()));
        Some(equal)
    }
}
