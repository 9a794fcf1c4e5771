//! A node's term in a group never falls, also when one replica gives way to another. Only the removal of a replica ends it.

use coracle_proto::{NodeId, Term};

use super::{Check, violated};

/// A node asks for a write that takes its term from `before` to `after`.
pub(super) fn written(at: NodeId, before: Term, after: Term) -> Check {
    match after < before {
        true => violated("terms", format!("{at} lets term {before} fall to {after}")),
        false => Ok(()),
    }
}
