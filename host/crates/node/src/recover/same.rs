//! The check that all data directories belong to one cluster.
//!
//! Their names are compared, and their logs: where two logs of a cluster have an entry of the same
//! index and term, it is the same entry (Log Matching). Logs of different clusters differ from the
//! beginning, because their first entries contain random bytes.

use coracle_driver::LogReader as _;
use coracle_proto::{Entry, GroupId, Index};

use super::error::{RecoverError, log_error};
use super::folder::DataDir;
use crate::server::CLUSTER;

/// Number of entries that are compared at each end of the common range.
const COMPARED: Index = 64;

/// The maximum number of bytes per read.
const READ_BYTES: usize = 16 << 20;

/// Compares every data directory with the first.
pub(super) fn check_one_cluster(folders: &[DataDir]) -> Result<(), RecoverError> {
    let Some((first, others)) = folders.split_first() else {
        return Ok(());
    };
    others.iter().try_for_each(|other| compare(first, other))
}

fn compare(first: &DataDir, second: &DataDir) -> Result<(), RecoverError> {
    if let (Some(cluster), Some(other)) = (name(first), name(second))
        && cluster != other
    {
        return Err(RecoverError::OtherName {
            first: first.path.clone(),
            second: second.path.clone(),
            cluster,
            other,
        });
    }
    // A witness has the entries without their payloads.
    for group in first.with_data.intersection(&second.with_data) {
        let found = [first, second].map(|folder| folder.recovered.groups.get(group));
        let [Some(here), Some(there)] = found else {
            continue;
        };
        let low = here.initial.floor.index.max(there.initial.floor.index) + 1;
        let high = here.initial.last.min(there.initial.last);
        for (from, through) in ends(low, high) {
            let ours = entries(first, *group, from, through)?;
            let theirs = entries(second, *group, from, through)?;
            let differs = |(a, b): &(&Entry, &Entry)| {
                a.term == b.term && (a.kind, &a.payload) != (b.kind, &b.payload)
            };
            if let Some((entry, _)) = ours.iter().zip(&theirs).find(differs) {
                return Err(RecoverError::OtherCluster {
                    first: first.path.clone(),
                    second: second.path.clone(),
                    group: *group,
                    index: entry.index,
                });
            }
        }
    }
    Ok(())
}

/// The name of the cluster in a data directory, if it has one.
fn name(folder: &DataDir) -> Option<String> {
    std::fs::read_to_string(folder.path.join(CLUSTER)).ok()
}

/// Both ends of a range, or all of it.
fn ends(low: Index, high: Index) -> Vec<(Index, Index)> {
    if low > high {
        return Vec::new();
    }
    if high - low < 2 * COMPARED {
        return vec![(low, high)];
    }
    vec![(low, low + COMPARED - 1), (high - COMPARED + 1, high)]
}

fn entries(
    folder: &DataDir,
    group: GroupId,
    from: Index,
    through: Index,
) -> Result<Vec<Entry>, RecoverError> {
    folder
        .reader
        .entries(group, from, through, READ_BYTES)
        .map_err(log_error(&folder.path))
}
