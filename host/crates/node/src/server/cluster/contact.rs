//! Tracks whether this node's copy of the cluster directory is recent enough to authenticate clients.
//!
//! The *cluster directory* is the cluster's metadata (nodes, fsms, tenants and tokens), replicated by Raft group 0.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// How long a node admits clients while group 0 is leaderless or lagging here. During this period the node still serves
/// stale queries. The limit exists because an isolated node does not learn of revoked tokens.
const MAX_ISOLATION: Duration = Duration::from_secs(30);

/// This node's contact with a majority of group 0, which replicates the cluster directory.
#[derive(Debug, Default)]
pub(crate) struct QuorumContact {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// True once the node has caught up with everything acknowledged before it started.
    has_caught_up: bool,
    /// Since when group 0 has had no leader, as far as this node knows.
    leaderless_since: Option<Instant>,
    /// Since when this node's copy of the directory has been behind.
    behind_since: Option<Instant>,
}

impl QuorumContact {
    /// Returns true if this node has caught up since startup, and has not been isolated or lagging for `MAX_ISOLATION`.
    pub(crate) fn is_recent(&self) -> bool {
        let state = self.state();
        let mut outages = state.leaderless_since.iter().chain(&state.behind_since);
        state.has_caught_up && outages.all(|since| since.elapsed() < MAX_ISOLATION)
    }

    /// Records whether this node's copy of the directory is behind now.
    pub(crate) fn set_behind(&self, is_behind: bool) {
        let mut state = self.state();
        state.behind_since = is_behind.then(|| state.behind_since.unwrap_or_else(Instant::now));
    }

    pub(super) fn set_leaderless(&self, is_leaderless: bool) {
        let mut state = self.state();
        state.leaderless_since =
            is_leaderless.then(|| state.leaderless_since.unwrap_or_else(Instant::now));
    }

    pub(super) fn set_caught_up(&self) {
        self.state().has_caught_up = true;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
