//! Tracks the timers set by journal entries, and checks that they fire in order.

use std::collections::BTreeMap;

use super::eras::Eras;
use super::{Findings, Promise, Told, named};
use crate::bank::notes::Entry;

/// The time between two charges of a subscription, in nanoseconds, as in the plugin.
pub(super) const PERIOD: u64 = 150_000_000;

/// The time from a subscription to its close.
pub(super) const TERM: u64 = 5 * PERIOD + PERIOD / 2;

const CHARGE: &str = "charge";
const CLOSE: &str = "close";

/// The due time of each timer, by its method and its subscription.
type Set<'a> = BTreeMap<(&'a str, &'a str), u64>;

pub(super) fn check(told: &Told<'_>, eras: &Eras<'_>, findings: &mut Findings) {
    let mut set = Set::new();
    for era in eras.all() {
        set.clear();
        for entry in &era.entries {
            follow(&mut set, entry, findings);
        }
    }
    let end = told.closed.map_or(0, |last| last.time);
    for ((method, id), due) in set.into_iter().filter(|(_, due)| *due <= end) {
        let what = format!("{method} {id} was due at {due}, and has never fired");
        findings.add(Promise::TimerOnce, what);
    }
}

fn follow<'a>(set: &mut Set<'a>, entry: &'a Entry, findings: &mut Findings) {
    let id = entry.id.as_str();
    match entry.method.as_str() {
        "subscribe" => {
            set.insert((CHARGE, id), entry.time + PERIOD);
            set.insert((CLOSE, id), entry.time + TERM);
        }
        CHARGE => {
            fire(set, entry, findings);
            if set.contains_key(&(CLOSE, id)) {
                set.insert((CHARGE, id), entry.due.unwrap_or(0) + PERIOD);
            }
        }
        CLOSE => {
            fire(set, entry, findings);
            set.remove(&(CHARGE, id));
        }
        _ => {}
    }
}

fn fire<'a>(set: &mut Set<'a>, entry: &'a Entry, findings: &mut Findings) {
    let name = named(entry);
    let wanted = set.remove(&(entry.method.as_str(), entry.id.as_str()));
    let Some(due) = wanted.filter(|due| Some(*due) == entry.due) else {
        let what = format!(
            "{name} has fired for {:?}, and was set for {wanted:?}",
            entry.due
        );
        return findings.add(Promise::TimerOnce, what);
    };
    if entry.time < due {
        let what = format!("{name} came {} ns before its time", due - entry.time);
        findings.add(Promise::NotEarly, what);
    }
    if let Some(((method, id), first)) = set.iter().find(|(_, other)| **other < due) {
        let ms = (due - first) / 1_000_000;
        let what = format!("{name} came before {method} {id}, which was due {ms} ms earlier");
        findings.add(Promise::DueOrder, what);
    }
}
