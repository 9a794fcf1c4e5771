//! Records the operations of one client.

use crate::{Action, Operation, Outcome, Reply, Session};

/// The number of operation ids reserved for each client.
const PER_CLIENT: u64 = 1 << 32;

/// The operations of one client; those of all clients make a [history](crate::History).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recorder {
    client: u64,
    operations: Vec<Operation>,
}

impl Recorder {
    /// Creates an empty recorder. `client` must be unique within the history.
    pub fn new(client: u64) -> Self {
        Self {
            client,
            operations: Vec::new(),
        }
    }

    /// Records the start of an operation and returns its id.
    pub fn invoke(
        &mut self,
        now: u64,
        group: impl Into<String>,
        key: impl Into<String>,
        action: Action,
        session: Option<Session>,
    ) -> u64 {
        let id = self.client * PER_CLIENT + self.operations.len() as u64;
        self.operations.push(Operation {
            id,
            client: self.client,
            group: group.into(),
            key: key.into(),
            action,
            session,
            invoked: now,
            replies: Vec::new(),
            not_applied: false,
        });
        id
    }

    /// Records a response to any attempt of an operation.
    pub fn answered(&mut self, id: u64, now: u64, index: u64, outcome: Outcome) {
        if let Some(operation) = self.find(id) {
            let at = now;
            operation.replies.push(Reply { at, index, outcome });
        }
    }

    /// Records that every attempt was answered with "not applied" and that no more will be made. Do not call this if
    /// any attempt has an unknown outcome.
    pub fn not_applied(&mut self, id: u64) {
        if let Some(operation) = self.find(id) {
            operation.not_applied = true;
        }
    }

    /// An operation of this client.
    pub fn operation(&self, id: u64) -> Option<&Operation> {
        self.operations.get(self.position(id)?)
    }

    /// Returns the recorded operations.
    pub fn operations(&self) -> &[Operation] {
        &self.operations
    }

    /// Consumes the recorder and returns its operations.
    pub fn into_operations(self) -> Vec<Operation> {
        self.operations
    }

    fn find(&mut self, id: u64) -> Option<&mut Operation> {
        let position = self.position(id)?;
        self.operations.get_mut(position)
    }

    fn position(&self, id: u64) -> Option<usize> {
        let number = id.checked_sub(self.client * PER_CLIENT)?;
        usize::try_from(number).ok()
    }
}
