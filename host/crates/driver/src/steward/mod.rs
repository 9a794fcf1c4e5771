//! The steward of a node: decides which groups live here, who their members are, and what is
//! fetched from other nodes.
//!
//! The directory (group 0) says what is wanted. Each node's steward compares that with what it sees
//! and returns the next steps as [`Wish`]es. It does nothing itself: it has no thread, no clock and
//! no randomness, so that the host and the simulator run the same decisions.
//!
//! Whoever polls it does three things, again and again:
//!
//! 1. Take a [`View`], in the order of its fields, and call [`Steward::turn`]. It may be a view of only
//!    those groups that [`Steward::focus`] asks for.
//! 2. Carry the wishes out, in their order. An [`Errand`] takes time and runs beside the others; show
//!    in [`View::ended`] how it ended.
//! 3. Wait until [`Steward::deadline`], or until something has happened: an errand has ended, a leader
//!    has spoken to a replica that is not here, group 0 has applied something, a group has another
//!    leader or another configuration.
//!
//! For example, node 4 has joined a cluster of three, and an fsm runs in group 9, which node 1 leads:
//!
//! ```text
//! n1  directory: n4 is a learner   groups: g9 has n1 n2 n3      -> ChangeMembers g9: add learner n4
//! n4  strangers: n1 speaks to the replica of g9 that it added   -> Tell: Host g9
//! n1  ended: ChangeMembers g9, done   groups: g9 has n1 n2 n3 and the learner n4
//!                                                               -> Command: ReportMembers g9
//! n1  directory: n4 votes   groups: g9, n4 has caught up        -> ChangeMembers g9: n4 votes
//! ```

mod discards;
mod errands;
mod focus;
mod healing;
mod hosting;
mod members;
mod moves;
mod nodes;
mod operations;
mod orphans;
mod plan;
mod recoveries;
mod since;
mod spread;
#[cfg(test)]
mod tests;
mod view;
mod wish;

use std::collections::BTreeSet;
use std::sync::Arc;

use coracle_contract::Digest;
use coracle_proto::{GroupId, Index, Instant, NodeId};

use crate::directory::{DirectoryCommand, DirectoryState, Founder};
use crate::fsm::WorkerState;

use errands::Errands;
use focus::Focus;
use healing::Healing;
use nodes::Nodes;
use operations::Coordinator;

pub use members::leaves_few_copies;
pub use nodes::has_left;
pub use plan::is_active;
pub use spread::{Led, Move, spread};
pub use view::{Ended, Peer, View};
pub use wish::{Errand, Fetch, Stop, Wish};

/// What a steward is told once, when its node starts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StewardConfig {
    pub node: NodeId,
    /// The entry up to which group 0 was applied here in the last run, 0 in the first. Until it is
    /// applied again the directory is older than what was acted upon, and is not trusted.
    pub mark: Index,
    /// The name of the cluster, if this node has to found it.
    pub cluster: String,
    /// The first nodes of the cluster, if this node has to found it.
    pub founders: Vec<Founder>,
    /// SHA-256 of the first access token, if this node has to found the cluster.
    pub admin: Option<Digest>,
    /// Where this node is reached now, if the others may have been told another place.
    pub moved: Option<Address>,
    /// The contract of fsms that are created.
    pub contract: String,
    /// The newest engine epoch that a node is taken to run while it has not said which it does.
    pub epoch: u32,
}

/// Where a node is reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    pub quic: String,
    pub http: String,
}

/// Decides for one node; see the [module](self).
#[derive(Debug)]
pub struct Steward {
    config: StewardConfig,
    errands: Errands,
    focus: Focus,
    healing: Healing,
    nodes: Nodes,
    coordinator: Coordinator,
    deadline: Instant,
}

impl Steward {
    /// The steward of a node that starts.
    pub fn new(config: StewardConfig) -> Self {
        Self {
            nodes: Nodes::new(config.moved.clone()),
            config,
            errands: Errands::default(),
            focus: Focus::default(),
            healing: Healing::default(),
            coordinator: Coordinator::default(),
            deadline: Instant::default(),
        }
    }

    /// The groups that the next turn has to see, for [`View::only`]; none if it has to see all.
    ///
    /// `changed`: the groups that have begun or ended here, or have another leader, configuration or state of
    /// their worker, since the last call. `ended`: what the view is going to show.
    pub fn focus(
        &mut self,
        now: Instant,
        directory: Arc<DirectoryState>,
        changed: impl IntoIterator<Item = GroupId>,
        ended: &[Ended],
    ) -> Option<BTreeSet<GroupId>> {
        let ended = ended.iter().filter_map(|it| errands::group_of(&it.errand));
        self.focus
            .next(now, directory, changed.into_iter().chain(ended))
    }

    /// Looks at the view and returns what is to be done now, in this order.
    pub fn turn(&mut self, now: Instant, view: &View) -> Vec<Wish> {
        self.errands.note(now, &view.ended);
        let mut wishes = Vec::new();
        wishes.extend(nodes::refused(view));
        wishes.extend(self.nodes.tell_address(view));
        wishes.extend(self.healing.turn(now, view));
        wishes.extend(self.welcomed(view));
        if self.trusts(view) {
            wishes.extend(self.begun(view));
            wishes.extend(hosting::ended(view));
            wishes.extend(hosting::inquiries(view));
            wishes.extend(self.nodes.turn(now, &self.config, view));
            wishes.extend(recoveries::next_steps(view));
            wishes.extend(members::led(view));
            wishes.extend(self.coordinator.turn(now, view));
            wishes.extend(operations::led(view));
            wishes.extend(discards::unneeded(now, view));
        }
        self.focus.wanted(&wishes);
        wishes.retain(|wish| self.errands.admit(now, wish));
        self.focus.trusts(now, self.trusts(view));
        let look = self.focus.looked(now, view, self.is_idle(view));
        let look = self
            .focus
            .follow(now, moves::under_way(view))
            .map_or(look, |soon| soon.min(look));
        self.deadline = self.errands.deadline().map_or(look, |due| due.min(look));
        wishes
    }

    /// When to call `turn` at the latest, though nothing has happened.
    pub fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Whether the directory may be acted upon. A replica of group 0 that is halted or waits may have
    /// no state though its log says how far it has come: every fsm would seem to be unwanted, and
    /// would be removed for good.
    pub fn trusts(&self, view: &View) -> bool {
        let system = view.workers.get(&GroupId::SYSTEM);
        system.is_some_and(|system| {
            let applied = system.applied;
            system.state == WorkerState::Running && applied > 0 && applied >= self.config.mark
        })
    }

    /// Whether nothing is under way, nothing waits for its time, group 0 has a leader, and all other
    /// groups are silent.
    fn is_idle(&self, view: &View) -> bool {
        let silent = view.groups.values().all(|status| match status.group {
            GroupId::SYSTEM => status.raft.leader.is_some(),
            _ => status.raft.quiet,
        });
        silent && self.errands.is_empty() && self.nodes.are_settled() && self.coordinator.is_idle()
    }
}

fn command(command: DirectoryCommand) -> Wish {
    Wish::Begin(Errand::Command(command))
}
