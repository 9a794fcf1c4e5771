//! Requests to read the rows or timers of an fsm. These types also travel between nodes, so their layout is fixed.
//!
//! A *view* is a copy of the rows at one log index, which a node keeps so that successive pages are consistent.

use coracle_driver::failed_work::{WorkPosition, WorkSelection};
use coracle_driver::fsm::TimerPosition;
use coracle_proto::NodeId;
use serde::{Deserialize, Serialize};

/// What to read. Keys are text, because only a node with the fsm's catalog can interpret them.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Inspection {
    Tables,
    Row {
        table: String,
        key: String,
    },
    Rows(Scan),
    Timers {
        after: Option<TimerPosition>,
        limit: u16,
    },
    /// Requires the cluster version 0.5.
    FailedWork {
        selection: WorkSelection,
        after: Option<WorkPosition>,
        limit: u16,
    },
}

/// Selects a page of rows.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Scan {
    pub table: String,
    pub after: Option<String>,
    pub limit: u16,
    pub source: Source,
}

/// The state from which a page is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Source {
    /// The leader's current state.
    Latest,
    /// The leader's current state, which is kept as a view if more pages follow.
    NewView,
    /// A view that `node` keeps.
    View { node: NodeId, id: u64 },
}

/// Writes the position of a timer or the address of a view as an opaque string for clients.
pub(crate) fn cursor<const N: usize>(numbers: [u64; N]) -> String {
    numbers.map(|number| format!("{number:x}")).join("-")
}

/// Reads what [`cursor`] writes.
pub(crate) fn parse_cursor<const N: usize>(text: &str) -> Option<[u64; N]> {
    let numbers = text
        .split('-')
        .map(|digits| u64::from_str_radix(digits, 16).ok());
    numbers.collect::<Option<Vec<_>>>()?.try_into().ok()
}
