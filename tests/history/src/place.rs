//! Determines the position of each operation in the log order.

use std::collections::{BTreeMap, BTreeSet};

use crate::{Action, Fate, History, Logged, Operation, Rule, Session, Violation, once};

/// A position in the log of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    /// The index of the entry. A query sees all entries up to this index.
    pub(crate) index: u64,
    /// The position within the entry. It is 0 for all commands if the log is unavailable.
    ordinal: u32,
}

/// The positions of all operations.
#[derive(Debug)]
pub(crate) struct Places<'a> {
    places: Vec<Option<Place>>,
    /// Whether the log is available.
    resolved: bool,
    /// For each group, in ascending order: a position, and the time of the first response at or after that position.
    answered: BTreeMap<&'a str, Vec<(Place, u64)>>,
}

impl<'a> Places<'a> {
    /// Computes the positions, and reports any violation found in the process.
    pub(crate) fn of(history: &'a History) -> Result<Self, Violation> {
        once::check(history)?;
        let mut places = Self {
            places: history.operations.iter().map(claimed).collect(),
            resolved: history.log.is_some(),
            answered: BTreeMap::new(),
        };
        if let Some(log) = &history.log {
            places.resolve(history, log)?;
        }
        places.remember_answers(history);
        Ok(places)
    }

    /// Returns the position of each operation. `None` means that it did not happen or that its position is unknown.
    pub(crate) fn all(&self) -> &[Option<Place>] {
        &self.places
    }

    /// Returns whether the log is available, in which case an operation without a position did not happen.
    pub(crate) fn resolved(&self) -> bool {
        self.resolved
    }

    /// Returns the time of the first response at or after `place`. All earlier positions had taken effect by then.
    pub(crate) fn answered_from(&self, group: &str, place: Place) -> Option<u64> {
        let answered = self.answered.get(group)?;
        let next = answered.partition_point(|(other, _)| *other < place);
        answered.get(next).map(|(_, at)| *at)
    }

    /// Takes the commands' positions from the log. A command that is not in the log did not happen.
    fn resolve(&mut self, history: &'a History, log: &'a [Logged]) -> Result<(), Violation> {
        let mut found = follow(history, log)?;
        for (number, operation) in history.operations.iter().enumerate() {
            if operation.action.is_query() {
                continue;
            }
            let place = found.remove(&number);
            agrees(operation, place)?;
            self.places[number] = place;
        }
        Ok(())
    }

    fn remember_answers(&mut self, history: &'a History) {
        for (operation, place) in history.operations.iter().zip(&self.places) {
            if let (Some(place), Some(at)) = (place, operation.returned()) {
                let answered = self.answered.entry(&operation.group).or_default();
                answered.push((*place, at));
            }
        }
        for answered in self.answered.values_mut() {
            answered.sort_unstable();
            let mut first = u64::MAX;
            for (_, at) in answered.iter_mut().rev() {
                first = first.min(*at);
                *at = first;
            }
        }
    }
}

/// Returns the position that an operation's response claims.
fn claimed(operation: &Operation) -> Option<Place> {
    match operation.fate() {
        Fate::Answered(reply) => Some(Place {
            index: reply.index,
            ordinal: match operation.action.is_query() {
                true => u32::MAX,
                false => 0,
            },
        }),
        Fate::NotApplied | Fate::Unknown => None,
    }
}

/// Scans the log and returns the position of each operation in it.
fn follow<'a>(
    history: &'a History,
    log: &'a [Logged],
) -> Result<BTreeMap<usize, Place>, Violation> {
    let names = Names::of(history)?;
    let mut log: Vec<_> = log.iter().collect();
    log.sort_by_key(|logged| (&logged.group, logged.index, logged.ordinal));
    let mut found = BTreeMap::new();
    let mut sessions = BTreeSet::new();
    for logged in log {
        let repeats = |session| !sessions.insert((logged.group.as_str(), session));
        if logged.session.is_some_and(repeats) {
            continue;
        }
        let Some((key, action)) = Action::parse(&logged.body) else {
            continue;
        };
        let number = names.find(logged).ok_or_else(|| unasked(logged))?;
        let operation = &history.operations[number];
        let place = Place {
            index: logged.index,
            ordinal: logged.ordinal,
        };
        if let Some(first) = found.insert(number, place) {
            return Err(twice(operation, first, place));
        }
        if (key, &action) != (&operation.key, &operation.action) {
            return Err(another(operation, logged));
        }
    }
    Ok(found)
}

/// The lookup tables that match logged commands to operations.
struct Names<'a> {
    sessions: BTreeMap<(&'a str, Session), usize>,
    bodies: BTreeMap<(&'a str, String), usize>,
}

impl<'a> Names<'a> {
    fn of(history: &'a History) -> Result<Self, Violation> {
        let (mut sessions, mut bodies) = (BTreeMap::new(), BTreeMap::new());
        for (number, operation) in history.operations.iter().enumerate() {
            let group = operation.group.as_str();
            if operation.action.is_query() {
                continue;
            }
            let body = operation.action.body(&operation.key);
            let Some(session) = operation.session else {
                if bodies.insert((group, body), number).is_some() {
                    return Err(Violation::new(
                        Rule::Malformed,
                        &[operation.id],
                        format!("{operation} has neither a session nor a body of its own"),
                    ));
                }
                continue;
            };
            sessions.insert((group, session), number);
        }
        Ok(Self { sessions, bodies })
    }

    fn find(&self, logged: &'a Logged) -> Option<usize> {
        let group = logged.group.as_str();
        match logged.session {
            Some(session) => self.sessions.get(&(group, session)).copied(),
            None => self.bodies.get(&(group, logged.body.clone())).copied(),
        }
    }
}

/// Checks that the response to an operation agrees with the log.
fn agrees(operation: &Operation, place: Option<Place>) -> Result<(), Violation> {
    let violated = |rule, detail| Err(Violation::new(rule, &[operation.id], detail));
    match (operation.fate(), place) {
        (Fate::Answered(_), None) => violated(Rule::Lost, format!("{operation} is not in the log")),
        (Fate::Answered(reply), Some(place)) if reply.index != place.index => {
            let index = place.index;
            violated(Rule::Lost, format!("{operation} is in the log at {index}"))
        }
        (Fate::NotApplied, Some(place)) => {
            let index = place.index;
            violated(
                Rule::NotApplied,
                format!("{operation} is in the log at {index}"),
            )
        }
        _ => Ok(()),
    }
}

fn twice(operation: &Operation, first: Place, second: Place) -> Violation {
    let (first, second) = (first.index, second.index);
    Violation::new(
        Rule::ExactlyOnce,
        &[operation.id],
        format!("{operation} is in the log at {first} and at {second}"),
    )
}

fn unasked(logged: &Logged) -> Violation {
    let Logged {
        group,
        index,
        ordinal,
        session,
        body,
    } = logged;
    let session = session.map_or("no session".into(), |session| format!("session {session}"));
    Violation::new(
        Rule::Unasked,
        &[],
        format!("group {group} has `{body}` at {index}.{ordinal}, {session}, of no operation"),
    )
}

fn another(operation: &Operation, logged: &Logged) -> Violation {
    Violation::new(
        Rule::Malformed,
        &[operation.id],
        format!("{operation} is `{}` in the log", logged.body),
    )
}
