//! Reports the status of zones, and rejects membership changes that violate `raft.commit_zones`.
//!
//! A *zone* is a set of nodes that may fail together. With `raft.commit_zones`, an entry commits only once voters in
//! that many zones have stored it.

use std::collections::BTreeSet;

use coracle_client::{Code, VoterZone, ZoneStatus};
use coracle_driver::GroupStatus;
use coracle_driver::directory::{DirectoryCommand, DirectoryState, NodeRole, Placement};
use coracle_proto::{Configuration, GroupId, NodeId, Zones};

use crate::server::cluster::ClusterView;
use crate::server::consensus::Inbox;
use crate::server::peers::Peers;
use crate::server::rpc::{Failure, FailureKind};

/// Returns the zone status, or `None` if the cluster does not use zones.
pub(crate) async fn zone_status(
    inbox: &Inbox,
    cluster: &ClusterView,
    peers: &Peers,
    groups: &[GroupStatus],
) -> Option<ZoneStatus> {
    let (zones, directory) = (zones(inbox).await.ok()?, cluster.directory());
    let system = groups.iter().find(|status| status.group == GroupId::SYSTEM);
    let zone_of = |node| zones.of(node).map(str::to_owned);
    let voters = system.map(|status| full_voters(&status.raft.configuration));
    let voters = voters.into_iter().flatten();
    let is_stalled = |group: &GroupStatus| {
        !zones.are_spanned(&group.raft.configuration, |node| peers.reaches(node))
    };
    let stalled = groups.iter().filter(|group| is_stalled(group));
    let stalled = stalled.filter_map(|status| Some(directory.fsm_of(status.group)?.0.to_owned()));

    let mut status = ZoneStatus::default();
    status.zone = zone_of(cluster.node);
    status.commit_zones = zones.needed() as u64;
    status.voters = voters
        .map(|node| VoterZone::new(node.0, zone_of(node)))
        .collect();
    status.directory_stalled = system.is_some_and(is_stalled);
    status.stalled_fsms = stalled.collect();
    status.stalled_fsms.sort_unstable();
    let is_named = status.zone.is_some() || status.voters.iter().any(|voter| voter.zone.is_some());
    (is_named || zones.are_awaited()).then_some(status)
}

/// Refuses a command of the directory that would leave a group with voters in too few zones. Its leader would never
/// make that change, so the command would stay half done.
pub(super) async fn check_zones(
    inbox: &Inbox,
    cluster: &ClusterView,
    command: &DirectoryCommand,
) -> Result<(), Failure> {
    let zones = zones(inbox).await?;
    if !zones.are_awaited() {
        return Ok(());
    }
    let Some(voters) = voters_after(&cluster.directory(), command) else {
        return Ok(());
    };
    if zones.are_spanned(&Configuration::initial(voters), |_| true) {
        return Ok(());
    }
    let message = format!(
        "the voters would span fewer than {} zones, which commits require: keep or add a voter in another zone, \
         or first run `coracle config set raft.commit_zones 0 --all-nodes`",
        zones.needed()
    );
    Err(Failure::not_applied(Code::Conflict, message))
}

/// Refuses to recover an fsm while commits need several zones. The fsm would restart with one voter, which could not
/// even commit the addition of a second voter.
pub(super) async fn check_recovery(inbox: &Inbox, fsm: &str) -> Result<(), Failure> {
    let zones = zones(inbox).await?;
    if !zones.are_awaited() {
        return Ok(());
    }
    let message = format!(
        "{fsm} would restart with one voter, but commits require {} zones: first run \
         `coracle config set raft.commit_zones 0 --all-nodes`, and raise the setting again after the recovery",
        zones.needed()
    );
    Err(Failure::not_applied(Code::Conflict, message))
}

async fn zones(inbox: &Inbox) -> Result<Zones, Failure> {
    let zones = inbox.inspect(|node| node.zones().clone()).await;
    Ok(zones.ok_or(FailureKind::Stopping)?)
}

fn full_voters(configuration: &Configuration) -> BTreeSet<NodeId> {
    let voters = configuration.all_voters();
    let full = voters.difference(&configuration.witnesses);
    full.map(|id| id.node).collect()
}

/// Returns the non-witness voters of the cluster or fsm after `command`, or `None` if it cannot remove a voter.
fn voters_after(state: &DirectoryState, command: &DirectoryCommand) -> Option<BTreeSet<NodeId>> {
    let mut voters = state.members.with_role(NodeRole::Voter);
    let takes = match command {
        DirectoryCommand::RemoveNode { node, .. } => voters.remove(node),
        DirectoryCommand::SetNodeRole { node, role, .. } => {
            *role != NodeRole::Voter && voters.remove(node)
        }
        DirectoryCommand::ReplaceNode { old, new, .. } => {
            voters.insert(*new);
            voters.remove(old)
        }
        DirectoryCommand::PlaceFsm {
            placement: Placement::Nodes(nodes),
            ..
        } => {
            voters.retain(|node| nodes.contains(node));
            true
        }
        _ => false,
    };
    takes.then_some(voters)
}
