//! Checks that a query returns the state at its index, and is no older than any response that preceded the query.

use super::eras::{Eras, balances};
use super::{Findings, Promise, Told, named};
use crate::bank::BANK;
use crate::bank::notes::{Freshness, Query, Statement};

/// The index of the bank's last change, and its number of entries. Unlike the log index, this advances only when
/// clients can observe a difference.
type Progress = (u64, usize);

pub(super) fn check(told: &Told<'_>, eras: &Eras<'_>, findings: &mut Findings) {
    for query in &told.queries {
        if let Some((index, statement)) = query.answer.done() {
            shows(told, eras, query, (index, statement), findings);
        }
    }
    for page in &told.pages {
        let there = eras.of_index(page.index).at(page.index);
        if let Some(there) = there
            .map(<[_]>::len)
            .filter(|length| *length != page.length)
        {
            let (length, index) = (page.length, page.index);
            let what = format!("a journal at index {index} has {length} entries for {there}");
            findings.add(Promise::Fresh, what);
        }
    }
    in_real_time(told, eras, findings);
}

fn shows(
    told: &Told<'_>,
    eras: &Eras<'_>,
    query: &Query,
    (index, statement): (u64, &Statement),
    findings: &mut Findings,
) {
    let mut add = |promise, what: String| {
        let client = &query.client;
        findings.add(
            promise,
            format!("{client}'s statement at index {index} {what}"),
        );
    };
    if statement.caller.as_ref() != Some(&query.client) {
        add(Promise::Caller, format!("has {:?}", statement.caller));
    }
    // Until the next command, an instance may keep what a query wrote.
    if let Some(at) = statement.scribbled_at.filter(|at| *at != statement.entries) {
        add(
            Promise::NoTrace,
            format!("has what one wrote at entry {at}"),
        );
    }
    if statement.balances.iter().sum::<i64>() != 0 {
        add(Promise::Money, format!("has {:?}", statement.balances));
    }
    let change = told.changes.range(..=index).next_back();
    if statement.plugin != change.map_or(BANK, |(_, change)| &change.plugin) {
        add(Promise::Changes, format!("is by {}", statement.plugin));
    }
    if let Freshness::Stale(least) = query.freshness
        && index < least
    {
        add(Promise::Fresh, format!("is below its minimum {least}"));
    }
    if let Some(there) = eras.of_index(index).at(index) {
        let is = (statement.entries, statement.balances);
        let right = (there.len(), balances(there));
        if is != right {
            add(Promise::Fresh, format!("has {is:?} for {right:?}"));
        }
    }
}

fn in_real_time(told: &Told<'_>, eras: &Eras<'_>, findings: &mut Findings) {
    let progress = |index: u64, entries: usize| {
        let listed = told
            .changes
            .range(..=index)
            .next_back()
            .map_or(0, |(at, _)| *at);
        (listed.max(eras.of_index(index).begin), entries)
    };
    let read = |query: &Query| {
        let (index, statement) = query.answer.done()?;
        Some(progress(index, statement.entries))
    };
    let entries = told
        .news()
        .map(|(at, entry)| (at, progress(entry.index, entry.number)));
    let reads = told
        .queries
        .iter()
        .filter_map(|query| Some((query.end, read(query)?)));
    let asked = told.asked.iter();
    let changes =
        asked.filter_map(|attempt| Some((attempt.end, progress(attempt.answer.done()?.0, 0))));
    // The greatest progress that any client had observed by each point in time.
    let mut known: Vec<(u64, Progress)> = entries.chain(reads).chain(changes).collect();
    known.sort_unstable();
    let mut furthest = Progress::default();
    for (_, progress) in &mut known {
        furthest = furthest.max(*progress);
        *progress = furthest;
    }
    let before = |time: u64| {
        let earlier = &known[..known.partition_point(|(at, _)| *at < time)];
        earlier
            .last()
            .map(|(_, progress)| *progress)
            .unwrap_or_default()
    };
    for query in &told.queries {
        let (known, stale) = (
            before(query.begin),
            matches!(query.freshness, Freshness::Stale(_)),
        );
        if let Some(seen) = read(query).filter(|seen| !stale && *seen < known) {
            let (client, ms) = (&query.client, query.begin / 1_000_000);
            let what =
                format!("{client} saw (change, entries) {seen:?} at {ms} ms after {known:?}");
            findings.add(Promise::Fresh, what);
        }
    }
    for command in told.commands.iter().filter(|command| !command.again) {
        if let Some((index, entry)) = command.answer.done()
            && progress(index, entry.number) <= before(command.begin)
        {
            let what = format!("{} is not behind what was known before it", named(entry));
            findings.add(Promise::Fresh, what);
        }
    }
}
