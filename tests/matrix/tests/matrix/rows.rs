//! The rows of the matrix. Each row is one use of an operation, with the result that the manual guarantees.

mod changes;
mod commands;
mod files;
pub(crate) mod links;
pub(crate) mod listeners;
mod reads;

use std::fmt;

use crate::trial::{Answer, Trial};

/// The requests that a node must serve. Each level includes the previous ones. Other requests may fail with a correct
/// error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Serves {
    Nothing,
    Commands,
    Queries,
    /// Requests that need no state on the target node.
    TheCluster,
    /// Requests that need a local replica: stale queries, dry runs, and leader verification.
    ItsState,
    /// Requests for the node's own files and log.
    ItsFiles,
    /// Requests that even a healthy node may reject.
    Everything,
}

#[derive(Debug)]
pub(crate) struct Row {
    /// The operation, as listed in `/openapi.json`.
    pub(crate) operation: &'static str,
    pub(crate) case: &'static str,
    pub(crate) fsm: &'static str,
    pub(crate) needs: Serves,
    /// Sends the request. A batch returns one result per line.
    pub(crate) send: fn(&Trial<'_>) -> Vec<Answer>,
}

const fn row(
    operation: &'static str,
    case: &'static str,
    fsm: &'static str,
    needs: Serves,
    send: fn(&Trial<'_>) -> Vec<Answer>,
) -> Row {
    Row {
        operation,
        case,
        fsm,
        needs,
        send,
    }
}

pub(crate) fn all() -> Vec<&'static Row> {
    let parts = [
        commands::ROWS,
        reads::ROWS,
        listeners::ROWS,
        changes::ROWS,
        files::ROWS,
        links::ROWS,
    ];
    parts.into_iter().flatten().collect()
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.operation, self.case)
    }
}
