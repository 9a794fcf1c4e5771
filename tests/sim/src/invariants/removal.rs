//! Checks replica deletions, which are irreversible. A replica may be deleted only if its group was removed, or if a
//! committed configuration excludes it and another replica has its data.

use std::collections::BTreeMap;

use coracle_proto::{GroupId, NodeId, ReplicaId};

use super::membership::Membership;
use super::shadow::Shadow;
use super::{Check, violated};

const NAME: &str = "removal";

/// Checks the deletion of a replica whose group still exists.
pub(super) fn removed(
    at: NodeId,
    group: GroupId,
    membership: &Membership,
    shadows: &BTreeMap<NodeId, Shadow>,
) -> Check {
    let Some(shadow) = shadows.get(&at) else {
        return Ok(());
    };
    let replica = ReplicaId {
        node: at,
        born: shadow.asked.born,
    };
    let last = membership.last();
    if last.members().contains(&replica) {
        return violated(
            NAME,
            format!("{replica} of {group} is deleted, but is a member: {last}"),
        );
    }
    let holds = |voter: &ReplicaId| {
        let durable = shadows.get(&voter.node).map(|shadow| &shadow.durable);
        durable.is_some_and(|durable| durable.hosted && durable.born == voter.born)
    };
    match last.voters.difference(&last.witnesses).any(holds) {
        true => Ok(()),
        false => violated(
            NAME,
            format!("{replica} of {group} is deleted, and no voter of {last} has the group"),
        ),
    }
}
