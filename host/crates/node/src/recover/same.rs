//! The check that all data directories belong to one cluster.
//!
//! Both the cluster names and the logs are compared: where two logs of a cluster have an entry of the same
//! index and term, it is the same entry (Log Matching). Logs of different clusters differ from the
//! beginning, because their first entries contain random bytes.

use coracle_driver::LogReader as _;
use coracle_proto::{Entry, GroupId, Index};

use super::error::{RecoverError, log_error};
use super::folder::DataDir;
use crate::server::CLUSTER;

/// Number of entries that are compared at each end of the common range.
const COMPARED_ENTRIES: Index = 64;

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
    if let (Some(cluster), Some(other)) = (cluster_name(first), cluster_name(second))
        && cluster != other
    {
        return Err(RecoverError::OtherName {
            first: first.path.clone(),
            second: second.path.clone(),
            cluster,
            other,
        });
    }
    // Skip witness replicas, which store entries without their payloads.
    for group in first.with_data.intersection(&second.with_data) {
        let found = [first, second].map(|folder| folder.recovered.groups.get(group));
        let [Some(first_replica), Some(second_replica)] = found else {
            continue;
        };
        let low = first_replica
            .initial
            .floor
            .index
            .max(second_replica.initial.floor.index)
            + 1;
        let high = first_replica.initial.last.min(second_replica.initial.last);
        for (from, through) in ranges_to_compare(low, high) {
            let first_entries = read_entries(first, *group, from, through)?;
            let second_entries = read_entries(second, *group, from, through)?;
            let differs = |(a, b): &(&Entry, &Entry)| {
                a.term == b.term && (a.kind, &a.payload) != (b.kind, &b.payload)
            };
            if let Some((entry, _)) = first_entries.iter().zip(&second_entries).find(differs) {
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
fn cluster_name(folder: &DataDir) -> Option<String> {
    std::fs::read_to_string(folder.path.join(CLUSTER)).ok()
}

/// Returns the first and last `COMPARED_ENTRIES` indexes of `low..=high`, or the whole range if it is short.
fn ranges_to_compare(low: Index, high: Index) -> Vec<(Index, Index)> {
    if low > high {
        return Vec::new();
    }
    if high - low < 2 * COMPARED_ENTRIES {
        return vec![(low, high)];
    }
    vec![
        (low, low + COMPARED_ENTRIES - 1),
        (high - COMPARED_ENTRIES + 1, high),
    ]
}

fn read_entries(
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
