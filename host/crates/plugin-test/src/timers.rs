//! The timers of a machine with methods, in the order in which a node fires them.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use coracle_contract::timer_values::TimerIndex;
use coracle_contract::{
    Effect, FILL_INDEXES, MethodKind, Schema, method_of, timer_call, timer_names,
};
use serde_json::Map;

use crate::subject::SECOND;

/// The bytes that each timer counts toward the `timer_bytes` limit, in addition to its command.
const OVERHEAD: u64 = 128;

/// After this many timers have set each other with no delay, the next is postponed by a second. Otherwise the chain
/// might never end, because simulated time does not advance by itself.
const MAX_DEPTH: u32 = 100;

/// A pending timer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Timer {
    /// The call, without the number that the timer's name may have.
    pub(crate) command: Bytes,
    pub(crate) due: u64,
    /// The number of timers that led to this timer by setting each other with no delay.
    depth: u32,
}

impl Timer {
    /// Creates a timer to fire immediately, without queueing it.
    pub(crate) fn at_once(command: Bytes, now: u64) -> Self {
        Self {
            command,
            due: now,
            depth: 0,
        }
    }

    pub(crate) fn fills_indexes(&self) -> bool {
        method_of(&self.command) == FILL_INDEXES.as_bytes()
    }
}

/// A timer's sort key: its firing time, then its sequence number.
type Place = (u64, u64);

/// The queue of pending timers. As on a node, it survives the replacement of an instance.
#[derive(Debug, Clone, Default)]
pub(crate) struct Timers {
    places: BTreeMap<Bytes, Place>,
    /// Each timer with its name.
    pending: BTreeMap<Place, (Bytes, Timer)>,
    set: u64,
    bytes: u64,
    by_value: Option<TimerIndex>,
}

impl Timers {
    pub(crate) fn len(&self) -> usize {
        self.pending.len()
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Applies an effect that sets or cancels a timer. `by` is the timer whose method produced the effect, if any.
    pub(crate) fn take(&mut self, effect: &Effect, now: u64, by: Option<&Timer>) {
        if let Effect::Set { command, .. } | Effect::Cancel { command } = effect {
            for name in timer_names::names_of(&self.places, command) {
                self.cancel(&name);
            }
        }
        let (Effect::Set { due, command } | Effect::Add { due, command }) = effect else {
            return;
        };
        let name = match self.places.contains_key(command) {
            true => timer_names::numbered(command, self.set),
            false => command.clone(),
        };
        // Never postpone a backfill, so that an index of any size is ready before the next step.
        let by = by.filter(|by| *due <= now && !by.fills_indexes());
        match by.map_or(0, |by| by.depth + 1) {
            MAX_DEPTH => self.insert(&name, *due, now.saturating_add(SECOND), 0),
            depth => self.insert(&name, *due, now.max(*due), depth),
        }
    }

    /// Cancels the timers whose arguments equal those of the timer that an effect sets or cancels.
    pub(crate) fn cancel_equal(&mut self, effect: &Effect, schema: &Arc<Schema>) {
        let (Effect::Set { command, .. } | Effect::Cancel { command }) = effect else {
            return;
        };
        let index = Self::index(&mut self.by_value, &self.places, schema);
        let equal = index.key(command).map(|key| index.find(&key));
        for other in equal.unwrap_or_default() {
            self.cancel(&other);
        }
    }

    /// Applies [`timer_names::keep_existing_at_start`] to the effects of a timer. With a schema, timers are compared by
    /// value.
    pub(crate) fn keep_existing(
        &mut self,
        by: &Timer,
        effects: &mut Vec<Effect>,
        schema: Option<&Arc<Schema>>,
    ) {
        let index = schema.map(|schema| Self::index(&mut self.by_value, &self.places, schema));
        let identity = |command: &Bytes| {
            let key = index.and_then(|index| index.key(command));
            key.ok_or_else(|| command.clone())
        };
        timer_names::keep_existing_at_start(&by.command, effects, identity, |identity| {
            match identity {
                Ok(key) => index.is_some_and(|index| !index.find(key).is_empty()),
                Err(call) => !timer_names::names_of(&self.places, call).is_empty(),
            }
        });
    }

    fn index<'a>(
        index: &'a mut Option<TimerIndex>,
        places: &BTreeMap<Bytes, Place>,
        schema: &Arc<Schema>,
    ) -> &'a TimerIndex {
        index.take_if(|index| !index.is_for(schema));
        index.get_or_insert_with(|| TimerIndex::new(schema, places.keys()))
    }

    /// Schedules a lifecycle call for `now`.
    pub(crate) fn set(&mut self, command: &[u8], now: u64) {
        self.insert(command, now, now, 0);
    }

    fn insert(&mut self, command: &[u8], due: u64, ready: u64, depth: u32) {
        self.cancel(command);
        // Copy the bytes, because a slice would keep the guest's whole output buffer alive.
        let command = Bytes::copy_from_slice(command);
        if let Some(index) = &mut self.by_value {
            index.insert(&command);
        }
        self.set += 1;
        self.bytes += OVERHEAD + timer_call(&command).len() as u64;
        self.places.insert(command.clone(), (ready, self.set));
        let timer = Timer {
            command: command.slice_ref(timer_call(&command)),
            due,
            depth,
        };
        self.pending.insert((ready, self.set), (command, timer));
    }

    pub(crate) fn cancel(&mut self, command: &[u8]) {
        if let Some(place) = self.places.remove(command) {
            self.bytes -= OVERHEAD + timer_call(command).len() as u64;
            self.pending.remove(&place);
            if let Some(index) = &mut self.by_value {
                index.remove(command);
            }
        }
    }

    /// Returns the firing time of the earliest timer.
    pub(crate) fn next(&self) -> Option<u64> {
        self.pending.keys().next().map(|(ready, _)| *ready)
    }

    /// Removes the earliest timer if it is due by `until`, and returns it with its firing time.
    pub(crate) fn pop(&mut self, until: u64) -> Option<(u64, Timer)> {
        let ready = self.next().filter(|ready| *ready <= until)?;
        let (_, (name, timer)) = self.pending.pop_first()?;
        self.cancel(&name);
        Some((ready, timer))
    }

    /// Returns the first timer command that does not match `schema`, and the reason.
    pub(crate) fn first_mismatch(&self, schema: &Schema) -> Option<(&Bytes, String)> {
        let mut all = self.pending.values().map(|(_, timer)| timer);
        all.find_map(|timer| Some((&timer.command, schema_mismatch(schema, &timer.command)?)))
    }
}

/// Returns the reason that a timer command does not match `schema`, if there is one.
pub(crate) fn schema_mismatch(schema: &Schema, command: &[u8]) -> Option<String> {
    let name = method_of(command);
    let method = schema.method(name);
    let Some(method) = method.filter(|method| method.kind != MethodKind::Query) else {
        return Some("there is no such method".to_owned());
    };
    // Arguments that are not a JSON object are left for the machine to validate.
    let arguments = match &command[name.len()..] {
        [] => Map::new(),
        text => serde_json::from_slice(&coracle_contract::well_formed(text)).ok()?,
    };
    Some(method.check(&arguments).err()?.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(command: &'static str, due: u64) -> Effect {
        let command = command.into();
        Effect::Set { due, command }
    }

    fn fired(timers: &mut Timers, until: u64) -> Vec<(u64, Bytes)> {
        let all = std::iter::from_fn(|| timers.pop(until));
        all.map(|(time, timer)| (time, timer.command)).collect()
    }

    #[test]
    fn timers_come_by_their_time_and_then_as_they_were_set() {
        let mut timers = Timers::default();
        let cancel = Effect::Cancel {
            command: "gone".into(),
        };
        let effects = [("b", 30), ("moved", 20), ("a", 30), ("gone", 25)];
        let effects = effects.map(|(command, due)| set(command, due));
        let more = [set("moved", 40), set("past", 1), cancel];
        for effect in effects.iter().chain(&more) {
            timers.take(effect, 10, None);
        }
        let wanted = [(10, "past".into()), (30, "b".into()), (30, "a".into())];
        assert_eq!(fired(&mut timers, 39), wanted);
        assert_eq!(timers.bytes(), OVERHEAD + 5);
        assert_eq!(fired(&mut timers, 40), [(40, "moved".into())]);
        assert_eq!((timers.len(), timers.bytes()), (0, 0));
    }

    #[test]
    fn added_timers_all_fire_unless_they_are_replaced() {
        let add = |due| Effect::Add {
            due,
            command: "a {}".into(),
        };
        let mut timers = Timers::default();
        for effect in [add(20), add(30), add(40), add(50)] {
            timers.take(&effect, 10, None);
        }
        let wanted = [(20, "a {}".into()), (30, "a {}".into())];
        assert_eq!(fired(&mut timers, 30), wanted);
        timers.take(&set("a {}", 60), 30, None);
        assert_eq!(fired(&mut timers, 99), [(60, "a {}".into())]);
        assert_eq!(timers.bytes(), 0);
    }

    #[test]
    fn a_timer_that_sets_itself_for_at_once_lets_time_pass() {
        let (mut timers, mut count) = (Timers::default(), 0);
        timers.set(b"again", 1);
        while let Some((now, timer)) = timers.pop(1 + 2 * SECOND) {
            timers.take(&set("again", now), now, Some(&timer));
            count += 1;
        }
        assert_eq!(count, 3 * MAX_DEPTH);
    }

    #[test]
    fn no_time_passes_while_an_index_fills() {
        let mut timers = Timers::default();
        timers.set(FILL_INDEXES.as_bytes(), 1);
        for _ in 0..2 * MAX_DEPTH {
            let (now, timer) = timers.pop(1).expect("the next slice is due");
            timers.take(&set(FILL_INDEXES, now), now, Some(&timer));
        }
        assert_eq!(timers.next(), Some(1));
    }

    #[test]
    fn a_timer_needs_a_method_that_takes_its_arguments() {
        let schema = br#"{"methods":[{"name":"ring","kind":"timer","params":[{"name":"id"}]},
            {"name":"get","kind":"query"}]}"#;
        let schema = Schema::decode(schema).expect("a schema");
        let why = |command: &str| {
            let mut timers = Timers::default();
            timers.set(command.as_bytes(), 1);
            timers.first_mismatch(&schema).map(|(_, why)| why)
        };
        assert_eq!(why(r#"ring {"id":1}"#), None);
        for gone in ["rang {}", "get {}"] {
            assert_eq!(why(gone).as_deref(), Some("there is no such method"));
        }
        assert!(why("ring {}").is_some_and(|why| why.starts_with("ring needs the argument `id`")));
    }
}
