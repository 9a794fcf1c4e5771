//! Compares the answers, timers, events and messages that two plugins produce for the same entries.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use coracle_contract::{Effect, FILL_INDEXES, Message, Schema};
use coracle_proto::Index;

use super::difference_summary::{DifferenceSummary, MAX_EXAMPLES};
use super::effects::{Change, fired};
use super::host_state::{HostState, is_host_timer};
use super::round_trip::is_same_answer;
use super::verdict::Verdict;
use crate::payload::Batch;
use crate::task::Outcome;

/// The differences found so far while replaying a log with its original plugin and another plugin.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Comparison {
    /// The number of commands that both plugins executed.
    pub commands: u64,
    /// The number of commands that originally failed or had to wait, and therefore have no effect in the replay.
    pub left_out: u64,
    pub differences: u64,
    pub examples: Vec<Difference>,
    /// The outcomes of the timers that have fired, by their entry and command.
    pub timers: DifferenceSummary<(Index, Bytes), Outcome>,
    /// The topic and data of differing events, by log index.
    pub events: DifferenceSummary<Index, (Bytes, Bytes)>,
    /// Differing messages, by log index. Receivers have acted on the originals, so any difference prevents a rollback.
    pub sends: DifferenceSummary<Index, Message>,
    /// The number of differing answers to incoming messages. These also prevent a rollback.
    pub deliveries: u64,
}

/// A command that the other plugin answers differently.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    pub index: Index,
    pub command: Vec<u8>,
    pub was: Outcome,
    /// The other plugin's outcome. None if too many commands before this one fail.
    pub would_be: Option<Outcome>,
}

/// The state of a pending timer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum TimerState {
    /// The timer fires at this time, in nanoseconds since the Unix epoch.
    Due(u64),
    Dormant,
    /// The plugin lacks the timer's method.
    Stranded,
}

impl Outcome {
    /// Returns true if both outcomes are equivalent for a client. See [`is_same_answer`].
    pub fn is_like(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Ok(one), Self::Ok(other)) | (Self::Refused(one), Self::Refused(other)) => {
                is_same_answer(one, other)
            }
            _ => self == other,
        }
    }
}

impl Comparison {
    /// Compares a batch's actual verdicts with those of the other plugin.
    pub(super) fn add_answers(&mut self, index: Index, batch: &Batch, both: [&[Verdict]; 2]) {
        for (ordinal, (actual, other)) in both[0].iter().zip(both[1]).enumerate() {
            let Some(was) = actual.acknowledged() else {
                self.left_out += u64::from(matches!(actual, Verdict::Applied(_)));
                continue;
            };
            self.commands += 1;
            let is_delivery = batch.delivery().is_some();
            let differs = match other {
                // A client's answer need only be equivalent. The answer to a message must be identical, because the
                // sending fsm may have stored its exact bytes.
                Verdict::Applied(would_be) if !is_delivery => !was.is_like(would_be),
                _ => actual != other,
            };
            self.differences += u64::from(differs);
            self.deliveries += u64::from(differs && is_delivery);
            if differs && self.examples.len() < MAX_EXAMPLES {
                self.examples.push(Difference {
                    index,
                    command: batch.body(ordinal).to_vec(),
                    was: was.clone(),
                    would_be: match other {
                        Verdict::Applied(outcome) => Some(outcome.clone()),
                        _ => None,
                    },
                });
            }
        }
    }

    /// Compares an entry's actual timers, events and messages with those of the other plugin.
    pub(super) fn add_changes(&mut self, index: Index, [actual, other]: [&[Change]; 2]) {
        if actual != other {
            self.add_timers(index, actual, other);
            let (events, sends) = (
                [actual, other].map(emitted_events),
                [actual, other].map(sent_messages),
            );
            add_lists(&mut self.events, index, &events, |one, other| {
                one.0 == other.0 && is_same_answer(&one.1, &other.1)
            });
            add_lists(&mut self.sends, index, &sends, Message::eq);
        }
    }

    fn add_timers(&mut self, index: Index, actual: &[Change], other: &[Change]) {
        let mut candidate = BTreeMap::<_, VecDeque<_>>::new();
        for (command, _, outcome) in fired(other) {
            candidate.entry(command).or_default().push_back(outcome);
        }
        let mut compare = |command: &Bytes, both: [Option<&Outcome>; 2]| {
            // The plugins may have different indexes, so the index backfill timer counts as a difference only if it
            // fails under the other plugin.
            let is_harmless_backfill =
                command == FILL_INDEXES && !matches!(both[1], Some(Outcome::Failed(_)));
            let is_same = matches!(both, [Some(was), Some(would_be)] if was.is_like(would_be));
            if !is_same && !is_harmless_backfill {
                let describe = || ((index, command.clone()), both.map(|timer| timer.cloned()));
                self.timers.add(describe);
            }
        };
        for (command, _, was) in fired(actual) {
            let would_be = candidate.get_mut(command).and_then(VecDeque::pop_front);
            compare(command, [Some(was), would_be]);
        }
        for (command, outcomes) in candidate {
            for outcome in outcomes {
                compare(command, [None, Some(outcome)]);
            }
        }
    }
}

/// Compares two lists item by item, and records the differences in `summary`.
fn add_lists<T: Clone>(
    summary: &mut DifferenceSummary<Index, T>,
    index: Index,
    [actual, other]: &[Vec<T>; 2],
    is_same: impl Fn(&T, &T) -> bool,
) {
    // Strip the common suffix, so that one added or removed item does not shift all later items.
    let ends = actual.iter().rev().zip(other.iter().rev());
    let common_suffix = ends.take_while(|&(one, other)| is_same(one, other)).count();
    let both = [actual, other].map(|list| &list[..list.len() - common_suffix]);
    for at in 0..both[0].len().max(both[1].len()) {
        let pair = both[0].get(at).zip(both[1].get(at));
        if !pair.is_some_and(|(one, other)| is_same(one, other)) {
            summary.add(|| (index, both.map(|list| list.get(at).cloned())));
        }
    }
}

fn sent_messages(changes: &[Change]) -> Vec<Message> {
    let messages = changes.iter().filter_map(|change| match change {
        Change::Effect(_, Effect::Send(message)) => Some(message.clone()),
        _ => None,
    });
    messages.collect()
}

fn emitted_events(changes: &[Change]) -> Vec<(Bytes, Bytes)> {
    let events = changes.iter().filter_map(|change| match change {
        Change::Effect(_, Effect::Emit { topic, data }) => Some((topic.clone(), data.clone())),
        _ => None,
    });
    events.collect()
}

/// The timers that two machines have set differently, by their commands.
pub(super) fn compare_pending_timers(
    both: [(Option<&HostState>, Option<&Schema>); 2],
) -> DifferenceSummary<Bytes, TimerState> {
    let [mut actual, mut other] = both.map(|(host_state, _)| {
        let all = host_state
            .into_iter()
            .flat_map(|state| state.timers().all());
        let own = all.filter(|(command, ..)| !is_host_timer(command));
        let states = own.map(|(command, place, is_dormant)| match is_dormant {
            true => (command, TimerState::Dormant),
            false => (command, TimerState::Due(place.due)),
        });
        states.collect::<BTreeMap<_, _>>()
    });
    let [stranded, candidate] = both.map(|(host_state, schema)| {
        let all = host_state
            .into_iter()
            .flat_map(|state| state.stranded(schema));
        all.collect::<BTreeSet<_>>()
    });
    for command in candidate.difference(&stranded) {
        other.insert(*command, TimerState::Stranded);
    }
    let mut found = DifferenceSummary::default();
    while let Some(command) = actual.keys().chain(other.keys()).next().copied() {
        let states = [actual.remove(command), other.remove(command)];
        if states[0] != states[1] {
            found.add(|| (command.clone(), states));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_order_of_fields_is_no_difference() {
        let was = r#"{"a":[1,2],"b":{"c":3,"d":4}}"#;
        for (would_be, is_same) in [
            (r#"{"b":{"d":4,"c":3},"a":[1,2]}"#, true),
            (r#"{"b":{"d":3,"c":4},"a":[1,2]}"#, false),
            (r#"{"a":[2,1],"b":{"c":3,"d":4}}"#, false),
            (r#"{"a":[1.0,2],"b":{"c":3,"d":4}}"#, false),
        ] {
            let answers = [was, would_be].map(|reply| Outcome::Ok(reply.into()));
            assert_eq!(answers[0].is_like(&answers[1]), is_same, "{would_be}");
            let [actual, other] = [was, would_be].map(|payload| {
                let (topic, data) = ("joined".into(), payload.into());
                [Change::Effect(0, Effect::Emit { topic, data })]
            });
            let mut found = Comparison::default();
            found.add_changes(7, [&actual, &other]);
            assert_eq!(found.events.count, u64::from(!is_same), "{would_be}");
        }
        assert!(!is_same_answer(b"yes", b"no!"));
        assert!(!Outcome::Ok(was.into()).is_like(&Outcome::Refused(was.into())));
    }
}
