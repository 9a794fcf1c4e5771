//! Checks the responses that the bank's clients recorded against the guarantees in the manual. If the node and this
//! checker disagree, the manual decides.

mod books; // money, and what commands have left
mod calls; // what commands, waiters and operators were told
mod eras; // the journals that there have been
mod reads; // what queries were told, and when
#[cfg(test)]
mod tests;
mod timers; // when timers have fired
mod watches; // what watchers have heard

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use self::eras::Eras;
use super::notes::{Answer, Asked, Change, Command, Entry, Heard, Note, Page, Query, Watched};

/// The maximum number of violations printed per guarantee. One bug often causes hundreds.
const MAX_SHOWN: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Promise {
    Money,
    Once,
    NotApplied,
    TrueError,
    Caller,
    Undone,
    NoTrace,
    TimerOnce,
    NotEarly,
    DueOrder,
    Events,
    Woken,
    Fresh,
    Changes,
}

impl Promise {
    /// Returns the promise in words, with the page of the manual that gives it.
    fn text(self) -> &'static str {
        match self {
            Self::Money => "money is kept (authors/README.md)",
            Self::Once => "an acknowledged command is applied once (authors/clients.md)",
            Self::NotApplied => "what is called not applied never is (reference/http.md)",
            Self::TrueError => "an error is true (reference/http.md)",
            Self::Caller => "a call sees its caller (authors/determinism.md)",
            Self::Undone => "a refusal or trap leaves nothing (authors/methods.md)",
            Self::NoTrace => "a query leaves no trace (authors/determinism.md)",
            Self::TimerOnce => "a timer fires once (authors/methods.md)",
            Self::NotEarly => "a timer is never early (authors/methods.md)",
            Self::DueOrder => "timers fire in the order of due times (authors/methods.md)",
            Self::Events => "a watcher gets each event once and in order (authors/methods.md)",
            Self::Woken => "a waiter is woken (authors/methods.md)",
            Self::Fresh => "an answer is as fresh as was asked (reference/http.md)",
            Self::Changes => {
                "a change happens once, at its index, and is listed (operators/operating.md, operators/rollback.md)"
            }
        }
    }
}

/// Violations by guarantee, deduplicated because journals share prefixes.
#[derive(Debug, Default)]
struct Findings(BTreeMap<Promise, (Vec<String>, BTreeSet<String>)>);

impl Findings {
    fn add(&mut self, promise: Promise, what: String) {
        let (first, all) = self.0.entry(promise).or_default();
        if all.insert(what.clone()) && first.len() < MAX_SHOWN {
            first.push(what);
        }
    }

    fn lines(&self) -> Vec<String> {
        let line = |(promise, (first, all)): (&Promise, &(Vec<String>, BTreeSet<String>))| {
            let (text, times, first) = (promise.text(), all.len(), first.join("; "));
            format!("the bank: broken {times} times that {text}: {first}")
        };
        self.0.iter().map(line).collect()
    }
}

/// Counts of the operations that were checked.
#[derive(Debug, Default, Serialize)]
pub struct Report {
    /// Commands that were acknowledged.
    pub commands: usize,
    /// Commands that were refused.
    pub refusals: usize,
    /// Commands that trapped.
    pub traps: usize,
    /// Commands with an unknown outcome.
    pub unknown: usize,
    /// Waits that got their cheque.
    pub waits: usize,
    /// Queries that were answered.
    pub queries: usize,
    /// Timers in the last journal.
    pub timers: usize,
    /// Timers that were so late that the timer they set was due already.
    pub overdue: usize,
    /// Events that watchers received.
    pub events: usize,
    /// Watches that have ended.
    pub resets: usize,
    /// Upgrades, rollbacks and restores.
    pub changes: usize,
    /// Whether the run reached its final command.
    pub closed: bool,
}

impl Report {
    /// Lists the kinds of operation that a completed run must contain, but this run lacks.
    pub(crate) fn lacks(&self) -> Vec<String> {
        let counts = [
            ("command", self.commands),
            ("refusal", self.refusals),
            ("trap", self.traps),
            ("wait", self.waits),
            ("query", self.queries),
            ("timer", self.timers),
            ("event", self.events),
            ("end", usize::from(self.closed)),
        ];
        let none = counts.iter().filter(|(_, count)| *count == 0);
        none.map(|(what, _)| format!("the bank has had no {what}"))
            .collect()
    }
}

/// The clients' records, grouped by kind, in recording order.
#[derive(Debug, Default)]
struct Told<'a> {
    commands: Vec<&'a Command>,
    queries: Vec<&'a Query>,
    pages: Vec<&'a Page>,
    watched: Vec<&'a Watched>,
    asked: Vec<&'a Asked>,
    /// The changes by index, which drops repeats: the history is read again and again.
    changes: BTreeMap<u64, &'a Change>,
    resumed: Vec<u64>,
    closed: Option<&'a Entry>,
}

impl<'a> Told<'a> {
    fn of(notes: &'a [Note]) -> Self {
        let mut told = Self::default();
        for note in notes {
            match note {
                Note::Command(command) => told.commands.push(command),
                Note::Query(query) => told.queries.push(query),
                Note::Page(page) => told.pages.push(page),
                Note::Watched(watched) => told.watched.push(watched),
                Note::Asked(asked) => told.asked.push(asked),
                Note::Change(change) => _ = told.changes.insert(change.index, change),
                Note::Resumed(at) => told.resumed.push(*at),
                Note::Closed(last) => told.closed = Some(last),
            }
        }
        told
    }

    /// Returns the entries from responses and events, each with the time at which it was received.
    fn news(&self) -> impl Iterator<Item = (u64, &'a Entry)> {
        let answers = self.commands.iter().copied();
        let answers = answers.filter_map(|command| Some((command.end, command.answer.done()?.1)));
        let events = self.watched.iter().copied();
        answers.chain(events.filter_map(|step| match &step.heard {
            Heard::Event { entry, .. } => Some((step.at, entry)),
            _ => None,
        }))
    }
}

/// Checks the records, and returns the operation counts and the violations.
pub(crate) fn check(notes: &[Note]) -> (Report, Vec<String>) {
    let (report, findings) = judge(notes);
    (report, findings.lines())
}

fn judge(notes: &[Note]) -> (Report, Findings) {
    let told = Told::of(notes);
    let mut findings = Findings::default();
    let eras = Eras::of(&told, &mut findings);
    books::check(&told, &eras, &mut findings);
    calls::check(&told, &eras, &mut findings);
    reads::check(&told, &eras, &mut findings);
    timers::check(&told, &eras, &mut findings);
    watches::check(&told, &eras, &mut findings);
    (report(&told, &eras), findings)
}

fn report(told: &Told<'_>, eras: &Eras<'_>) -> Report {
    let commands =
        |is: fn(&Command) -> bool| told.commands.iter().filter(|command| is(command)).count();
    let heard = |is: fn(&Heard) -> bool| told.watched.iter().filter(|step| is(&step.heard)).count();
    let journal = eras.all().last().map_or(&[][..], |era| &era.entries);
    let lateness = journal.iter();
    let lateness = lateness.filter_map(|entry| Some(entry.time.saturating_sub(entry.due?)));
    let answered = told
        .queries
        .iter()
        .filter(|query| query.answer.done().is_some());
    Report {
        commands: commands(|command| command.answer.done().is_some()),
        refusals: commands(|command| matches!(command.answer, Answer::Refused { .. })),
        traps: commands(|command| command.answer.code() == Some("trap")),
        unknown: commands(|command| matches!(command.answer, Answer::Unknown { .. })),
        waits: commands(|command| command.method == "collect" && command.answer.done().is_some()),
        queries: answered.count(),
        timers: lateness.clone().count(),
        overdue: lateness.filter(|late| *late >= timers::PERIOD).count(),
        events: heard(|heard| matches!(heard, Heard::Event { .. })),
        resets: heard(|heard| matches!(heard, Heard::Ended { .. })),
        changes: told.changes.len(),
        closed: told.closed.is_some(),
    }
}

/// Describes an entry for a violation message.
fn named(entry: &Entry) -> String {
    let Entry {
        number,
        method,
        id,
        index,
        ..
    } = entry;
    format!("entry {number} ({method} {id}, index {index})")
}

/// Returns true if two entries are equal but for `scribbled`, which another promise covers.
fn same(one: &Entry, other: &Entry) -> bool {
    *one == Entry {
        scribbled: one.scribbled,
        ..other.clone()
    }
}
