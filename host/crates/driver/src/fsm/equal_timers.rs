//! Translates the timer effects of a call, which refer to all equal timers, into effects on single names.
//!
//! Two timers are equal if they make the same call, or if their arguments have the same values under the plugin's
//! schema. Afterwards each effect sets or cancels one [name](timer_names), so all other code identifies a timer by its
//! bytes.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use coracle_contract::timer_values::{self, TimerIndex, TimerKey};
use coracle_contract::{Effect, MachineSpec, Returned, Schema, timer_names};
use coracle_proto::Index;

use super::timers::Timers;
use super::verdict::Call;

/// What equal timers have in common.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Identity {
    Values(TimerKey),
    Call(Bytes),
}

impl Identity {
    fn of(command: &Bytes, index: Option<&TimerIndex>) -> Self {
        let key = index.and_then(|index| index.key(command));
        key.map_or_else(|| Self::Call(command.clone()), Self::Values)
    }
}

/// The changes to the timers of one identity.
#[derive(Debug, Default)]
struct EqualChanges {
    /// Whether all timers from before these changes are cancelled.
    has_cancelled: bool,
    added: BTreeSet<Bytes>,
}

/// The changes by one or more calls.
type Changes = BTreeMap<Identity, EqualChanges>;

/// The distance between the first numbers that two successive entries give to timers.
const NUMBERS_PER_ENTRY: u64 = 1 << 24;

/// Tracks equal timers through the calls of one entry, whose effects are not yet in the table.
#[derive(Debug)]
pub(super) struct EqualTimers<'a> {
    table: &'a Timers,
    entry: Index,
    kept: Changes,
    last_call: Changes,
    /// The timers of the table that have run in this entry.
    finished: BTreeSet<Bytes>,
}

impl<'a> EqualTimers<'a> {
    pub(super) fn new(table: &'a Timers, entry: Index) -> Self {
        Self {
            table,
            entry,
            kept: Changes::default(),
            last_call: Changes::default(),
            finished: BTreeSet::new(),
        }
    }

    /// Rewrites the effects that `call` has returned.
    pub(super) fn resolve(
        &mut self,
        call: &Call,
        returned: &mut [Returned],
        spec: &MachineSpec,
        schema: &Arc<Schema>,
    ) {
        self.last_call = Changes::default();
        let is_timer = |effect: &Effect| !matches!(effect, Effect::Emit { .. } | Effect::Send(_));
        for Returned { effects, .. } in returned {
            if !effects.iter().any(is_timer) {
                continue;
            }
            let table = self.table;
            match timer_values::is_enabled(spec, schema) {
                true => {
                    table.with_value_index(schema, |index| self.rewrite(call, effects, Some(index)))
                }
                false => self.rewrite(call, effects, None),
            }
        }
    }

    /// Makes the last call's timer changes visible to later calls. Not called if that call is undone.
    pub(super) fn keep(&mut self) {
        for (identity, changes) in mem::take(&mut self.last_call) {
            let kept = self.kept.entry(identity).or_default();
            match changes.has_cancelled {
                true => *kept = changes,
                false => kept.added.extend(changes.added),
            }
        }
    }

    /// Records that a timer of the table has run, and so no longer exists.
    pub(super) fn finish(&mut self, name: &[u8]) {
        self.finished.insert(Bytes::copy_from_slice(name));
    }

    fn rewrite(&mut self, call: &Call, effects: &mut Vec<Effect>, index: Option<&TimerIndex>) {
        let identity = |command: &Bytes| Identity::of(command, index);
        if let Some(timer) = call.timer() {
            let exists = |identity: &Identity| self.exists(identity, index);
            timer_names::keep_existing_at_start(timer, effects, identity, exists);
        }
        for effect in mem::take(effects) {
            match &effect {
                Effect::Add { due, command } => {
                    let (due, command) = (*due, self.add(identity(command), command));
                    effects.push(Effect::Set { due, command });
                    continue;
                }
                Effect::Set { command, .. } | Effect::Cancel { command } => {
                    let identity = identity(command);
                    let mut equal = self.names(&identity, index);
                    equal.retain(|name| name != command);
                    effects.extend(equal.into_iter().map(|command| Effect::Cancel { command }));
                    let is_set = matches!(effect, Effect::Set { .. });
                    let changes = EqualChanges {
                        has_cancelled: true,
                        added: is_set.then(|| command.clone()).into_iter().collect(),
                    };
                    self.last_call.insert(identity, changes);
                }
                Effect::Emit { .. } | Effect::Send(_) => {}
            }
            effects.push(effect);
        }
    }

    /// Returns this entry's changes to the timers of an identity, newest first.
    fn changes(&self, identity: &Identity) -> impl Iterator<Item = &EqualChanges> {
        let both = [&self.last_call, &self.kept].map(|changes| changes.get(identity));
        both.into_iter().flatten()
    }

    /// Returns the names of the timers of an identity. Timers that have fired in this entry are included.
    fn names(&self, identity: &Identity, index: Option<&TimerIndex>) -> Vec<Bytes> {
        let mut names = Vec::new();
        for changes in self.changes(identity) {
            names.extend(changes.added.iter().cloned());
            if changes.has_cancelled {
                return names;
            }
        }
        names.extend(match identity {
            Identity::Values(key) => index.map(|index| index.find(key)).unwrap_or_default(),
            Identity::Call(call) => self.table.names_of(call),
        });
        names
    }

    fn exists(&self, identity: &Identity, index: Option<&TimerIndex>) -> bool {
        let is_added = |name: &Bytes| self.changes(identity).any(|it| it.added.contains(name));
        let names = self.names(identity, index);
        names
            .iter()
            .any(|name| is_added(name) || !self.finished.contains(name))
    }

    /// Records a new timer, and returns a name that no other timer has.
    ///
    /// The name depends on no other kind of timer. A replay with another plugin therefore gives the same timer the same
    /// name, and so the same id, by which an operator may have retried or dropped it.
    fn add(&mut self, identity: Identity, command: &Bytes) -> Bytes {
        let added: usize = self.changes(&identity).map(|it| it.added.len()).sum();
        let mut number = (self.entry.wrapping_mul(NUMBERS_PER_ENTRY)).wrapping_add(added as u64);
        let mut name = command.clone();
        // A numbered name can be taken if its timer was restored from another log.
        while self.is_taken(&identity, &name) {
            name = timer_names::numbered(command, number);
            number = number.wrapping_add(1);
        }
        let changes = self.last_call.entry(identity).or_default();
        changes.added.insert(name.clone());
        name
    }

    fn is_taken(&self, identity: &Identity, name: &Bytes) -> bool {
        let decisive = self
            .changes(identity)
            .find(|changes| changes.has_cancelled || changes.added.contains(name));
        match decisive {
            Some(changes) => changes.added.contains(name),
            None => self.table.has_name(name),
        }
    }
}
