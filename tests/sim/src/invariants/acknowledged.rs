//! Checks linearizability against the log order: an operation that was acknowledged before another began must precede
//! it.
//!
//! Because the committed history never changes (state machine safety), this also shows that acknowledged commands are
//! durable.

use coracle_proto::{Index, NodeId};

use super::{Check, violated};

/// Tracks the indexes acknowledged to clients.
#[derive(Debug, Default)]
pub(super) struct Acknowledged {
    highest: Index,
}

impl Acknowledged {
    pub(super) fn highest(&self) -> Index {
        self.highest
    }

    pub(super) fn command(&mut self, floor: Index, index: Index) -> Check {
        if index <= floor {
            return violated(
                "linearizability",
                format!("a command was applied at {index}, but {floor} was answered before it"),
            );
        }
        self.highest = self.highest.max(index);
        Ok(())
    }

    /// Checks a read granted at `index` by a node that has applied the log through `applied`.
    pub(super) fn granted(at: NodeId, index: Index, applied: Index) -> Check {
        if index <= applied {
            return Ok(());
        }
        violated(
            "linearizability",
            format!("{at} grants a read at {index}, but has applied {applied}"),
        )
    }

    pub(super) fn read(&mut self, floor: Index, index: Index) -> Check {
        if index < floor {
            return violated(
                "linearizability",
                format!("a read sees {index}, but {floor} was answered before it"),
            );
        }
        self.highest = self.highest.max(index);
        Ok(())
    }
}
