//! Decides whether the replicas of an fsm agree with a snapshot that is about to be backed up.
//!
//! The *outcome chain* is a running hash of the results of applied entries; replicas compare its latest value, the
//! *head*, to detect divergence.

use coracle_contract::Digest;
use coracle_proto::quorum::majority;
use coracle_proto::{Configuration, NodeId};

use super::ChainReports;

/// The result of comparing one replica's snapshot with the voters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Confirmation {
    /// A majority of the voters with data agrees, or all of those that are available do.
    Confirmed,
    /// The source is quarantined, or a voter disagrees and no majority can agree.
    Refuted,
    /// Some voters do not know their chain head at this index yet.
    Pending {
        /// Whether another voter disagrees already.
        is_disputed: bool,
    },
}

/// Compares `head`, the chain head of a snapshot from `source`, with the replicas' heads at the same index.
pub fn confirm(
    source: NodeId,
    head: Option<Digest>,
    configuration: &Configuration,
    reports: &ChainReports,
) -> Confirmation {
    if reports
        .get(&source)
        .is_some_and(|report| report.quarantine.is_some())
    {
        return Confirmation::Refuted;
    }
    let voters = configuration.voters.difference(&configuration.witnesses);
    let needed = majority(voters.clone().count());
    let skipped = reports.values().map(|report| report.skipped).max();
    let (mut agreeing, mut pending, mut is_disputed) = (0, 0, false);
    for voter in voters {
        if voter.node == source {
            agreeing += 1;
        } else if let Some(report) = reports.get(&voter.node)
            && !super::judge::is_outvoted(report)
        {
            // A replica that has not seen the latest skip still has the chain from before that skip.
            let other = report.head.filter(|_| Some(report.skipped) == skipped);
            match head.zip(other) {
                Some((head, other)) if head == other => agreeing += 1,
                Some(_) => is_disputed = true,
                None => pending += 1,
            }
        }
    }
    // Confirm with a majority, or when every available voter has answered and none disagrees.
    if agreeing >= needed || (pending == 0 && !is_disputed) {
        Confirmation::Confirmed
    } else if is_disputed && agreeing + pending < needed {
        Confirmation::Refuted
    } else {
        Confirmation::Pending { is_disputed }
    }
}
