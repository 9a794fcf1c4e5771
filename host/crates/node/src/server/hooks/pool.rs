//! Pools idle hook connections. An attempt reuses a connection only if it has validated the address itself.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::connection::Connection;

/// How long an idle connection is kept. This is below common server timeouts, because a request that races with the
/// server's close has an unknown outcome.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Pool {
    limit: usize,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The idle connections, oldest first.
    idle: VecDeque<Idle>,
    /// True while a task is closing expired connections. It exits once the pool is empty, so that an idle node is not
    /// woken.
    is_swept: bool,
}

#[derive(Debug)]
struct Idle {
    /// The tenant, scheme, host and port.
    server: String,
    until: Instant,
    connection: Connection,
}

impl Pool {
    pub(super) fn new(limit: usize) -> Arc<Self> {
        let state = Mutex::default();
        Arc::new(Self { limit, state })
    }

    /// Takes the most recently used connection to `server` at one of `addresses`.
    pub(super) fn take(&self, server: &str, addresses: &[SocketAddr]) -> Option<Connection> {
        let mut state = self.unexpired();
        let at = state.idle.iter().rposition(|idle| {
            idle.server == server
                && addresses.contains(&idle.connection.address)
                && idle.connection.is_ready()
        })?;
        state.idle.remove(at).map(|idle| idle.connection)
    }

    pub(super) fn put(self: &Arc<Self>, server: String, connection: Connection) {
        let (mut state, until) = (self.unexpired(), Instant::now() + IDLE_TIMEOUT);
        state.idle.push_back(Idle {
            server,
            until,
            connection,
        });
        if state.idle.len() > self.limit {
            state.idle.pop_front();
        }
        if !std::mem::replace(&mut state.is_swept, true) {
            tokio::spawn(Arc::clone(self).sweep());
        }
    }

    async fn sweep(self: Arc<Self>) {
        loop {
            sleep(IDLE_TIMEOUT).await;
            let mut state = self.unexpired();
            if state.idle.is_empty() {
                state.is_swept = false;
                return;
            }
        }
    }

    fn unexpired(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        while state.idle.front().is_some_and(|idle| idle.until <= now) {
            state.idle.pop_front();
        }
        state
    }
}
