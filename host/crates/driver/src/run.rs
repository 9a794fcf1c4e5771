//! Runs: commands of one session that travel together, from the client into one entry of the log.

use std::sync::Arc;

use bytes::Bytes;
use coracle_proto::Index;
use serde::{Deserialize, Serialize};

use crate::task::Command;

/// Commands that follow one another in their session. They are queued, proposed and answered as one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Run {
    /// Where they stand in their session.
    pub sequence: Sequence,
    /// What the guest gets: at least one, and no more than an entry may have.
    pub bodies: Arc<[Bytes]>,
    /// Who gives them, if the state machine wants to know that.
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

/// What one client waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Proposal {
    /// A command outside of any session.
    Command(Command),
    /// Commands of a session.
    Run(Run),
    /// A command that a node tries for a client that waits. If it comes to [`NotYet`](crate::task::Outcome::NotYet), its
    /// key is not used up. Only with the feature `methods`.
    Tentative(Command),
}

impl Proposal {
    /// What the guest gets.
    pub fn bodies(&self) -> &[Bytes] {
        match self {
            Self::Command(command) | Self::Tentative(command) => {
                std::slice::from_ref(&command.body)
            }
            Self::Run(run) => &run.bodies,
        }
    }

    /// Bytes of all bodies.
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
