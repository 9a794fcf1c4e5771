//! Compares the states that two plugins produce from the same commands.

mod rows;

use coracle_contract::migration::Conversion;
use coracle_contract::rows::{Rows, StoreError};

use super::super::difference_summary::{DifferenceSummary, ValueDifference};
use super::super::header::SnapshotHeader;
use super::super::stop::StopReason;
use super::finding::{RoundTripError, Unverified};
use super::json::Json;
use super::mismatches::{self, Kind};
use super::trip::RoundTrip;
use crate::SnapshotReader;

/// Calls `take` with the path and truncated values of each difference between two states, as an upgrade plan reports
/// it. Ignores the order of items, and states that are not JSON.
pub fn compare_states(
    first: &[u8],
    second: &[u8],
    take: &mut dyn FnMut(ValueDifference<String, String>),
) {
    let Some((first, second)) = Json::read(first).zip(Json::read(second)) else {
        return;
    };
    mismatches::walk(&first, &second, &mut |gap| {
        if gap.kind != Kind::Order {
            let (at, [was, would_be]) = gap.describe();
            take(ValueDifference { at, was, would_be });
        }
    });
}

/// Whether two answers, or the data of two events, are equal but for the order of the fields of JSON objects.
///
/// A row that was migrated may have its fields in another order than one that the new plugin has made.
pub fn is_same_answer(first: &[u8], second: &[u8]) -> bool {
    let print = |bytes: &[u8]| {
        let json = Json::read(bytes).filter(|json| json.mark.is_none())?;
        Some(json.state.print)
    };
    // Compare lengths too: fingerprints ignore whitespace and number formats, but clients of a plugin without methods
    // may not.
    first == second
        || first.len() == second.len()
            && print(first).is_some_and(|fingerprint| print(second) == Some(fingerprint))
}

/// Returns the rows that differ between two plugins, by table and key. Ignores indexes and JSON formatting.
///
/// # Errors
/// Fails if the table files cannot be read.
pub fn compare_rows(both: [Rows; 2]) -> Result<DifferenceSummary<String, String>, StoreError> {
    let mut found = DifferenceSummary::default();
    rows::compare(both, rows::MAX_COMPARED_BYTES, &mut found)?;
    Ok(found)
}

impl RoundTrip<'_> {
    /// Returns the values and rows that differ between two files. `is_successor` means the second is the newer
    /// plugin's.
    ///
    /// The newer plugin first restores and saves the older state, so that renamed fields and format changes do not
    /// count. Only a rollback of JSON states is compared directly, because there a dropped field is a loss.
    pub(in super::super) fn contrast(
        mut self,
        files: [&mut dyn SnapshotReader; 2],
        is_successor: bool,
    ) -> Result<DifferenceSummary<String, String>, RoundTripError> {
        let (newer, older) = (usize::from(is_successor), usize::from(!is_successor));
        let header = SnapshotHeader::decode(files[newer].header());
        let header = header.map_err(|error| Unverified::Host(error.to_string()))?;
        let [first, second] = files;
        let (first, rows) = (self.read(first)?, self.rows.take());
        let mut states = [first, self.read(second)?];
        let mut rows = [rows, self.rows.take()];
        let sums = rows.each_ref().map(|rows| rows.as_ref()?.summary());
        let is_json = |state: &Vec<u8>| Json::read(state).is_some();
        let goes_through = match is_successor {
            true => states[0] != states[1] || sums[0] != sums[1],
            false => states[0] != states[1] && !states.iter().all(is_json),
        };
        if goes_through {
            self.conversion = Conversion::Complete;
            self.rows = rows[older].take();
            let setting = self.setting(&header.spec, header.environment);
            let restored = self.restore(vec![&states[older]], &setting)?;
            rows[older] = restored.rows().cloned();
            states[older] = self.write(restored, &setting.environment)?;
        }
        let mut found = DifferenceSummary::default();
        match Json::read(&states[0]).zip(Json::read(&states[1])) {
            Some((first, second)) => {
                mismatches::walk(&first, &second, &mut |gap| gap.count_in(&mut found));
            }
            None if states[0] == states[1] => {}
            None => found.add(|| {
                let [was, would_be] = states.each_ref().map(Vec::len);
                let sizes = [format!("{was} bytes"), format!("{would_be} other bytes")];
                ("/".to_owned(), sizes.map(Some))
            }),
        }
        let rows = rows.map(Option::unwrap_or_default);
        rows::compare(rows, rows::MAX_COMPARED_BYTES, &mut found).map_err(StopReason::from)?;
        Ok(found)
    }
}
