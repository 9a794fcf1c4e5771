//! Pauses and resumes fsms.

use http::Method;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Client, fsm_path};
use crate::ClientError;

/// Response to `POST /v1/fsms/{fsm}/pause` and `POST /v1/fsms/{fsm}/resume`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct PauseSet {
    /// Whether the fsm is paused.
    pub paused: bool,
    /// The log index of the request.
    pub index: u64,
}

impl PauseSet {
    /// Creates the response to the request at `index`.
    pub fn new(paused: bool, index: u64) -> Self {
        Self { paused, index }
    }
}

impl Client {
    /// Pauses an fsm until [`resume_fsm`](Self::resume_fsm). Pausing it again changes nothing.
    ///
    /// A paused fsm answers queries and retries of applied commands. It fires no timers, sends no messages, and refuses
    /// new commands with the code [`PAUSED`](crate::exact_code::PAUSED). Messages to it stay queued at their senders.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn pause_fsm(&self, name: &str) -> Result<PauseSet, ClientError> {
        self.set_paused(fsm_path(name, "/pause")?).await
    }

    /// Resumes a paused fsm, whose overdue timers then fire. Resuming a running fsm changes nothing.
    ///
    /// # Errors
    ///
    /// See [`ClientError`].
    pub async fn resume_fsm(&self, name: &str) -> Result<PauseSet, ClientError> {
        self.set_paused(fsm_path(name, "/resume")?).await
    }

    async fn set_paused(&self, path: String) -> Result<PauseSet, ClientError> {
        let (limit, body) = (self.inner.admin_timeout, serde_json::Map::new());
        self.send_json_within(limit, Method::POST, path, &body)
            .await
    }
}
