//! The fault atlas: the nodes whose disks may lose or corrupt durable data.
//!
//! The atlas is chosen before the run, so that a quorum always has intact copies of all committed data. The idea comes
//! from TigerBeetle.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::random::Random;

/// The share of runs in which any disk may be damaged, so that the cluster may lose its quorum. Nodes must then refuse
/// to run instead of silently returning wrong results.
const UNBOUNDED_PER_MILLE: u64 = 120;

/// The set of disks that a run may damage.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Atlas {
    /// The nodes whose disks may be damaged.
    pub nodes: BTreeSet<u64>,
    /// Whether the damaged nodes may form a majority.
    pub unbounded: bool,
}

impl Atlas {
    /// Chooses a minority of the voters `1..=nodes`, or occasionally all of them.
    pub(crate) fn draw(nodes: u64, random: &mut Random) -> Self {
        let unbounded = random.chance(UNBOUNDED_PER_MILLE);
        let mut candidates: Vec<u64> = (1..=nodes).collect();
        let most = match unbounded {
            true => nodes,
            false => nodes.saturating_sub(1) / 2,
        };
        let mut drawn = BTreeSet::new();
        while (drawn.len() as u64) < most {
            let at = random.below(candidates.len() as u64) as usize;
            drawn.insert(candidates.swap_remove(at));
        }
        Self {
            nodes: drawn,
            unbounded,
        }
    }

    /// Returns an atlas that allows damage to all of the voters `1..=nodes`.
    pub(crate) fn all(nodes: u64) -> Self {
        Self {
            nodes: (1..=nodes).collect(),
            unbounded: true,
        }
    }

    /// Returns whether a majority of the voters `1..=nodes` keep intact disks.
    pub(crate) fn keeps_a_quorum(&self, nodes: u64) -> bool {
        2 * (self.nodes.len() as u64) < nodes
    }

    /// Returns whether the disk of this node may be damaged.
    pub(crate) fn allows(&self, node: u64) -> bool {
        self.nodes.contains(&node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_of_the_voters_keeps_good_disks_unless_the_atlas_has_no_bound() {
        let mut random = Random::new(1);
        let mut unbounded = 0;
        for nodes in [1, 2, 3, 5, 7].into_iter().cycle().take(1000) {
            let atlas = Atlas::draw(nodes, &mut random);
            let good = (1..=nodes).filter(|node| !atlas.allows(*node)).count() as u64;
            assert!(good > nodes / 2 || atlas.unbounded, "{atlas:?} of {nodes}");
            unbounded += u64::from(atlas.unbounded);
        }
        assert!((80..160).contains(&unbounded), "{unbounded}");
    }
}
