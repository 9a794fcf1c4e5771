//! Reconstructs each version of the bank's journal. A restore or a replay replaces the state and begins a new *era*.
//! The log index keeps growing, so it identifies the era of a response.

use std::collections::BTreeMap;

use super::{Findings, Promise, Told, named, same};
use crate::bank::notes::{Balances, Entry, Page};

const RESTORE: &str = "restore";
const REPLAY: &str = "rollback_replay";

/// The known part of one era's journal. No client may have observed the last entries of a replaced journal.
#[derive(Debug, Default)]
pub(super) struct Era<'a> {
    /// The index of the change that began the era.
    pub(super) begin: u64,
    pub(super) entries: Vec<&'a Entry>,
    /// No entry up to this index is missing.
    pub(super) through: u64,
}

impl<'a> Era<'a> {
    /// Returns the journal as of `index`, if known.
    pub(super) fn at(&self, index: u64) -> Option<&[&'a Entry]> {
        (index <= self.through).then(|| self.until(index))
    }

    fn until(&self, index: u64) -> &[&'a Entry] {
        &self.entries[..self.entries.partition_point(|entry| entry.index <= index)]
    }

    /// Returns true if the journal has this entry, or may have it in its unknown end.
    pub(super) fn allows(&self, entry: &Entry) -> bool {
        match self.entries.get(entry.number.wrapping_sub(1)) {
            Some(known) => same(known, entry),
            None => entry.index > self.through,
        }
    }

    fn read(&mut self, page: &'a Page, findings: &mut Findings) {
        if page.after > self.entries.len() {
            // The preceding pages belong to another era.
            return;
        }
        for (at, entry) in (page.after..).zip(&page.entries) {
            match self.entries.get(at) {
                None => self.entries.push(entry),
                Some(known) if same(known, entry) => {}
                Some(known) => {
                    let what = format!("the journal had {known:?}, and then {entry:?}");
                    findings.add(Promise::Once, what);
                }
            }
        }
        if page.after + page.entries.len() == page.length {
            self.through = self.through.max(page.index);
        }
    }

    /// Appends entries known only from responses and events, up to the first gap.
    fn extend(&mut self, news: &BTreeMap<usize, &'a Entry>) {
        while let Some(next) = news.get(&(self.entries.len() + 1))
            && next.index > self.through
        {
            self.entries.push(next);
            // More may follow at the same index.
            self.through = next.index - 1;
        }
    }
}

/// Returns the balances after these entries.
pub(super) fn balances(entries: &[&Entry]) -> Balances {
    entries
        .last()
        .map(|entry| entry.balances)
        .unwrap_or_default()
}

#[derive(Debug)]
pub(super) struct Eras<'a>(Vec<Era<'a>>);

impl<'a> Eras<'a> {
    pub(super) fn of(told: &Told<'a>, findings: &mut Findings) -> Self {
        let replacements = replacements(told);
        let begins = std::iter::once(0).chain(replacements.keys().copied());
        let era = |begin| Era {
            begin,
            ..Era::default()
        };
        let mut eras = Self(begins.map(era).collect());
        for page in &told.pages {
            let number = eras.number(page.index);
            eras.0[number].read(page, findings);
        }
        let mut news = vec![BTreeMap::new(); eras.0.len()];
        for (_, entry) in told.news() {
            let of_era = &mut news[eras.number(entry.index)];
            of_era.entry(entry.number).or_insert(entry);
        }
        for (era, news) in eras.0.iter_mut().zip(&news) {
            era.extend(news);
        }
        for (index, from) in replacements {
            if let Some(from) = from {
                eras.check_inheritance(index, from, findings);
            }
        }
        eras
    }

    pub(super) fn all(&self) -> &[Era<'a>] {
        &self.0
    }

    /// Returns the number of the era that contains `index`.
    pub(super) fn number(&self, index: u64) -> usize {
        self.0.partition_point(|era| era.begin <= index) - 1
    }

    pub(super) fn of_index(&self, index: u64) -> &Era<'a> {
        &self.0[self.number(index)]
    }

    /// The era that begins at `index` begins with the journal as it was at `from`.
    fn check_inheritance(&self, index: u64, from: u64, findings: &mut Findings) {
        let Some(got) = self.of_index(index).at(index) else {
            return;
        };
        let source = self.of_index(from);
        let lost = source.until(from).get(got.len());
        let foreign = got
            .iter()
            .find(|entry| entry.index > from || !source.allows(entry));
        for (entry, verb) in [(lost, "lost"), (foreign, "made")] {
            if let Some(entry) = entry {
                let what = format!("the change at index {index} has {verb} {}", named(entry));
                findings.add(Promise::Changes, what);
            }
        }
    }
}

/// Maps each index at which the state was replaced to the index of the state that must have replaced it.
fn replacements(told: &Told<'_>) -> BTreeMap<u64, Option<u64>> {
    let listed = told.changes.values().filter_map(|change| {
        let asked = told.asked.iter().find(|attempt| attempt.by == change.by);
        match change.kind.as_str() {
            RESTORE => Some((change.index, asked.and_then(|attempt| attempt.saved))),
            // Both plugins write the same entries, so a replay leaves the journal unchanged.
            REPLAY => Some((change.index, change.index.checked_sub(1))),
            _ => None,
        }
    });
    // Report a restore that is missing from the history once, instead of for every later response.
    let restores = told.asked.iter().filter(|attempt| attempt.saved.is_some());
    let acknowledged =
        restores.filter_map(|restore| Some((restore.answer.done()?.0, restore.saved)));
    listed.chain(acknowledged).collect()
}
