//! Checks the bank's journals: money is conserved, and each entry stems from an order that may have been applied.

use std::collections::{BTreeMap, BTreeSet};

use super::eras::{Era, Eras};
use super::{Findings, Promise, Told, named};
use crate::bank::notes::{Answer, Balances, Command, Entry};

/// Methods that always fail, or that only a failing method schedules as a timer.
const ALWAYS_UNDONE: &[&str] = &["crash", "bounce", "stray"];

pub(super) fn check(told: &Told<'_>, eras: &Eras<'_>, findings: &mut Findings) {
    let paged = told.pages.iter().flat_map(|page| &page.entries);
    for entry in paged.chain(told.news().map(|(_, entry)| entry)) {
        alone(entry, findings);
    }
    let first = told.commands.iter().filter(|command| !command.again);
    let orders: BTreeMap<&str, &Command> = first
        .map(|command| (command.order.id.as_str(), *command))
        .collect();
    for (number, era) in eras.all().iter().enumerate() {
        adds_up(era, findings);
        let mut applied = BTreeSet::new();
        for entry in era.entries.iter().filter(|entry| entry.due.is_none()) {
            if !applied.insert(&entry.id) {
                findings.add(Promise::Once, format!("{} is a repeat", named(entry)));
            }
            match orders.get(entry.id.as_str()) {
                // Replacing the state discards its idempotency keys, so a retry may then be refused.
                Some(command) => ordered(entry, command, |at| eras.number(at) <= number, findings),
                None => findings.add(Promise::Once, format!("nobody ordered {}", named(entry))),
            }
        }
    }
}

/// Checks the properties of an entry that do not depend on other entries.
fn alone(entry: &Entry, findings: &mut Findings) {
    if entry.balances.iter().sum::<i64>() != 0 {
        let what = format!("{} has the balances {:?}", named(entry), entry.balances);
        findings.add(Promise::Money, what);
    }
    if ALWAYS_UNDONE.contains(&entry.method.as_str()) {
        findings.add(Promise::Undone, format!("there is {}", named(entry)));
    }
    if entry.scribbled {
        let what = format!("{} has run on what a query wrote", named(entry));
        findings.add(Promise::NoTrace, what);
    }
    if let (Some(_), Some(caller)) = (entry.due, &entry.caller) {
        let what = format!("the timer of {} has the caller {caller}", named(entry));
        findings.add(Promise::Caller, what);
    }
}

fn adds_up(era: &Era<'_>, findings: &mut Findings) {
    let mut balances = Balances::default();
    for entry in &era.entries {
        for (account, balance) in balances.iter_mut().enumerate() {
            let gains = i64::from(account == entry.to) - i64::from(account == entry.from);
            *balance += gains * entry.amount;
        }
        if balances != entry.balances {
            let (name, has) = (named(entry), entry.balances);
            findings.add(
                Promise::Money,
                format!("{name} has {has:?} for {balances:?}"),
            );
            balances = has;
        }
    }
}

/// Checks an entry against its command. `counts` returns whether a refusal at an index applies to this journal.
fn ordered(
    entry: &Entry,
    command: &Command,
    counts: impl Fn(u64) -> bool,
    findings: &mut Findings,
) {
    let (name, order) = (named(entry), &command.order);
    if entry.caller.as_ref() != Some(&command.client) {
        let what = format!("{name} has {:?} for {}", entry.caller, command.client);
        findings.add(Promise::Caller, what);
    }
    let as_ordered = entry.method == command.method
        && order.from.is_none_or(|from| from == entry.from)
        && order.to.is_none_or(|to| to == entry.to)
        && order.amount.is_none_or(|amount| amount == entry.amount);
    if !as_ordered {
        findings.add(Promise::Once, format!("{name} is not {order:?}"));
    }
    match &command.answer {
        Answer::Refused { index } | Answer::NotYet { index } if index.is_none_or(&counts) => {
            findings.add(Promise::Undone, format!("{name} was refused"));
        }
        Answer::NotApplied { code } => {
            findings.add(Promise::NotApplied, format!("{name} was told {code}"));
        }
        _ => {}
    }
}
