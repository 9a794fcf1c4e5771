//! Checks that the responses to commands, waits and operator requests were true.

use std::collections::BTreeMap;

use super::eras::{Eras, balances};
use super::{Findings, Promise, Told, named, same};
use crate::bank::notes::{Answer, Command, Heard};

/// The maximum net amount that an account may lose through transfers.
const CREDIT: i64 = 100;

/// Error codes that mean a request is invalid. The bank's clients send only valid requests.
const DENIALS: &[&str] = &[
    "unauthorized",
    "forbidden",
    "not-found",
    "no-methods",
    "unknown-method",
    "bad-call",
    "bad-request",
    "key-reused",
];

/// The nanoseconds after a cheque from which "not yet" is a violation. The manual gives a lagging node "seconds" to
/// redirect its waiters.
pub(super) const WOKEN_WITHIN: u64 = 10_000_000_000;

pub(super) fn check(told: &Told<'_>, eras: &Eras<'_>, findings: &mut Findings) {
    let mut first = BTreeMap::new();
    for command in &told.commands {
        let id = &command.order.id;
        if let Some((index, entry)) = command.answer.done() {
            if entry.id != *id || entry.index != index || !eras.of_index(index).allows(entry) {
                let name = named(entry);
                let what = format!("{id} was told {name} at index {index}, unlike the journal");
                findings.add(Promise::Once, what);
            }
            let before = *first.entry((id, eras.number(index))).or_insert(entry);
            if !same(before, entry) {
                let what = format!("{id} was told {}, then {}", named(before), named(entry));
                findings.add(Promise::Once, what);
            }
        }
        if !may_fail(command, eras) {
            let what = format!("{} {id} was told {:?}", command.method, command.answer);
            findings.add(Promise::TrueError, what);
        }
    }
    denials(told, findings);
    waiters(told, findings);
    operators(told, findings);
}

/// Returns true if the bank can have given the command's answer.
fn may_fail(command: &Command, eras: &Eras<'_>) -> bool {
    match (&command.answer, command.method.as_str()) {
        (Answer::Refused { index: Some(index) }, "transfer") => {
            let era = eras.of_index(*index);
            let (Some(before), Some(after)) = (era.at(index.saturating_sub(1)), era.at(*index))
            else {
                return true;
            };
            // The command may have run at any position in the batch at that index.
            let order = &command.order;
            (before.len()..=after.len()).any(|count| {
                let balances = balances(&after[..count]);
                let has = order.from.and_then(|from| balances.get(from));
                has.is_some_and(|has| has - order.amount.unwrap_or(0) < -CREDIT)
            })
        }
        (Answer::Refused { .. }, method) => method == "transfer",
        (Answer::NotYet { .. }, method) => method == "collect",
        (answer, method) => answer.code() != Some("trap") || method == "crash",
    }
}

fn denials(told: &Told<'_>, findings: &mut Findings) {
    let commands = told.commands.iter();
    let commands = commands.map(|command| (&command.client, command.end, command.answer.code()));
    let queries = told.queries.iter();
    let queries = queries.map(|query| (&query.client, query.end, query.answer.code()));
    let watches = told.watched.iter().map(|step| match &step.heard {
        Heard::Failed { code } => (&step.client, step.at, Some(code.as_str())),
        _ => (&step.client, step.at, None),
    });
    let asked = told.asked.iter();
    let asked = asked.map(|attempt| (&attempt.by, attempt.end, attempt.answer.code()));
    for (client, at, code) in commands.chain(queries).chain(watches).chain(asked) {
        if let Some(code) = code.filter(|code| DENIALS.contains(code)) {
            let what = format!("{client} was told {code} at {} ms", at / 1_000_000);
            findings.add(Promise::TrueError, what);
        }
    }
}

/// A wait may end with an error, but not with "not yet" long after its cheque.
fn waiters(told: &Told<'_>, findings: &mut Findings) {
    let sent = told
        .commands
        .iter()
        .filter(|command| command.answer.done().is_some());
    let sent: BTreeMap<&String, u64> = sent
        .filter_map(|command| Some((command.order.cheque.as_ref()?, command.end)))
        .collect();
    let in_vain = told.commands.iter();
    for wait in in_vain.filter(|command| matches!(command.answer, Answer::NotYet { .. })) {
        let Some(sent) = sent.get(&wait.order.id) else {
            continue;
        };
        // A restore may have removed the cheque.
        let mut restores = told.asked.iter().filter(|attempt| attempt.saved.is_some());
        let restored =
            restores.any(|restore| restore.begin <= wait.end && restore.end >= wait.begin);
        // A resumed process may time the wait out before it receives newer entries.
        let since = told.resumed.iter().filter(|at| **at <= wait.end);
        let since = since.fold(*sent, |since, at| since.max(*at));
        if !restored && wait.end >= since + WOKEN_WITHIN {
            let (id, ms) = (&wait.order.id, (wait.end - sent) / 1_000_000);
            let what = format!("{id} was told \"not yet\" {ms} ms after its cheque");
            findings.add(Promise::Woken, what);
        }
    }
}

/// Checks that the fsm's history agrees with the responses that operators received.
fn operators(told: &Told<'_>, findings: &mut Findings) {
    for asked in &told.asked {
        let changes = told.changes.values().filter(|change| change.by == asked.by);
        let indexes: Vec<u64> = changes.map(|change| change.index).collect();
        let broken = match &asked.answer {
            Answer::Done { index, .. } => (indexes != [*index]).then_some(Promise::Changes),
            Answer::Unknown { .. } => (indexes.len() > 1).then_some(Promise::Changes),
            _ => (!indexes.is_empty()).then_some(Promise::NotApplied),
        };
        if let Some(promise) = broken {
            let (by, answer) = (&asked.by, &asked.answer);
            let what = format!("{by} was told {answer:?}, and the history has it at {indexes:?}");
            findings.add(promise, what);
        }
    }
    for change in told.changes.values() {
        if !told.asked.iter().any(|attempt| attempt.by == change.by) {
            findings.add(Promise::Caller, format!("nobody asked for {change:?}"));
        }
    }
}
