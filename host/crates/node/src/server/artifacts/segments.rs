//! Log entries that a replica has copied for a rollback, because its own log begins after the upgrade.
//!
//! A rollback *by replay* starts from the state before the upgrade, and reapplies the later commands with the old
//! plugin.

use std::fs;
use std::io::{self, Write as _};
use std::path::Path;

use coracle_driver::{LogError, recording};
use coracle_proto::{Entry, GroupId, Index};

use crate::files::private_file;

/// A file of consecutive entries in the format of a [`recording`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Segment {
    pub(crate) group: GroupId,
    /// The upgrade to whose rollback data the file belongs.
    pub(crate) upgrade: Index,
    pub(crate) first: Index,
    pub(crate) last: Index,
}

impl Segment {
    pub(super) fn name(self) -> String {
        format!(
            "{}-{}-{}-{}.entries",
            self.group, self.upgrade, self.first, self.last
        )
    }

    pub(super) fn named(file: &Path) -> Option<Self> {
        let numbers = file
            .file_name()?
            .to_str()?
            .strip_prefix('g')?
            .strip_suffix(".entries")?;
        let numbers: Option<Vec<u64>> = numbers
            .split('-')
            .map(|number| number.parse().ok())
            .collect();
        let [group, upgrade, first, last] = numbers?[..] else {
            return None;
        };
        Some(Self {
            group: GroupId(group),
            upgrade,
            first,
            last,
        })
    }

    pub(crate) fn write(self, folder: &Path, recorded: &[u8]) -> io::Result<()> {
        let mut file = private_file()
            .truncate(true)
            .open(folder.join(self.name()))?;
        file.write_all(recorded)?;
        file.sync_all()
    }

    /// Reads the whole file and verifies its checksum.
    pub(super) fn read(self, folder: &Path) -> Result<Vec<Entry>, LogError> {
        let damaged = |reason: String| LogError::Damaged {
            group: self.group.0,
            index: self.first,
            reason: format!("{}: {reason}", self.name()),
        };
        let bytes =
            fs::read(folder.join(self.name())).map_err(|error| damaged(error.to_string()))?;
        let entries =
            recording::decode(&bytes.into()).map_err(|error| damaged(error.to_string()))?;
        match entries
            .iter()
            .map(|entry| entry.index)
            .eq(self.first..=self.last)
        {
            true => Ok(entries),
            false => Err(damaged(
                "the entries in the file do not match its name".into(),
            )),
        }
    }
}

/// The first entry, from the upgrade on, that these sorted segments lack.
pub(super) fn first_missing(segments: &[Segment], upgrade: Index) -> Index {
    segments
        .iter()
        .fold(upgrade, |next, segment| match segment.first == next {
            true => segment.last.saturating_add(1),
            false => next,
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segment(first: Index, last: Index) -> Segment {
        Segment {
            group: GroupId(7),
            upgrade: 5,
            first,
            last,
        }
    }

    #[test]
    fn only_the_name_of_a_segment_is_read_as_one() {
        assert_eq!(segment(6, 9).name(), "g7-5-6-9.entries");
        assert_eq!(
            Segment::named("rollback/g7-5-6-9.entries".as_ref()),
            Some(segment(6, 9))
        );
        for name in ["g7-5-6.entries", "g7-5-6-x.entries", "g7-5-6-9.snapshot"] {
            assert_eq!(Segment::named(name.as_ref()), None);
        }
    }

    #[test]
    fn segments_after_a_gap_do_not_count() {
        assert_eq!(first_missing(&[], 5), 5);
        assert_eq!(
            first_missing(&[segment(5, 6), segment(7, 9), segment(11, 12)], 5),
            10
        );
    }
}
