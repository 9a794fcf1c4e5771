//! Searches for a linearization of each key's operations, using the algorithm of Wing and Gong with Lowe's two
//! improvements ("Testing for linearizability", 2017). An operation is linearized only when a completed operation
//! requires it, and visited states are memoized.
//!
//! Each operation in progress has one bit. A configuration consists of a value and the operations in progress that have
//! taken effect. Only configurations are carried between events, so the limit is on concurrent operations and not on
//! their total number.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::place::Places;
use crate::reached::Reached;
use crate::values::{MISSING, State, Values};
use crate::{Fate, History, Operation, Outcome, Report, Rule, Violation};

/// The step limit for one key, beyond which the result is undecided. With eight concurrent operations, each completed
/// operation takes about 300 steps.
const MAX_STEPS: u64 = 200_000;

/// The maximum number of concurrent operations on one key.
const MAX_OPEN: usize = 32;

/// The parts of an operation that the search needs.
#[derive(Debug)]
struct Call<'a> {
    operation: &'a Operation,
    from: u64,
    /// The latest time at which the call can take effect, or `None` if unbounded.
    to: Option<u64>,
}

impl<'a> Call<'a> {
    /// Returns `None` if the operation did not happen or does not constrain the order.
    fn of(
        operation: &'a Operation,
        place: Option<crate::place::Place>,
        places: &Places<'_>,
    ) -> Option<Self> {
        if operation.action.is_stale() {
            return None;
        }
        let to = match (operation.fate(), place) {
            (Fate::Answered(reply), _) => Some(reply.at),
            (Fate::NotApplied, _) => return None,
            // The operation is in the log, so it took effect before any later position was acknowledged.
            (Fate::Unknown, Some(place)) => {
                let at = places.answered_from(&operation.group, place);
                at.map(|at| at.max(operation.invoked))
            }
            (Fate::Unknown, None) if places.resolved() || operation.action.only_reads() => {
                return None;
            }
            (Fate::Unknown, None) => None,
        };
        Some(Self {
            operation,
            from: operation.invoked,
            to,
        })
    }

    fn answered(&self) -> Option<&'a Outcome> {
        self.operation.replies.first().map(|reply| &reply.outcome)
    }

    /// Returns whether the call leaves the value unchanged at any position.
    fn is_pure(&self) -> bool {
        let refused = [Outcome::Missing, Outcome::Mismatch, Outcome::NotANumber];
        let refused = self
            .answered()
            .is_some_and(|outcome| refused.contains(outcome));
        self.operation.action.only_reads() || refused
    }
}

pub(crate) fn check(
    history: &History,
    places: &Places<'_>,
    report: &mut Report,
) -> Result<(), Violation> {
    let mut keys: BTreeMap<(&str, &str), Vec<Call<'_>>> = BTreeMap::new();
    for (operation, place) in history.operations.iter().zip(places.all()) {
        let calls = keys.entry((&operation.group, &operation.key)).or_default();
        calls.extend(Call::of(operation, *place, places));
    }
    report.keys = keys.len() as u64;
    for calls in keys.values() {
        let mut search = Search::new(calls);
        search.run()?;
        report.steps += search.steps;
        report.open = report.open.max(search.most_open);
    }
    Ok(())
}

/// The value, and which of the open calls have happened.
type Configuration = (State, u32);

#[derive(Debug)]
struct Search<'a> {
    calls: &'a [Call<'a>],
    values: Values,
    configurations: BTreeSet<Configuration>,
    /// The open calls by their bit.
    open: [Option<usize>; MAX_OPEN],
    steps: u64,
    most_open: u64,
}

/// The start or end of a call. At equal times, starts sort before ends, so that the calls count as concurrent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Begin,
    End,
}

impl<'a> Search<'a> {
    fn new(calls: &'a [Call<'a>]) -> Self {
        Self {
            calls,
            values: Values::default(),
            configurations: BTreeSet::from([(MISSING, 0)]),
            open: [None; MAX_OPEN],
            steps: 0,
            most_open: 0,
        }
    }

    fn run(&mut self) -> Result<(), Violation> {
        let mut events = Vec::new();
        for (number, call) in self.calls.iter().enumerate() {
            events.push((call.from, Event::Begin, number));
            events.extend(call.to.map(|to| (to, Event::End, number)));
        }
        events.sort_unstable();
        for (_, event, number) in events {
            match event {
                Event::Begin => self.begin(number)?,
                Event::End => self.end(number)?,
            }
        }
        Ok(())
    }

    fn begin(&mut self, number: usize) -> Result<(), Violation> {
        let Some(free) = self.open.iter_mut().find(|slot| slot.is_none()) else {
            return Err(self.undecided(number, "more operations are open than the search follows"));
        };
        *free = Some(number);
        let open = self.open.iter().flatten().count() as u64;
        self.most_open = self.most_open.max(open);
        if self.calls[number].is_pure() {
            let before = std::mem::take(&mut self.configurations);
            let after = before
                .into_iter()
                .map(|configuration| self.settle(configuration));
            self.configurations = after.collect();
        }
        Ok(())
    }

    /// Completes a call, and keeps only the configurations in which it has taken effect.
    fn end(&mut self, number: usize) -> Result<(), Violation> {
        let slot = self.open.iter().position(|slot| *slot == Some(number));
        let slot = slot.expect("invariant: what ends has begun");
        let bit = 1 << slot;
        let mut left = BTreeSet::new();
        let (mut reached, endless) = (Reached::default(), self.endless());
        let mut is_new = |(state, happened): &Configuration| {
            let (required, optional) = (happened & !endless, happened & endless);
            reached.insert(*state, required.into(), optional.into())
        };
        let known = self.configurations.iter().copied();
        let mut undone: VecDeque<_> = known.filter(&mut is_new).collect();
        while let Some((state, happened)) = undone.pop_front() {
            if happened & bit != 0 {
                left.insert((state, happened & !bit));
                continue;
            }
            for next in self.steps_from((state, happened)) {
                self.steps += 1;
                if is_new(&next) {
                    undone.push_back(next);
                }
            }
            if self.steps > MAX_STEPS {
                return Err(self.undecided(number, "more steps than the search takes"));
            }
        }
        if left.is_empty() {
            return Err(self.no_order(number));
        }
        self.configurations = left;
        self.open[slot] = None;
        Ok(())
    }

    /// Returns the bits of the open calls that never end, and so need not happen.
    fn endless(&self) -> u32 {
        let has_no_end =
            |slot: &usize| self.open[*slot].is_some_and(|call| self.calls[call].to.is_none());
        (0..MAX_OPEN).filter(has_no_end).map(|slot| 1 << slot).sum()
    }

    /// Returns the configurations in which one more open call has taken effect.
    fn steps_from(&mut self, (state, happened): Configuration) -> Vec<Configuration> {
        let mut next = Vec::new();
        for slot in 0..MAX_OPEN {
            let Some(number) = self.open[slot].filter(|_| happened & 1 << slot == 0) else {
                continue;
            };
            let call = &self.calls[number];
            let (action, answered) = (&call.operation.action, call.answered());
            if let Some(state) = self.values.step(state, action, answered) {
                let after = self.settle((state, happened | 1 << slot));
                next.push(after);
            }
        }
        next
    }

    /// Linearizes every read-only call that is possible now. This never rules out a valid order.
    fn settle(&mut self, (state, mut happened): Configuration) -> Configuration {
        for slot in 0..MAX_OPEN {
            let Some(number) = self.open[slot].filter(|_| happened & 1 << slot == 0) else {
                continue;
            };
            let call = &self.calls[number];
            if call.is_pure() {
                let (action, answered) = (&call.operation.action, call.answered());
                if self.values.step(state, action, answered).is_some() {
                    happened |= 1 << slot;
                }
            }
        }
        (state, happened)
    }

    fn undecided(&self, number: usize, why: &str) -> Violation {
        let operation = self.calls[number].operation;
        let detail = format!("{operation}: {why}, after {} steps", self.steps);
        Violation::new(Rule::Undecided, &[operation.id], detail)
    }

    fn no_order(&self, number: usize) -> Violation {
        let operation = self.calls[number].operation;
        let before = self.configurations.iter().map(|(state, _)| *state);
        let before = self.values.show(before);
        let open = self.open.iter().flatten().filter(|other| **other != number);
        let open: Vec<_> = open.map(|other| self.calls[*other].operation).collect();
        let ids: Vec<_> = std::iter::once(operation.id)
            .chain(open.iter().map(|other| other.id))
            .collect();
        let open: Vec<_> = open.iter().map(|other| other.to_string()).collect();
        let open = match open.is_empty() {
            true => "nothing else is open".into(),
            false => format!("open are {}", open.join(", ")),
        };
        let detail = format!("{operation} has no place: the value was {before}; {open}");
        Violation::new(Rule::NoOrder, &ids, detail)
    }
}
