//! Converts rows for the upgrade check, and identifies the differences that a migration explains.

use std::collections::BTreeSet;

use coracle_contract::{Environment, Fault, migration};

use super::play::plugin_error;
use crate::states::{self, Difference, MAX_DIFFERENCES, State};
use crate::subject::{Lab, Pending, SECOND, Subject};

/// The maximum number of times that a conversion is repeated to find time-dependent or random fields.
const MAX_REPEATS: u8 = 16;

/// The time between two repeats. It changes every unit from the second to the year.
const REPEAT_INTERVAL: u64 = (400 * 86_400 + 3_661) * SECOND;

/// An upgrade from one state of the older build.
pub(super) struct Conversion<'a> {
    lab: &'a Lab,
    old: &'a State,
    pending: &'a Pending,
    at: Environment,
    /// The path of each converted table, such as `/orders/`.
    tables: Vec<String>,
}

impl<'a> Conversion<'a> {
    pub(super) fn plan(
        lab: &'a Lab,
        (old, pending): (&'a State, &'a Pending),
        at: Environment,
    ) -> Result<Self, Fault> {
        let plan = migration::plan(&old.rows(), lab.spec.plugin, lab.schema(), false)?;
        let tables = plan.jobs.iter().map(|job| format!("/{}/", job.table.name));
        Ok(Self {
            lab,
            old,
            pending,
            at,
            tables: tables.collect(),
        })
    }

    pub(super) fn has_rows(&self) -> bool {
        !self.tables.is_empty()
    }

    /// Converts all rows and starts the new build.
    pub(super) fn run(&self) -> Result<Subject, Fault> {
        self.repeat(0)
    }

    fn repeat(&self, number: u8) -> Result<Subject, Fault> {
        let mut at = self.at;
        if self.has_rows() {
            // Change the seed. Otherwise, a migration would generate the same random ids as the previous command.
            let [.., last] = &mut at.seed;
            *last ^= number + 1;
            at.time = at.time.saturating_add(u64::from(number) * REPEAT_INTERVAL);
        }
        self.lab.restore(self.old, self.pending, &at)
    }

    /// Whether the difference lies within a converted table.
    pub(super) fn covers(&self, difference: &Difference) -> bool {
        self.column(difference).is_some()
    }

    /// Returns the index of the converted table and the name of the field that contain a difference.
    fn column(&self, Difference { at, .. }: &Difference) -> Option<(usize, String)> {
        let table = self.tables.iter().position(|path| at.starts_with(path))?;
        let field = at[self.tables[table].len()..].rsplit_once('/');
        Some((table, field.unwrap_or_default().1.to_owned()))
    }

    /// Checks whether randomness and time explain why `converted` differs from `expected`, ignoring `new_fields`.
    ///
    /// Repeats the conversion with other seeds and times. If every differing field varies between those runs, returns
    /// the path of the first such field.
    pub(super) fn varying_field(
        &self,
        converted: &State,
        expected: &State,
        new_fields: &[&str],
    ) -> Result<Option<String>, Fault> {
        let mut differences = states::differences(expected, converted)?;
        if differences.len() >= MAX_DIFFERENCES {
            return Ok(None);
        }
        differences.retain(|found| !new_fields.iter().any(|field| is_within(&found.at, field)));
        let columns = differences.iter().map(|found| self.column(found));
        let Some(mut unexplained) = columns.collect::<Option<BTreeSet<_>>>() else {
            return Ok(None);
        };
        for number in 1..=MAX_REPEATS {
            let again = self.repeat(number);
            let varying = match again.and_then(|mut subject| subject.snapshot(&self.at)) {
                Ok(again) => states::differences(converted, &again)?,
                // A migration need not work at a time that the script never reaches.
                Err(fault) => plugin_error(fault).map(|_| Vec::new())?,
            };
            for column in varying.iter().filter_map(|found| self.column(found)) {
                unexplained.remove(&column);
            }
            if unexplained.is_empty() {
                return Ok(differences.into_iter().next().map(|first| first.at));
            }
        }
        Ok(None)
    }
}

fn is_within(path: &str, field: &str) -> bool {
    path.strip_prefix(field)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}
