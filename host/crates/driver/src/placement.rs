//! Chooses the nodes of fsms that have a number of replicas, and decides when one moves (docs/placement.md).
//!
//! The leader of group 0 polls a [`Placer`]. A move only changes what the directory wants. The [steward](crate::steward) of the
//! fsm's leader carries it out safely, so a move that is late or wrong costs a transfer and nothing else.

mod ledger;
mod round;
mod sites;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coracle_proto::{GroupId, Instant, NodeId};
use serde::{Deserialize, Serialize};

use self::ledger::Ledger;
use self::round::Round;
use self::sites::{Observations, Sites};
use crate::directory::{DirectoryCommand, DirectoryState};

/// So much memory is as much load as one more replica.
pub const LOAD_BYTES: u64 = 8 << 20;

/// How long the nodes of a new fsm count as loaded with it while the directory does not have it.
const RESERVATION_TIME: Duration = Duration::from_secs(10);

/// What a node says of itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeReport {
    pub zone: Option<String>,
    /// Where it leads, commits wait for so many zones. Earlier releases leave this out.
    pub commit_zones: usize,
    /// An operator has drained it.
    pub is_drained: bool,
    /// The node stops, or lacks what a further replica needs.
    pub is_unfit: bool,
    /// The memory of its replicas and a part of their rows, in bytes. Those below [`LOAD_BYTES`] may be left out.
    pub sizes: Vec<(GroupId, u64)>,
    /// Its replicas that stand still.
    pub stuck: BTreeSet<GroupId>,
}

/// Decides for one term of a leader of group 0; see the [module](self).
#[derive(Debug, Default)]
pub struct Placer {
    ledger: Ledger,
    observations: Observations,
    /// The nodes that were chosen for fsms which the directory does not have yet, and when.
    reserved: BTreeMap<String, (Instant, Vec<NodeId>)>,
}

impl Placer {
    /// Takes in what the nodes say. One that is missing has not answered.
    pub fn observe(
        &mut self,
        now: Instant,
        directory: &DirectoryState,
        reports: &BTreeMap<NodeId, NodeReport>,
    ) {
        self.observations.note(now, directory, reports);
        self.ledger
            .weigh(reports.values().flat_map(|it| it.sizes.iter().copied()));
    }

    /// The nodes for each of these new fsms, ascending; fewer than `count` if the cluster has no more.
    pub fn choose(
        &mut self,
        now: Instant,
        directory: &DirectoryState,
        names: &[String],
        count: u8,
    ) -> Vec<Vec<NodeId>> {
        let mut sites = self.sites(now, directory);
        let choose = |name: &String| {
            let mut nodes = Vec::new();
            while nodes.len() < count.into()
                && let Some(node) = sites.best_founder(&nodes)
            {
                sites.shift(None, Some(node), 1);
                nodes.push(node);
            }
            nodes.sort_unstable();
            self.reserved.insert(name.clone(), (now, nodes.clone()));
            nodes
        };
        names.iter().map(choose).collect()
    }

    /// The moves that begin now. Call it again once the directory has them, and after each [`observe`](Self::observe).
    pub fn turn(&mut self, now: Instant, directory: &DirectoryState) -> Vec<DirectoryCommand> {
        let sites = self.sites(now, directory);
        Round::new(now, directory, &self.ledger, sites, &self.observations).decide()
    }

    fn sites(&mut self, now: Instant, directory: &DirectoryState) -> Sites {
        self.ledger.follow(now, directory);
        self.reserved.retain(|name, (since, _)| {
            now.since(*since) < RESERVATION_TIME && !directory.fsms.contains_key(name)
        });
        let mut sites = self
            .observations
            .sites(directory, |node| self.ledger.load(node));
        for node in self.reserved.values().flat_map(|(_, nodes)| nodes) {
            sites.shift(None, Some(*node), 1);
        }
        sites
    }
}
