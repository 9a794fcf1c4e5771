//! Checks that a node's term in a group never decreases, even when one replica replaces another. Only removing the
//! replica resets the term.

use coracle_proto::{NodeId, Term};

use super::{Check, violated};

/// Checks a write that changes a node's term from `before` to `after`.
pub(super) fn written(at: NodeId, before: Term, after: Term) -> Check {
    match after < before {
        true => violated("terms", format!("{at} lets term {before} fall to {after}")),
        false => Ok(()),
    }
}
