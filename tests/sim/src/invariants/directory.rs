//! Computes the expected cluster directory, and the expected response to each command, from the committed log of group
//! 0.

use std::collections::BTreeMap;
use std::sync::Arc;

use coracle_driver::directory::{DirectoryCommand, DirectoryState};
use coracle_driver::payload::{Body, decode};
use coracle_driver::task::Outcome;
use coracle_proto::{Entry, EntryKind, Index};

use super::moves::Goals;
use super::steps::Steps;
use super::{Check, Violation, violated};

const NAME: &str = "directory";

/// The committed directory.
#[derive(Debug, Default)]
pub(super) struct Directory {
    /// Whether the state machine was created. Earlier entries have no effect.
    created: bool,
    time: u64,
    last: Index,
    state: Arc<DirectoryState>,
    /// The responses to the commands of each entry. `None` marks a rejected command.
    replies: BTreeMap<Index, Vec<Option<Vec<u8>>>>,
    steps: Steps,
    pub(super) goals: Goals,
}

impl Directory {
    pub(super) fn state(&self) -> &Arc<DirectoryState> {
        &self.state
    }

    /// Applies the next committed entry.
    pub(super) fn committed(&mut self, entry: &Entry) -> Check {
        self.last = entry.index;
        if entry.kind != EntryKind::Normal {
            return Ok(());
        }
        let payload = decode(&entry.payload).map_err(|error| Violation {
            invariant: NAME,
            detail: format!("entry {}: {error}", entry.id()),
        })?;
        self.time = self.time.max(payload.time);
        match payload.body {
            Body::Create(_) => self.created = true,
            Body::Rewind | Body::RewindWithHooks => self.time = payload.time,
            Body::Commands(commands) if self.created => {
                for ordinal in 0..commands.len() {
                    let reply = self.command(entry.index, commands.body(ordinal))?;
                    self.replies.entry(entry.index).or_default().push(reply);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn command(&mut self, index: Index, body: &[u8]) -> Result<Option<Vec<u8>>, Violation> {
        let Ok(command) = DirectoryCommand::decode(body) else {
            return Ok(None);
        };
        let before = Arc::clone(&self.state);
        let state = Arc::make_mut(&mut self.state);
        let reply = state.apply(index, self.time, command.clone()).ok();
        if reply.is_some() {
            self.goals.directed(&before, &self.state);
            self.steps
                .applied(self.time, &command, &before, &self.state)?;
        }
        Ok(reply)
    }

    /// Checks the response to a directory command.
    pub(super) fn answered(&self, index: Index, outcome: &Outcome) -> Check {
        let said = match outcome {
            Outcome::Ok(reply) => Some(Some(reply.clone())),
            Outcome::Refused(_) => Some(None),
            _ => None,
        };
        let replies = self.replies.get(&index);
        match said.filter(|said| replies.is_some_and(|replies| replies.contains(said))) {
            Some(_) => Ok(()),
            None => violated(
                NAME,
                format!("{outcome:?} was said of entry {index}, which means {replies:?}"),
            ),
        }
    }

    /// Checks the directory state of a node that has applied the log through `applied`.
    pub(super) fn shown(&self, applied: Index, state: &DirectoryState) -> Check {
        match applied != self.last || *state == *self.state {
            true => Ok(()),
            false => violated(
                NAME,
                format!("{state:?} is shown at {applied}, which is {:?}", self.state),
            ),
        }
    }
}
