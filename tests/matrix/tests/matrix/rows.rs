//! The rows of the matrix: an operation, one way to use it, and what the manual promises of that.

mod changes;
mod commands;
mod files;
pub(crate) mod links;
pub(crate) mod listeners;
mod reads;

use std::fmt;

use crate::trial::{Answer, Trial};

/// How much a node has to serve; each includes those before it. For the rest, a true error will do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Serves {
    Nothing,
    Commands,
    Queries,
    /// All that needs no state on the asked node.
    TheCluster,
    /// Also what needs a replica there: stale queries, rehearsals, and verifying its leader.
    ItsState,
    /// Also the routes about its own files and its own log.
    ItsFiles,
    /// No node has to: even a healthy one may refuse such a row.
    Everything,
}

#[derive(Debug)]
pub(crate) struct Row {
    /// As `/openapi.json` has it.
    pub(crate) operation: &'static str,
    pub(crate) case: &'static str,
    pub(crate) fsm: &'static str,
    pub(crate) needs: Serves,
    /// A batch has an answer for each line.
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
