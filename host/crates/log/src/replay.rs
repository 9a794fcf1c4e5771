//! The replay at start: reads every row, builds the index, and checks that nothing is missing.
//!
//! A *commit* here is one atomic write to the node's log file, not a Raft commit. It is stored as *rows* of a redb
//! table. The *anchor* is a separate small file that records the last durable write, to detect lost data.

use coracle_driver::LogError;

use crate::anchor::{Claim, DurableCommit};
use crate::collector::Collector;
use crate::errors::{damaged, lost};
use crate::fields::Malformed;
use crate::formats::OtherFormat;
use crate::index::{Inconsistency, LogIndex};
use crate::record::Record;
use crate::row::{Location, parse, row_count};
use crate::table::View;

/// The result of a replay.
#[derive(Debug)]
pub(crate) struct ReplayResult {
    pub(crate) index: LogIndex,
    pub(crate) collector: Collector,
    /// The last commit.
    pub(crate) last: DurableCommit,
    /// Key of the next row.
    pub(crate) next: u64,
    /// A description of the lost data, if `accept_loss` allowed the replay to continue.
    pub(crate) loss: Option<String>,
}

/// The state of a replay in progress.
#[derive(Debug)]
struct Replay {
    index: LogIndex,
    collector: Collector,
    /// The first key of the commit being reassembled. `remaining_rows` counts its remaining rows.
    commit: u64,
    stream: Vec<u8>,
    remaining_rows: u32,
    /// The total number of rows in the commit being reassembled.
    count: u32,
    /// Key of the next row; `None` before the first.
    next: Option<u64>,
    /// The expected lowest key of the table, according to the latest row.
    first: u64,
    /// The first key of the commit that the anchor records.
    anchored: u64,
    /// The anchored commit as found in the table.
    found_anchored: Option<DurableCommit>,
    other_format: Option<OtherFormat>,
}

/// Replays the table and compares it with the anchor.
pub(crate) fn replay(
    view: &View<'_>,
    claim: Claim,
    index: LogIndex,
    collector: Collector,
    accept_loss: bool,
    other_format: Option<OtherFormat>,
) -> Result<ReplayResult, LogError> {
    let mut replay = Replay {
        index,
        collector,
        commit: 0,
        stream: Vec::new(),
        remaining_rows: 0,
        count: 0,
        next: None,
        first: 0,
        anchored: claim.synced.commit,
        found_anchored: None,
        other_format,
    };
    view.each(|key, value| replay.row(key, value))?;
    replay.check_rows()?;
    let loss = match replay.check_anchor(claim) {
        Err(LogError::Lost { reason } | LogError::Damaged { reason, .. }) if accept_loss => {
            Some(reason)
        }
        checked => checked.map(|()| None)?,
    };
    replay.check_replicas()?;
    Ok(ReplayResult {
        loss,
        next: replay.next.unwrap_or(1),
        index: replay.index,
        collector: replay.collector,
        last: DurableCommit::of(replay.commit, &replay.stream),
    })
}

impl Replay {
    fn row(&mut self, key: u64, value: &[u8]) -> Result<(), LogError> {
        if let Some(next) = self.next
            && key != next
        {
            return Err(damaged(format!("row {next} is missing before row {key}")));
        }
        let row = parse(key, value, true)
            .map_err(|Malformed(reason)| damaged(format!("row {key}: {reason}")))?;
        if self.remaining_rows == 0 {
            (self.commit, self.count, self.remaining_rows) = (key, row.count, row.count);
            self.stream.clear();
        }
        self.stream.extend_from_slice(row.body);
        if !row.intact {
            return Err(self.checksum_error(key));
        }
        let position = self.count - self.remaining_rows;
        if self.remaining_rows == 0 || (row.position, row.count) != (position, self.count) {
            return Err(damaged(format!(
                "row {key} does not belong to the commit being read"
            )));
        }
        self.remaining_rows -= 1;
        self.first = row.first;
        self.next = Some(key + 1);
        match self.remaining_rows {
            0 => self.apply_commit(),
            _ => Ok(()),
        }
    }

    fn checksum_error(&self, key: u64) -> LogError {
        let (group, index) = Record::locate_damage(&self.stream).unwrap_or_default();
        LogError::Damaged {
            group,
            index,
            reason: format!("the checksum of row {key} does not match"),
        }
    }

    fn apply_commit(&mut self) -> Result<(), LogError> {
        let commit = self.commit;
        if row_count(self.stream.len()) != self.count as usize {
            return Err(damaged(format!(
                "commit {commit} is too short for its rows"
            )));
        }
        let mut offset = 0;
        while offset < self.stream.len() {
            let (record, len) = Record::decode_as(&self.stream[offset..], self.other_format)
                .map_err(|Malformed(reason)| damaged(format!("commit {commit}: {reason}")))?;
            let at = Location {
                commit,
                offset: offset as u32,
                len: len as u32,
            };
            self.index.apply(record, at, false).map_err(inconsistent)?;
            offset += len;
        }
        self.collector.stored(commit, self.stream.len());
        if commit == self.anchored {
            self.found_anchored = Some(DurableCommit::of(commit, &self.stream));
        }
        Ok(())
    }

    /// Checks that no rows are missing from either end of the table.
    fn check_rows(&self) -> Result<(), LogError> {
        let first = self.collector.first().unwrap_or(0);
        if self.remaining_rows > 0 {
            let (commit, remaining_rows) = (self.commit, self.remaining_rows);
            return Err(damaged(format!(
                "commit {commit} is missing its last {remaining_rows} rows"
            )));
        }
        if first != self.first {
            let wanted = self.first;
            return Err(damaged(format!("rows {wanted}..{first} are missing")));
        }
        Ok(())
    }

    /// Checks that the table contains the commit that the anchor records.
    fn check_anchor(&self, claim: Claim) -> Result<(), LogError> {
        let (commit, last) = (claim.synced.commit, self.commit);
        match self.found_anchored {
            _ if commit == 0 => {}
            Some(found_anchored) if found_anchored == claim.synced => {}
            Some(_) => {
                return Err(lost(format!(
                    "commit {commit} is not the one that was made durable"
                )));
            }
            None => {
                return Err(lost(format!(
                    "commit {commit} was made durable, but the log ends with commit {last}"
                )));
            }
        }
        match claim.later && last <= commit {
            true => Err(damaged(format!(
                "cannot verify that the log is complete: a slot of the anchor file is unreadable, and may have \
                 recorded a commit after commit {commit}"
            ))),
            false => Ok(()),
        }
    }

    /// Checks that each replica has a state record, and that its entries start right after its compaction point.
    fn check_replicas(&self) -> Result<(), LogError> {
        for (group, replica) in &self.index.replicas {
            let expected = replica.state.floor.last.index + 1;
            let reason = match replica.known {
                false => "the record of the group's compaction point is missing".to_owned(),
                true if replica.first() != expected => {
                    format!("entries {expected}..{} are missing", replica.first())
                }
                true => continue,
            };
            return Err(LogError::Damaged {
                group: group.0,
                index: expected,
                reason,
            });
        }
        Ok(())
    }
}

fn inconsistent(found: Inconsistency) -> LogError {
    LogError::Damaged {
        group: found.group.0,
        index: found.index,
        reason: found.reason,
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use coracle_proto::{GroupId, NodeId};

    use super::*;
    use crate::identity::Identity;
    use crate::row::rows;
    use crate::table::{Change, Table};
    use coracle_doubles::disk::MemoryDisk;

    fn commit(group: u64) -> Vec<u8> {
        let group = GroupId(group);
        let mut stream = Vec::new();
        Record::Removed { group, born: 0 }.encode(&mut stream);
        stream
    }

    /// What a table tells that holds these rows.
    fn replayed(rows: Vec<(u64, Vec<u8>)>, anchor: DurableCommit) -> Result<ReplayResult, String> {
        let (path, temporary) = (Path::new("log"), Path::new("tmp"));
        let disk = MemoryDisk::new();
        let identity = Identity {
            format: crate::LOG_FORMAT,
            store: [1; 16],
            node: NodeId(1),
        };
        Table::create(&disk, path, temporary, &identity).unwrap();
        let table = Table::open(&disk, path, 0, false).unwrap();
        let change = Change {
            rows: rows.into_iter(),
            delete_below: None,
            quick_repair: false,
        };
        table.write(change).unwrap();
        let view = table.view().unwrap();
        let claim = Claim {
            synced: anchor,
            later: false,
        };
        replay(
            &view,
            claim,
            LogIndex::new(0),
            Collector::new(1),
            false,
            None,
        )
        .map_err(|error| error.to_string())
    }

    fn three(first: u64) -> Vec<(u64, Vec<u8>)> {
        let commits = (first..first + 3).map(|key| rows(key, first, &commit(key)).collect());
        commits.collect::<Vec<Vec<_>>>().concat()
    }

    #[test]
    fn rows_in_order_are_replayed() {
        let replayed = replayed(three(4), DurableCommit::of(5, &commit(5))).unwrap();
        assert_eq!((replayed.next, replayed.last.commit), (7, 6));
        assert_eq!(replayed.index.tombstones.len(), 3);
    }

    #[test]
    fn a_row_missing_in_the_middle_is_found() {
        let mut rows = three(1);
        rows.remove(1);
        let error = replayed(rows, DurableCommit::nothing()).unwrap_err();
        assert!(error.contains("row 2 is missing before row 3"), "{error}");
    }

    #[test]
    fn rows_missing_at_the_beginning_are_found() {
        let rows = three(1).split_off(2);
        let error = replayed(rows, DurableCommit::nothing()).unwrap_err();
        assert!(error.contains("rows 1..3 are missing"), "{error}");
    }

    #[test]
    fn rows_missing_at_the_end_are_lost_if_the_anchor_knows_of_them() {
        let error = replayed(three(1), DurableCommit::of(4, &commit(4))).unwrap_err();
        assert!(error.contains("commit 4 was made durable"), "{error}");
        assert!(error.contains("ends with commit 3"), "{error}");
    }

    #[test]
    fn a_commit_without_its_last_row_is_found() {
        let mut stream = Vec::new();
        (0..3000).for_each(|group| stream.extend(commit(group)));
        let mut rows: Vec<_> = rows(1, 1, &stream).collect();
        assert_eq!(rows.len(), 4);
        rows.pop();
        let error = replayed(rows, DurableCommit::nothing()).unwrap_err();
        assert!(
            error.contains("commit 1 is missing its last 1 rows"),
            "{error}"
        );
    }

    #[test]
    fn rows_that_changed_places_are_found() {
        let mut rows = three(1);
        (rows[0].0, rows[1].0) = (2, 1);
        let error = replayed(rows, DurableCommit::nothing()).unwrap_err();
        assert!(error.contains("under the key of another"), "{error}");
    }
}
