//! Tracks a client's endpoints: the native connection, node id and last failure of each.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustls::ClientConfig;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout_at};

use super::connection::{self, QueuedRequest, ResponseResult};
use crate::client::https::CONNECT_TIMEOUT;
use crate::client::retry::{Failed, GRACE, RetryState};
use crate::client::{Inner, Token};
use crate::wire::{ALPN, Ask, Request, Response};
use crate::{AttemptError, ClientError, Endpoint};

/// The minimum interval between connection attempts to discover an endpoint's node id.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// How long to treat an endpoint as HTTP-only before checking whether its node has been upgraded.
const HTTP_ONLY_TTL: Duration = Duration::from_secs(60);
/// How long after a failure a node is not preferred, even if it is the leader.
const FAILURE_COOLDOWN: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(in crate::client) struct Connections {
    /// The endpoints, which are never empty. An index may refer to a different endpoint after a membership change,
    /// which wastes at most one attempt.
    states: Mutex<Vec<Arc<EndpointState>>>,
    tls: Arc<ClientConfig>,
    token: Option<Token>,
    has_responded: AtomicBool,
}

#[derive(Debug)]
struct EndpointState {
    target: Arc<Target>,
    /// The channel to the connection task, and the task's start time.
    connection: Mutex<Option<(mpsc::UnboundedSender<QueuedRequest>, Instant)>>,
    failed: Mutex<Option<Instant>>,
}

/// The settings and observed state of an endpoint, shared with its connection task.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) endpoint: Endpoint,
    pub(super) tls: Arc<ClientConfig>,
    pub(super) token: Option<Token>,
    /// The node's id, or 0 if the id is unknown or the node has not responded recently.
    pub(super) node: AtomicU64,
    pub(super) has_completed_handshake: AtomicBool,
    http_only_since: Mutex<Option<Instant>>,
}

/// A request in flight.
#[derive(Debug)]
pub(super) struct Pending {
    /// The index of the request's endpoint.
    pub(super) at: usize,
    pub(super) sent: Instant,
    limit: Duration,
    /// The number of commands or queries in the request, which bounds the number of answers.
    bodies: usize,
    received: oneshot::Receiver<ResponseResult>,
    /// Keeps the connection open.
    connection: Option<mpsc::UnboundedSender<QueuedRequest>>,
}

impl Target {
    pub(super) fn attempt(&self, reason: impl ToString) -> AttemptError {
        AttemptError {
            endpoint: self.endpoint.clone(),
            reason: reason.to_string(),
        }
    }

    pub(super) fn mark_http_only(&self) {
        *lock(&self.http_only_since) = Some(Instant::now());
    }
}

impl EndpointState {
    fn node(&self) -> u64 {
        self.target.node.load(Ordering::Relaxed)
    }

    fn forget_node_if_closed(&self) {
        let connection = lock(&self.connection);
        if connection
            .as_ref()
            .is_none_or(|(sender, _)| sender.is_closed())
        {
            self.target.node.store(0, Ordering::Relaxed);
        }
    }

    /// Returns the channel to the connection task, starting the task if necessary. Returns `None` if the endpoint
    /// supports only HTTP.
    fn connect(&self, handshake_timeout: Duration) -> Option<mpsc::UnboundedSender<QueuedRequest>> {
        let mut connection = lock(&self.connection);
        if let Some((open, _)) = connection
            .as_ref()
            .filter(|(sender, _)| !sender.is_closed())
        {
            return Some(open.clone());
        }
        if lock(&self.target.http_only_since).is_some_and(|then| then.elapsed() < HTTP_ONLY_TTL) {
            return None;
        }
        let (open, asked) = mpsc::unbounded_channel();
        tokio::spawn(connection::run(
            Arc::clone(&self.target),
            handshake_timeout,
            asked,
        ));
        *connection = Some((open.clone(), Instant::now()));
        Some(open)
    }
}

impl Connections {
    pub(in crate::client) fn new(
        endpoints: &[Endpoint],
        mut tls: ClientConfig,
        token: Option<&Token>,
    ) -> Self {
        // Also offer HTTP/1.1. A server that supports no offered protocol aborts the handshake and would seem
        // unreachable.
        tls.alpn_protocols = vec![ALPN.to_vec(), b"http/1.1".to_vec()];
        let connections = Self {
            states: Mutex::default(),
            tls: Arc::new(tls),
            token: token.cloned(),
            has_responded: AtomicBool::new(false),
        };
        connections.replace(endpoints);
        connections
    }

    /// Replaces the endpoints, which must not be empty. Unchanged endpoints keep their connections.
    pub(in crate::client) fn replace(&self, endpoints: &[Endpoint]) {
        let mut states = lock(&self.states);
        let state = |endpoint: &Endpoint| {
            let known = states
                .iter()
                .find(|state| state.target.endpoint == *endpoint);
            known.map_or_else(|| self.new_state(endpoint), Arc::clone)
        };
        let connections = endpoints.iter().map(state).collect();
        *states = connections;
    }

    fn new_state(&self, endpoint: &Endpoint) -> Arc<EndpointState> {
        Arc::new(EndpointState {
            target: Arc::new(Target {
                endpoint: endpoint.clone(),
                tls: Arc::clone(&self.tls),
                token: self.token.clone(),
                node: AtomicU64::new(0),
                has_completed_handshake: AtomicBool::new(false),
                http_only_since: Mutex::default(),
            }),
            connection: Mutex::default(),
            failed: Mutex::default(),
        })
    }

    fn get(&self, at: usize) -> Arc<EndpointState> {
        let states = lock(&self.states);
        Arc::clone(&states[at % states.len()])
    }

    /// Returns whether any node has responded, in which case the next request may reuse a connection.
    pub(in crate::client) fn has_responded(&self) -> bool {
        self.has_responded.load(Ordering::Relaxed)
    }

    pub(in crate::client) fn record_response(&self) {
        if !self.has_responded() {
            self.has_responded.store(true, Ordering::Relaxed);
        }
    }

    pub(in crate::client) fn count(&self) -> usize {
        lock(&self.states).len()
    }

    pub(in crate::client) fn endpoint(&self, at: usize) -> Endpoint {
        self.get(at).target.endpoint.clone()
    }

    pub(in crate::client) fn attempt(&self, at: usize, reason: &str) -> AttemptError {
        self.get(at).target.attempt(reason)
    }

    /// Returns the index of `node`'s endpoint. If that is unknown, connects to unidentified endpoints in the background
    /// so that a later call can succeed.
    pub(super) fn find(&self, node: u64) -> Option<usize> {
        let has_node_id = |state: &EndpointState, node| state.node() == node;
        let states = lock(&self.states);
        let found = states.iter().position(|state| has_node_id(state, node));
        for state in states
            .iter()
            .filter(|state| found.is_none() && has_node_id(state, 0))
        {
            let began = lock(&state.connection).as_ref().map(|(_, began)| *began);
            if began.is_none_or(|began| began.elapsed() >= PROBE_INTERVAL) {
                state.connect(CONNECT_TIMEOUT);
            }
        }
        found
    }

    /// Returns the index of `node`'s endpoint, unless the endpoint failed recently. Connects to unidentified endpoints
    /// only if `may_probe` is set.
    pub(in crate::client) fn find_healthy(&self, node: u64, may_probe: bool) -> Option<usize> {
        let at = match may_probe {
            true => self.find(node),
            false => lock(&self.states)
                .iter()
                .position(|state| state.node() == node),
        }?;
        let failed = *lock(&self.get(at).failed);
        let is_healthy = failed.is_none_or(|then| then.elapsed() >= FAILURE_COOLDOWN);
        is_healthy.then_some(at)
    }

    pub(in crate::client) fn mark_failed(&self, at: usize) {
        let state = self.get(at);
        *lock(&state.failed) = Some(Instant::now());
        state.forget_node_if_closed();
    }

    /// Queues a request for the endpoint with index `at`. Requests to one endpoint are sent in order.
    pub(super) fn send(&self, at: usize, fsm: &str, ask: Ask, limit: Duration) -> Pending {
        let bodies = match &ask {
            Ask::Apply(run) => run.bodies.len(),
            Ask::Query(_, bodies) => bodies.len(),
            Ask::Hello | Ask::Open => 0,
        };
        let request = Request {
            timeout: Some(limit),
            subject: fsm.to_owned(),
            ask,
        };
        let (caller, received) = oneshot::channel();
        let connection = self.get(at).connect(limit + GRACE / 2);
        let _ignored = match connection.as_ref() {
            None => caller.send(Ok(None)),
            Some(open) => open.send((request, caller)).or_else(|closed| {
                let attempt = self.attempt(at, "the connection was closed");
                closed.0.1.send(Err(Failed::NotSent(attempt)))
            }),
        };
        Pending {
            at,
            sent: Instant::now(),
            limit,
            bodies,
            received,
            connection,
        }
    }

    /// Waits for the response and checks that it matches the request. This method is cancel safe.
    pub(super) async fn receive(&self, pending: &mut Pending) -> ResponseResult {
        let (state, limit) = (self.get(pending.at), pending.limit);
        let received = timeout_at(pending.sent + limit + GRACE, &mut pending.received).await;
        let received = received.ok().and_then(Result::ok).unwrap_or_else(|| {
            // A live node responds in time, if only with a timeout error. Use a new connection for later requests.
            let used = pending.connection.as_ref();
            lock(&state.connection)
                .take_if(|(sender, _)| used.is_some_and(|used| used.same_channel(sender)));
            Err(Failed::Lost(
                state
                    .target
                    .attempt(format!("no response within {limit:.1?}")),
            ))
        });
        if matches!(received, Ok(Some(_))) {
            self.record_response();
        }
        let matches_request = match &received {
            Ok(Some(Response::Problem(problem))) => return Err(Failed::Problem(problem.clone())),
            Ok(Some(Response::Answers(answers))) => {
                (1..=pending.bodies).contains(&answers.each.len())
            }
            Ok(Some(other)) => matches!(other, Response::Opened(_)) && pending.bodies == 0,
            Ok(None) | Err(_) => {
                state.forget_node_if_closed();
                true
            }
        };
        match matches_request {
            true => received,
            false => Err(Failed::Protocol(
                state
                    .target
                    .attempt("the response does not match the request"),
            )),
        }
    }
}

impl Inner {
    /// Sends a read-only request, retrying until `deadline`. Returns `None` if the request must fall back to HTTP.
    pub(super) async fn read(
        &self,
        fsm: &str,
        ask: &Ask,
        deadline: Instant,
    ) -> Result<Option<Response>, ClientError> {
        let mut retry = RetryState::new(self, deadline);
        retry.read_only = true;
        let allows_stale_read = matches!(ask, Ask::Query(options, _) if !options.prefers_leader());
        loop {
            let at = self.route((!allows_stale_read).then_some(fsm));
            let mut pending = self.connections.send(at, fsm, ask.clone(), retry.limit());
            match self.connections.receive(&mut pending).await {
                Ok(response) => {
                    if let Some(Response::Answers(answers)) = &response {
                        // If another node's state was read, the query was forwarded, so that node is the leader.
                        let asked = self.connections.get(at).node();
                        let leader = answers.node.filter(|node| *node != asked);
                        self.leaders.note(fsm, leader);
                    }
                    return Ok(response);
                }
                Err(failed) => retry.wait_to_retry(pending.at, failed).await?,
            }
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
