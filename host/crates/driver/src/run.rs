//! Runs: commands of one session that travel together, from the client into one entry of the log.

use std::sync::Arc;

use bytes::Bytes;
use coracle_proto::Index;
use serde::{Deserialize, Serialize};

use crate::task::Command;

/// Consecutive commands of a session, which are queued, proposed and answered together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Run {
    /// The run's position in its session.
    pub sequence: Sequence,
    /// The command bodies: at least one, and no more than fit in an entry.
    pub bodies: Arc<[Bytes]>,
    /// The caller's name, if the state machine uses it.
    pub caller: Option<String>,
}

/// The place of a run in its session. A session numbers its commands from 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sequence {
    /// The client's name for the session, hashed with its principal.
    pub session: [u8; 16],
    /// An index that was applied before the session sent anything.
    pub since: Index,
    /// The number of the run's first command.
    pub first: u64,
    /// The client has the answers to all commands below this number.
    pub acknowledged: u64,
    /// The session ends with the first command that is refused or fails.
    pub strict: bool,
}

/// A client's request to apply one or more commands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Proposal {
    /// A command outside of any session.
    Command(Command),
    /// Commands of a session.
    Run(Run),
    /// An attempt at a waiting client's command. The outcome [`NotYet`](crate::task::Outcome::NotYet) does not consume
    /// its idempotency key. Requires the feature `methods`.
    Tentative(Command),
}

impl Proposal {
    /// Returns the command bodies.
    pub fn bodies(&self) -> &[Bytes] {
        match self {
            Self::Command(command) | Self::Tentative(command) => {
                std::slice::from_ref(&command.body)
            }
            Self::Run(run) => &run.bodies,
        }
    }

    /// Returns the total size of the bodies.
    pub fn bytes(&self) -> usize {
        self.bodies().iter().map(Bytes::len).sum()
    }

    pub(crate) fn session(&self) -> Option<[u8; 16]> {
        match self {
            Self::Command(_) | Self::Tentative(_) => None,
            Self::Run(run) => Some(run.sequence.session),
        }
    }
}
