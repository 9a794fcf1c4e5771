//! Decides which outcome chain is authoritative: that of a majority of the voters, or the one that an operator trusts.
//!
//! The *outcome chain* is a running hash of the results of applied entries; replicas compare its latest value, the
//! *head*, to detect divergence.

use coracle_contract::Digest;
use coracle_proto::quorum::majority;
use coracle_proto::{Configuration, Index, NodeId};

use super::{ChainReport, ChainReports, ChainVerdict, Finding};

/// Why an operator cannot choose a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NotTrusted {
    /// The chosen node did not answer, or could never lead.
    #[error("{0} is unreachable, or is not a voter that runs the fsm")]
    Silent(NodeId),
    /// No replica is quarantined.
    #[error("no reachable replica is quarantined")]
    Undisputed,
    /// The chosen node lacks entries that other voters have applied, and may have only in their snapshots.
    #[error(
        "{0} lacks entries that other replicas have applied: wait a moment, or choose another node"
    )]
    Behind(NodeId),
    /// Another replica is still running, so clients may have seen later results.
    #[error(
        "the fsm is still running on {0}, so a stopped replica cannot be trusted; if the replica on {0} is halted \
         or waiting and cannot be repaired, stop that node and try again"
    )]
    Overtaken(NodeId),
}

/// Returns the nodes whose replicas run the state machine, which excludes witnesses.
pub fn compared_nodes(configuration: &Configuration) -> Vec<NodeId> {
    let members = configuration.members();
    members
        .difference(&configuration.witnesses)
        .map(|replica| replica.node)
        .collect()
}

/// Compares the chain heads at `index`, and returns a verdict for each replica whose status changes.
pub fn judge(
    index: Index,
    configuration: &Configuration,
    reports: &ChainReports,
) -> Vec<(NodeId, ChainVerdict)> {
    let skipped = reports
        .values()
        .map(|report| report.skipped)
        .max()
        .unwrap_or(0);
    let head = |report: &ChainReport| {
        report
            .head
            .filter(|_| report.skipped == skipped && !is_outvoted(report))
    };
    let needed = majority(
        configuration
            .voters
            .difference(&configuration.witnesses)
            .count(),
    );
    let voters = || voter_reports(configuration, reports).map(|(_, report)| report);
    let votes: Vec<Digest> = voters().filter_map(head).collect();
    let count = |vote: &Digest| votes.iter().filter(|other| *other == vote).count();
    let majority_head = votes.iter().copied().find(|vote| count(vote) >= needed);
    // If the voters are quarantined, the dispute is still open even if restarts have erased their chain heads. A
    // learner that reaches the index later must then stop too.
    let have_stopped = voters()
        .filter(|report| report.quarantine.is_some())
        .count()
        >= needed
        && voters().all(|report| report.quarantine.is_some());
    let is_disputed =
        majority_head.is_none() && (have_stopped || votes.iter().any(|vote| *vote != votes[0]));
    collect_verdicts(index, reports, |_, report| match report.quarantine {
        None if is_disputed => (report.applied >= index).then_some(Finding::Undecided),
        None => (head(report)? != majority_head?).then_some(Finding::Outvoted(majority_head)),
        // Agreement at an index before the dispute does not resolve it.
        Some(quarantine) if quarantine.is_outvoted() || index < quarantine.ruling.index => None,
        Some(_) if head(report) == Some(majority_head?) => Some(Finding::Right),
        Some(_) => Some(Finding::Outvoted(majority_head)),
    })
}

/// Returns the verdicts that make the state of `chosen` authoritative. `reports` must hold reports for index 0, where
/// no replica has a head.
///
/// Apply the verdicts in order: a comparison that saw the chosen replica running beside an undecided one would stop it
/// again.
///
/// # Errors
/// Fails if the node cannot be chosen.
pub fn trust(
    chosen: NodeId,
    configuration: &Configuration,
    reports: &ChainReports,
) -> Result<Vec<(NodeId, ChainVerdict)>, NotTrusted> {
    let mut voters = voter_reports(configuration, reports);
    let (_, chosen_report) = voters
        .clone()
        .find(|(node, _)| *node == chosen)
        .ok_or(NotTrusted::Silent(chosen))?;
    let disputed = reports
        .values()
        .filter_map(|report| Some(report.quarantine?.ruling.index))
        .min();
    let disputed = disputed.ok_or(NotTrusted::Undisputed)?;
    // Learners are left out because they cannot be chosen, so at least one voter is never behind.
    let furthest = voters
        .clone()
        .filter_map(|(_, report)| Some(report.quarantine?.through))
        .max();
    let is_behind = |report: &ChainReport| furthest.is_some_and(|last| report.committed < last);
    // A replica that is behind may need a snapshot, which no quarantined replica sends. Such a replica cannot continue
    // the fsm, and must not prevent the choice of another replica.
    let is_running = |report: &ChainReport| {
        report.quarantine.is_none() && report.applied >= disputed && !is_behind(report)
    };
    if let Some((other, _)) =
        voters.find(|(_, report)| !is_running(chosen_report) && is_running(report))
    {
        return Err(NotTrusted::Overtaken(other));
    }
    if is_behind(chosen_report) {
        return Err(NotTrusted::Behind(chosen));
    }
    let mut verdicts = collect_verdicts(0, reports, |node, report| match report.quarantine? {
        quarantine if node == chosen && quarantine.is_outvoted() => Some(Finding::Reinstated),
        _ if node == chosen => Some(Finding::Right),
        quarantine => (!quarantine.is_outvoted()).then_some(Finding::Outvoted(None)),
    });
    verdicts.sort_by_key(|(node, _)| *node == chosen);
    Ok(verdicts)
}

fn collect_verdicts(
    index: Index,
    reports: &ChainReports,
    find: impl Fn(NodeId, &ChainReport) -> Option<Finding>,
) -> Vec<(NodeId, ChainVerdict)> {
    let rule = |(node, report): (&NodeId, &ChainReport)| {
        let (own, finding) = (report.head, find(*node, report)?);
        Some((
            *node,
            ChainVerdict {
                index,
                own,
                finding,
            },
        ))
    };
    reports.iter().filter_map(rule).collect()
}

fn voter_reports<'a>(
    configuration: &'a Configuration,
    reports: &'a ChainReports,
) -> impl Iterator<Item = (NodeId, &'a ChainReport)> + Clone {
    let voters = configuration.voters.difference(&configuration.witnesses);
    voters.filter_map(|voter| Some((voter.node, reports.get(&voter.node)?)))
}

pub(super) fn is_outvoted(testimony: &ChainReport) -> bool {
    testimony
        .quarantine
        .is_some_and(|quarantine| quarantine.is_outvoted())
}
