//! What no command may do to the directory, whatever it says of itself: these rules know the state before
//! and after it, and no code of the directory.

use std::collections::{BTreeMap, BTreeSet};

use coracle_driver::directory::{DirectoryCommand, DirectoryState, NodeRole, Placement};
use coracle_proto::NodeId;

use super::access::Access;
use super::{Check, violated};

const NAME: &str = "directory steps";

/// What the rules remember.
#[derive(Debug, Default)]
pub(super) struct Steps {
    /// By token: when it expires, and how many may still join with it.
    tokens: BTreeMap<u64, (u64, u32)>,
    /// All nodes that there ever were.
    nodes: BTreeSet<NodeId>,
    access: Access,
}

impl Steps {
    /// A command was applied with an entry of this time.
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

    /// Who is new has an id that nobody had, and came with a token that was good.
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
                // One that has expired is forgotten some time, and may be made again.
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

/// Who is gone was on its way out, and somebody is left to vote.
fn left(before: &DirectoryState, after: &DirectoryState) -> Check {
    let gone = before.members.nodes.iter();
    let mut gone = gone.filter(|(node, _)| !after.members.nodes.contains_key(node));
    if let Some((node, _)) = gone.find(|(_, it)| !it.leaving) {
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

/// An fsm is removed on purpose only, and every other has a node that votes and runs it.
fn fsms(before: &DirectoryState, after: &DirectoryState) -> Check {
    for (name, fsm) in before.fsms.iter() {
        if !fsm.retiring && after.fsms.get(name).is_none_or(|it| it.group != fsm.group) {
            return violated(NAME, format!("{name} is gone and was wanted"));
        }
    }
    let runs = |placement: &Placement, node: &NodeId| match placement {
        // Its nodes need no vote in the cluster, and `moves` has the rules for them.
        Placement::All | Placement::Replicas(_) => true,
        Placement::Nodes(nodes) => nodes.contains(node),
    };
    let nodes = &after.members.nodes;
    for (name, fsm) in after.fsms.iter().filter(|(_, fsm)| !fsm.retiring) {
        if let Some(set) = fsm.replica_set()
            && (set.nodes.is_empty() || !set.nodes.iter().all(|it| nodes.contains_key(it)))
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
            .filter(|(_, it)| it.role == NodeRole::Voter && !it.leaving);
        if !nodes.is_empty() && !voters.any(|(node, _)| runs(&fsm.placement, node)) {
            return violated(NAME, format!("{name} is wanted nowhere"));
        }
    }
    Ok(())
}
