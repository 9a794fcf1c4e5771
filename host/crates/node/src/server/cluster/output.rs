//! Buffers the recent log output of this node's plugin instances.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use coracle_proto::GroupId;

use super::recent::Recent;
use crate::api::observe::OutputLine;
use crate::server::time::Time;

/// The maximum size of the buffered output per fsm. `NODE_OUTPUT_BYTES` limits the total.
const FSM_OUTPUT_BYTES: usize = 64 << 10;
const NODE_OUTPUT_BYTES: usize = 8 << 20;

const LEVELS: [&str; 4] = ["trace", "debug", "info", "warn"];

type Lines = Recent<OutputLine, FSM_OUTPUT_BYTES, NODE_OUTPUT_BYTES>;

#[derive(Debug)]
pub(crate) struct Output {
    lines: Mutex<Lines>,
    time: Arc<Time>,
}

impl Output {
    pub(super) fn new(time: Arc<Time>) -> Self {
        Self {
            lines: Mutex::new(Lines::new()),
            time,
        }
    }

    pub(crate) fn add(&self, group: GroupId, level: u8, text: &str) {
        let time_ms = self.time.now() / 1_000_000;
        let mut lines = self.lines();
        let line = OutputLine {
            number: lines
                .of(group)
                .next_back()
                .map_or(1, |line| line.number + 1),
            time_ms,
            level: LEVELS.get(usize::from(level)).unwrap_or(&"error"),
            text: text.to_owned(),
        };
        lines.push(group, line, size_of::<OutputLine>() + text.len());
    }

    /// Returns the group's buffered lines whose line number is greater than `number`.
    pub(crate) fn after(&self, group: GroupId, number: u64) -> Vec<OutputLine> {
        self.lines()
            .of(group)
            .filter(|line| line.number > number)
            .cloned()
            .collect()
    }

    pub(super) fn forget(&self, group: GroupId) {
        self.lines().forget(group);
    }

    fn lines(&self) -> MutexGuard<'_, Lines> {
        self.lines.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
