//! The directory as a state machine.

use std::sync::{Arc, Mutex, PoisonError};

use coracle_contract::{Environment, Fault, Machine, Reply, Sink, Source, read_commands};
use coracle_proto::Index;

use super::command::DirectoryCommand;
use super::refusal::Refusal;
use super::state::DirectoryState;
use crate::features::Feature;

/// The size of each read from a snapshot.
const CHUNK_BYTES: usize = 64 << 10;

/// A handle to a node's copy of the directory, which is published after each entry of group 0.
#[derive(Debug, Clone, Default)]
pub struct DirectoryHandle {
    latest: Arc<Mutex<Latest>>,
}

#[derive(Debug, Default)]
struct Latest {
    index: Index,
    state: Arc<DirectoryState>,
}

impl DirectoryHandle {
    /// Returns the state after the last locally applied entry. During the replay at startup, it may lack acknowledged
    /// changes.
    pub fn state(&self) -> Arc<DirectoryState> {
        self.latest().1
    }

    /// Returns the published state and the index of the last entry that it includes.
    pub fn latest(&self) -> (Index, Arc<DirectoryState>) {
        // The value is replaced as a whole, so a panic elsewhere cannot leave it half written.
        let latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        (latest.index, Arc::clone(&latest.state))
    }

    /// Publishes `state` unless it is older than the current one. A rebuilt instance replays older states, in which
    /// newer fsms would appear unwanted.
    fn publish(&self, index: Index, state: &Arc<DirectoryState>) {
        let mut latest = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        if index >= latest.index {
            *latest = Latest {
                index,
                state: Arc::clone(state),
            };
        }
    }
}

/// An instance of the directory.
#[derive(Debug)]
pub struct Directory {
    state: Arc<DirectoryState>,
    /// The handle to publish to, or `None` in a query instance.
    handle: Option<DirectoryHandle>,
    commands: u64,
}

impl Directory {
    /// Creates an instance at `index`, empty or restored from `source`, and publishes its state to `handle`.
    pub fn start(
        index: Index,
        source: Option<&mut dyn Source>,
        handle: Option<DirectoryHandle>,
    ) -> Result<Self, Fault> {
        let state = match source {
            None => DirectoryState::default(),
            Some(source) => {
                let bytes = read_all(source)?;
                // The checksums were valid, so an error means that this build does not support the format.
                DirectoryState::decode(&bytes).map_err(Fault::Host)?
            }
        };
        let directory = Self {
            state: Arc::new(state),
            handle,
            commands: 0,
        };
        directory.check_features()?;
        directory.publish(index);
        Ok(directory)
    }

    fn command(&mut self, environment: &Environment, command: &[u8]) -> Reply {
        let state = Arc::make_mut(&mut self.state);
        let result = DirectoryCommand::decode(command)
            .and_then(|command| state.apply(environment.index, environment.time, command));
        match result {
            Ok(reply) => Reply::Ok(reply.into()),
            Err(refusal) => Reply::Refused(refusal.encode().into()),
        }
    }

    /// Fails if this release lacks a feature in use, because it would misread later entries.
    fn check_features(&self) -> Result<(), Fault> {
        let is_known = |name: &&String| Feature::ALL.iter().any(|feature| feature.name() == *name);
        match self.state.features.iter().find(|name| !is_known(name)) {
            Some(name) => Err(Fault::Unsupported(format!(
                "the cluster uses the feature {name}, which this version lacks"
            ))),
            None => Ok(()),
        }
    }

    fn publish(&self, index: Index) {
        if let Some(handle) = &self.handle {
            handle.publish(index, &self.state);
        }
    }
}

impl Machine for Directory {
    fn apply(&mut self, environment: &Environment, frame: &[u8]) -> Result<Vec<Reply>, Fault> {
        let commands = read_commands(frame).map_err(|error| Fault::Host(error.to_string()))?;
        let replies: Vec<_> = commands
            .into_iter()
            .map(|place| self.command(environment, &frame[place]))
            .collect();
        self.check_features()?;
        self.commands += replies.len() as u64;
        self.publish(environment.index);
        Ok(replies)
    }

    /// Answers the whole state, see [`DirectoryState::decode`].
    fn query(&mut self, _: &Environment, request: &[u8]) -> Result<Reply, Fault> {
        Ok(match request {
            b"state" => Reply::Ok(self.state.encode().into()),
            _ => Reply::Refused(Refusal::Malformed.encode().into()),
        })
    }

    fn snapshot(&mut self, _: &Environment, sink: &mut dyn Sink) -> Result<(), Fault> {
        sink.write(&self.state.encode()).map_err(Fault::Host)
    }

    fn fuel_used(&self) -> u64 {
        self.commands
    }
}

fn read_all(source: &mut dyn Source) -> Result<Vec<u8>, Fault> {
    let mut state = Vec::new();
    loop {
        let chunk = source.read(CHUNK_BYTES).map_err(Fault::Host)?;
        if chunk.is_empty() {
            return Ok(state);
        }
        state.extend(chunk);
    }
}
