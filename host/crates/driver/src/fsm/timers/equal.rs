//! Makes setting or cancelling a timer also cancel the timers whose arguments are equal but written differently.
//!
//! The cancellations are added to the effects of the call, so all other code identifies a timer by its bytes.

use std::collections::BTreeMap;
use std::mem;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use coracle_contract::timer_values::{TimerIndex, TimerKey};
use coracle_contract::{Effect, Returned, Schema};

use crate::fsm::lock::locked;
use crate::fsm::timers::Timers;

/// An index that is built at its first use with a schema. It is derived data, and is neither saved nor compared.
#[derive(Debug, Default)]
pub(super) struct LazyIndex(Mutex<Option<TimerIndex>>);

impl LazyIndex {
    pub(super) fn update(&mut self, change: impl FnOnce(&mut TimerIndex)) {
        if let Some(index) = &mut *locked(&self.0) {
            change(index);
        }
    }
}

impl Clone for LazyIndex {
    fn clone(&self) -> Self {
        Self(Mutex::new(locked(&self.0).clone()))
    }
}

impl PartialEq for LazyIndex {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for LazyIndex {}

/// For each key that calls have used: the command that is now set, or `None` after a cancellation.
type Changes = BTreeMap<TimerKey, Option<Bytes>>;

/// Tracks equal timers through the calls of one entry, whose effects are not yet in the table.
#[derive(Debug)]
pub(in crate::fsm) struct EqualTimers<'a> {
    table: &'a Timers,
    kept: Changes,
    last_call: Changes,
}

impl<'a> EqualTimers<'a> {
    pub(in crate::fsm) fn new(table: &'a Timers) -> Self {
        Self {
            table,
            kept: Changes::new(),
            last_call: Changes::new(),
        }
    }

    /// Inserts the cancellations into the effects of a call.
    pub(in crate::fsm) fn add_cancellations(
        &mut self,
        returned: &mut [Returned],
        schema: &Arc<Schema>,
    ) {
        self.last_call.clear();
        let is_timer =
            |effect: &Effect| matches!(effect, Effect::Set { .. } | Effect::Cancel { .. });
        for Returned { effects, .. } in returned {
            if !effects.iter().any(is_timer) {
                continue;
            }
            let table = self.table;
            let mut cached = locked(&table.by_value.0);
            cached.take_if(|index| !index.is_for(schema));
            let index =
                cached.get_or_insert_with(|| TimerIndex::new(schema, table.by_command.keys()));
            for effect in mem::take(effects) {
                let replaced = self.replaced_by(&effect, index).into_iter().flatten();
                effects.extend(replaced.map(|command| Effect::Cancel { command }));
                effects.push(effect);
            }
        }
    }

    /// Notes that the last call is not undone.
    pub(in crate::fsm) fn keep(&mut self) {
        self.kept.extend(mem::take(&mut self.last_call));
    }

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
