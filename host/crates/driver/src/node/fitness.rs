//! Tracks whether this node should lead. An unfit node transfers its leaderships and campaigns late.
//!
//! An unfit node still leads if no other node can, because reads and repairs require a leader.

use std::collections::BTreeSet;

use coracle_proto::{DEFAULT_PRIORITY, NodeId};

/// The maximum priority of an unfit node, which gives other nodes two attempts before it campaigns.
const UNFIT_PRIORITY: u8 = DEFAULT_PRIORITY - 2;

/// Why a node must not lead.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unfit {
    /// The disk is nearly full. The node refuses commands, but still votes and accepts entries from other leaders.
    Disk,
    /// The clock disagrees with a majority. Until another node leads, entries are stamped with the majority's time.
    Clock,
    /// A log write has stalled, so the groups that the node leads cannot commit.
    Stall,
    /// The disk is so full that the node accepts no entries from other leaders. Accompanies [`Disk`](Self::Disk).
    DiskExhausted,
}

impl Unfit {
    /// Returns the name shown by `status` and `/readyz`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Disk | Self::DiskExhausted => "disk",
            Self::Clock => "clock",
            Self::Stall => "stall",
        }
    }
}

#[derive(Debug)]
pub(super) struct Fitness {
    reasons: BTreeSet<Unfit>,
    /// The node's priority while it is fit.
    pub(super) configured_priority: u8,
    /// Nodes that would not take a leadership over.
    pub(super) unwilling: BTreeSet<NodeId>,
}

impl Fitness {
    pub(super) fn new(configured_priority: u8) -> Self {
        Self {
            reasons: BTreeSet::new(),
            configured_priority,
            unwilling: BTreeSet::new(),
        }
    }

    pub(super) fn set(&mut self, why: Unfit, on: bool) {
        match on {
            true => self.reasons.insert(why),
            false => self.reasons.remove(&why),
        };
        if !self.is_unfit() {
            self.unwilling.clear();
        }
    }

    pub(super) fn has(&self, why: Unfit) -> bool {
        self.reasons.contains(&why)
    }

    pub(super) fn is_unfit(&self) -> bool {
        !self.reasons.is_empty()
    }

    /// Returns true if the node is unfit, but its log can still take entries for a while.
    pub(super) fn allows_drain(&self) -> bool {
        self.is_unfit() && !self.has(Unfit::Stall) && !self.has(Unfit::DiskExhausted)
    }

    /// Returns the effective election priority.
    pub(super) fn priority(&self) -> u8 {
        match self.is_unfit() {
            true => self.configured_priority.min(UNFIT_PRIORITY),
            false => self.configured_priority,
        }
    }
}
