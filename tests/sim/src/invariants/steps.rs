//! Checks each directory command by comparing the states before and after it, without using the directory's logic.

use std::collections::{BTreeMap, BTreeSet};

use coracle_driver::directory::{DirectoryCommand, DirectoryState, NodeRole, Placement};
use coracle_proto::NodeId;

use super::access::Access;
use super::{Check, violated};

const NAME: &str = "directory steps";

/// The state of the directory transition checker.
#[derive(Debug, Default)]
pub(super) struct Steps {
    /// The expiry time and the remaining uses of each join token.
    tokens: BTreeMap<u64, (u64, u32)>,
    /// All nodes that have ever been members.
    nodes: BTreeSet<NodeId>,
    access: Access,
}

impl Steps {
    /// Checks a command that was applied at the given time.
    pub(super) fn applied(
        &mut self,
        time: u64,
        command: &DirectoryCommand,
        before: &DirectoryState,
        after: &DirectoryState,
    ) -> Check {
        self.joined(time, command, before, after)?;
        self.access.applied(time, command, before, after)?;
        left(before, after)?;
        fsms(before, after)
    }

    /// Checks that each new node has an unused id and joined with a valid token.
    fn joined(
        &mut self,
        time: u64,
        command: &DirectoryCommand,
        before: &DirectoryState,
        after: &DirectoryState,
    ) -> Check {
        let founded = before.members.nodes.is_empty();
        for node in after.members.nodes.keys() {
            if before.members.nodes.contains_key(node) {
                continue;
            }
            if !self.nodes.insert(*node) {
                return violated(NAME, format!("{node} is given out twice"));
            }
            let DirectoryCommand::AddNode(new) = command else {
                if founded {
                    continue;
                }
                return violated(NAME, format!("{node} joins by {command:?}"));
            };
            let token = self.tokens.get_mut(&new.token);
            match token.filter(|(expires, left)| time < *expires && *left > 0) {
                Some((_, left)) => *left -= 1,
                None => return violated(NAME, format!("{node} joins at {time} without a token")),
            }
        }
        match command {
            DirectoryCommand::CreateToken { id, token } => {
                let known = self.tokens.get(id);
                let lives = known.is_some_and(|(expires, _)| time < *expires);
                // An expired token is eventually deleted, and may then be created again.
                if !lives && !before.members.tokens.contains_key(id) {
                    let good = (token.expires, token.uses_left);
                    self.tokens.insert(*id, good);
                }
            }
            DirectoryCommand::RevokeToken { id } => {
                self.tokens.remove(id);
            }
            _ => {}
        }
        Ok(())
    }
}

/// Checks that each removed node was marked as leaving, and that a voter remains.
fn left(before: &DirectoryState, after: &DirectoryState) -> Check {
    let gone = before.members.nodes.iter();
    let mut gone = gone.filter(|(node, _)| !after.members.nodes.contains_key(node));
    if let Some((node, _)) = gone.find(|(_, member)| !member.leaving) {
        return violated(NAME, format!("{node} is gone and was not leaving"));
    }
    let votes = |state: &DirectoryState| {
        let mut nodes = state.members.nodes.values();
        nodes.any(|node| node.role == NodeRole::Voter && !node.leaving)
    };
    match votes(before) && !votes(after) {
        true => violated(NAME, "no node is left that votes and stays"),
        false => Ok(()),
    }
}

/// Checks that only retiring fsms are removed, and that every other fsm runs on a voting node.
fn fsms(before: &DirectoryState, after: &DirectoryState) -> Check {
    for (name, fsm) in before.fsms.iter() {
        if !fsm.retiring
            && after
                .fsms
                .get(name)
                .is_none_or(|remaining| remaining.group != fsm.group)
        {
            return violated(NAME, format!("{name} is gone and was wanted"));
        }
    }
    let runs = |placement: &Placement, node: &NodeId| match placement {
        // These fsms' nodes need not be cluster voters, and `moves` checks them.
        Placement::All | Placement::Replicas(_) => true,
        Placement::Nodes(nodes) => nodes.contains(node),
    };
    let nodes = &after.members.nodes;
    for (name, fsm) in after.fsms.iter().filter(|(_, fsm)| !fsm.retiring) {
        if let Some(set) = fsm.replica_set()
            && (set.nodes.is_empty() || !set.nodes.iter().all(|node| nodes.contains_key(node)))
        {
            return violated(
                NAME,
                format!(
                    "{name} is wanted on {:?}, which is not in the cluster",
                    set.nodes
                ),
            );
        }
        let mut voters = nodes
            .iter()
            .filter(|(_, member)| member.role == NodeRole::Voter && !member.leaving);
        if !nodes.is_empty() && !voters.any(|(node, _)| runs(&fsm.placement, node)) {
            return violated(NAME, format!("{name} is wanted nowhere"));
        }
    }
    Ok(())
}
