//! Checks that the log order explains every response, by replaying each key's operations in that order.
//!
//! If the log is unavailable, the order within an entry is unknown, and operations with unknown outcomes ("floating"
//! operations) may have happened anywhere or not at all. The check then tracks every possibility that the responses
//! allow.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::place::{Place, Places};
use crate::reached::Reached;
use crate::values::{MISSING, State, Values};
use crate::{Fate, History, Operation, Rule, Violation};

/// The step limit for one key, beyond which the result is undecided.
const MAX_STEPS: u64 = 100_000;

/// The maximum number of floating operations, or of commands in one entry, for one key.
const MAX_CHOICES: usize = 64;

pub(crate) fn check(history: &History, places: &Places<'_>) -> Result<(), Violation> {
    let mut keys: BTreeMap<(&str, &str), Key<'_>> = BTreeMap::new();
    for (operation, place) in history.operations.iter().zip(places.all()) {
        let key = keys.entry((&operation.group, &operation.key)).or_default();
        match place {
            Some(place) => key.order.entry(*place).or_default().push(operation),
            None if may_have_happened(history, operation) => key.floating.push(operation),
            None => {}
        }
    }
    for ((group, _), key) in &keys {
        key.check(group, places)?;
    }
    Ok(())
}

fn may_have_happened(history: &History, operation: &Operation) -> bool {
    history.log.is_none() && operation.fate() == Fate::Unknown && !operation.action.only_reads()
}

/// The operations of one key.
#[derive(Debug, Default)]
struct Key<'a> {
    /// The operations at each position: a command, the unordered commands of an entry, or queries.
    order: BTreeMap<Place, Vec<&'a Operation>>,
    floating: Vec<&'a Operation>,
}

/// A possible state: the value, and the set of floating operations that have taken effect.
type Candidate = (State, u64);

impl Key<'_> {
    fn check(&self, group: &str, places: &Places<'_>) -> Result<(), Violation> {
        if let Some(operation) = self.floating.get(MAX_CHOICES) {
            return Err(undecided(operation, "too many operations of unknown fate"));
        }
        let mut values = Values::default();
        let mut ways = BTreeSet::from([(MISSING, 0)]);
        let mut steps = 0;
        for (place, together) in &self.order {
            let latest = places.answered_from(group, *place).unwrap_or(u64::MAX);
            let allowed = self.allowed(latest);
            let next = self.follow(&ways, together, allowed, &mut values, &mut steps)?;
            if next.is_empty() {
                return Err(unexplained(together, &ways, &values));
            }
            ways = next;
        }
        Ok(())
    }

    /// Returns the floating operations that began before an operation at a later position completed.
    fn allowed(&self, latest: u64) -> u64 {
        let early = |operation: &&Operation| operation.invoked <= latest;
        let bits = self.floating.iter().enumerate();
        bits.filter(|(_, operation)| early(operation))
            .fold(0, |all, (bit, _)| all | 1 << bit)
    }

    /// Returns all states reachable by running the operations of one position, interleaved with floating operations.
    fn follow(
        &self,
        ways: &BTreeSet<Candidate>,
        together: &[&Operation],
        allowed: u64,
        values: &mut Values,
        steps: &mut u64,
    ) -> Result<BTreeSet<Candidate>, Violation> {
        // All queries at one position count as one choice, because nothing can happen between them.
        let choices = match together.first() {
            Some(first) if first.action.is_query() => &together[..1],
            _ => together,
        };
        if choices.len() > MAX_CHOICES {
            return Err(undecided(together[0], "too many operations in one entry"));
        }
        let all = u64::MAX >> (MAX_CHOICES - choices.len());
        let mut next = BTreeSet::new();
        let mut reached = Reached::default();
        let mut open: VecDeque<_> = ways
            .iter()
            .filter(|(state, used)| reached.insert(*state, 0, *used))
            .map(|(state, used)| (*state, *used, 0))
            .collect();
        while let Some((state, used, done)) = open.pop_front() {
            *steps += 1;
            if *steps > MAX_STEPS {
                return Err(undecided(together[0], "too many ways to go on"));
            }
            if done == all {
                next.insert((state, used));
                continue;
            }
            for (bit, operation) in bits(choices, all & !done) {
                let outcome = operation.replies.first().map(|reply| &reply.outcome);
                let query = operation.action.is_query();
                if query && !all_see(together, state, values) {
                    continue;
                }
                let done = done | bit;
                if let Some(state) = values.step(state, &operation.action, outcome)
                    && reached.insert(state, done, used)
                {
                    open.push_back((state, used, done));
                }
            }
            for (bit, operation) in bits(&self.floating, allowed & !used) {
                if let Some(state) = values.step(state, &operation.action, None)
                    && reached.insert(state, done, used | bit)
                {
                    open.push_back((state, used | bit, done));
                }
            }
        }
        Ok(next)
    }
}

fn bits<'a>(
    operations: &'a [&'a Operation],
    wanted: u64,
) -> impl Iterator<Item = (u64, &'a Operation)> {
    let all = operations.iter().enumerate();
    let all = all.map(|(number, operation)| (1 << number, *operation));
    all.filter(move |(bit, _)| wanted & bit != 0)
}

fn all_see(queries: &[&Operation], state: State, values: &mut Values) -> bool {
    queries.iter().all(|query| {
        let outcome = query.replies.first().map(|reply| &reply.outcome);
        values.step(state, &query.action, outcome).is_some()
    })
}

fn undecided(operation: &Operation, why: &str) -> Violation {
    let detail = format!("{operation}: {why}");
    Violation::new(Rule::Undecided, &[operation.id], detail)
}

fn unexplained(together: &[&Operation], ways: &BTreeSet<Candidate>, values: &Values) -> Violation {
    let ids: Vec<_> = together.iter().map(|operation| operation.id).collect();
    let names: Vec<_> = together
        .iter()
        .map(|operation| operation.to_string())
        .collect();
    let before = values.show(ways.iter().map(|(state, _)| *state));
    Violation::new(
        Rule::Value,
        &ids,
        format!("before it the value is {before}: {}", names.join(", ")),
    )
}
