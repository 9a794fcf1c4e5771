//! Checks that a watcher receives exactly the entries after its initial query, until the state is replaced.

use std::collections::BTreeMap;

use super::eras::Eras;
use super::{Findings, Promise, Told, named};
use crate::bank::notes::Heard;

/// Error codes that report missed events. No watcher lags by megabytes, so `compacted` is always a violation.
const GAPS: &[&str] = &["reset", "compacted"];

/// A watcher's position in the journal.
#[derive(Debug, Clone, Copy, Default)]
struct Place {
    index: u64,
    entries: usize,
}

pub(super) fn check(told: &Told<'_>, eras: &Eras<'_>, findings: &mut Findings) {
    let mut places: BTreeMap<&str, Place> = BTreeMap::new();
    for watched in &told.watched {
        let client = watched.client.as_str();
        let place = places.entry(client).or_default();
        let Place { index, entries } = *place;
        let mut add = |what: String| {
            let what = format!("{client}, behind entry {entries} at index {index}, {what}");
            findings.add(Promise::Events, what);
        };
        match &watched.heard {
            &Heard::From { index, entries } => *place = Place { index, entries },
            Heard::Event { index: at, entry } => {
                if eras.number(*at) != eras.number(index) {
                    add(format!("got {} without a reset", named(entry)));
                } else if entry.number != entries + 1 {
                    add(format!("got {}", named(entry)));
                } else if entry.index != *at || !eras.of_index(*at).allows(entry) {
                    add(format!("got {} at {at}, unlike the journal", named(entry)));
                }
                *place = Place {
                    index: *at,
                    entries: entry.number,
                };
            }
            // A watch may fail to start because no node is available.
            Heard::Failed { code } if !GAPS.contains(&code.as_str()) => {}
            Heard::Failed { code } | Heard::Ended { code } => {
                let replaced = eras.number(index) + 1 < eras.all().len();
                if code != "reset" || !replaced {
                    add(format!("was told {code} without a cause"));
                }
            }
        }
    }
    let Some(last) = told.closed else { return };
    for (client, place) in places {
        if place.index < last.index {
            let what = format!("{client} has never heard of {}", named(last));
            findings.add(Promise::Events, what);
        }
    }
}
