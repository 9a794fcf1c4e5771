//! Sends requests to other nodes, individually or by broadcast.

pub(super) mod limiters;

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::time::Duration;

use coracle_client::Code;
use coracle_driver::directory::DirectoryHandle;
use coracle_proto::NodeId;
use coracle_proto::quorum::majority;
use coracle_transport::{Address, BulkError, BulkReader, Introduction, RequestError, Transport};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use self::limiters::{Account, PeerLimiters};
use crate::server::rpc::bulk::Bulk;
use crate::server::rpc::reply::CallReply;
use crate::server::rpc::wire::decode_result;
use crate::server::rpc::{Call, Failure, FailureKind, Reply as _, Request, request};

/// The time after which a connected but unresponsive node is given up on.
const UNRESPONSIVE_TIMEOUT: Duration = Duration::from_secs(30);

/// The interval between liveness probes during a long request.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);

/// How long a node that an operator has declared lost may take to show that it runs.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The version assumed for a node that does not report one.
const UNNAMED_RELEASE: &str = "0.1.0";

/// The number of processors per peer traffic thread.
const PROCESSORS_PER_THREAD: usize = 4;

/// Returns the process-wide runtime for peer traffic. It is separate so that clients cannot delay heartbeats.
pub(super) fn runtime() -> anyhow::Result<&'static Runtime> {
    static RUNTIME: LazyLock<std::io::Result<Runtime>> = LazyLock::new(|| {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        Builder::new_multi_thread()
            .worker_threads(processors.div_ceil(PROCESSORS_PER_THREAD))
            .thread_name("peers")
            .enable_all()
            .build()
    });
    RUNTIME
        .as_ref()
        .map_err(|error| anyhow::anyhow!("cannot start threads: {error}"))
}

#[derive(Debug)]
pub(super) struct Peers {
    pub(super) node: NodeId,
    pub(super) transport: Transport,
    /// Addresses announced by peers that are not yet in the address book.
    announced: Mutex<BTreeMap<NodeId, Address>>,
    /// Used to attribute each call to a tenant and an fsm.
    pub(super) directory: DirectoryHandle,
    pub(super) limiters: PeerLimiters,
}

impl Peers {
    pub(super) fn new(node: NodeId, transport: Transport, directory: DirectoryHandle) -> Self {
        let announced = Mutex::default();
        Self {
            node,
            transport,
            directory,
            limiters: PeerLimiters::default(),
            announced,
        }
    }

    pub(super) fn record_announced_address(&self, node: NodeId, address: Address) {
        let mut announced = self
            .announced
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        announced.insert(node, address);
    }

    pub(super) fn take_announced_addresses(&self) -> BTreeMap<NodeId, Address> {
        std::mem::take(
            &mut self
                .announced
                .lock()
                .unwrap_or_else(PoisonError::into_inner),
        )
    }

    /// Whether `node` is this node or a connected peer.
    pub(super) fn reaches(&self, node: NodeId) -> bool {
        let state = self.transport.peer_state(node);
        node == self.node || state.is_some_and(|state| state.connected)
    }

    /// Returns the release information of a connected node.
    pub(super) fn introduction(&self, node: NodeId) -> Option<Introduction> {
        if node == self.node {
            return Some(self.transport.introduction());
        }
        let state = self
            .transport
            .peer_state(node)
            .filter(|state| state.connected)?;
        Some(state.introduction.unwrap_or_else(|| Introduction {
            release: UNNAMED_RELEASE.to_owned(),
            ..Introduction::default()
        }))
    }

    /// Sends a typed request to one node and waits for the reply.
    pub(super) async fn request<R: Request>(
        &self,
        node: NodeId,
        request: R,
        deadline: Instant,
    ) -> Result<R::Reply, Failure> {
        R::Reply::from_wire(self.send(node, &request.into(), deadline).await?)
    }

    /// Returns the engine epochs that a peer has announced, if any.
    pub(super) fn epochs_of(&self, node: NodeId) -> Vec<u32> {
        self.transport
            .peer_state(node)
            .map_or_else(Vec::new, |state| state.epochs)
    }

    /// Sends a call of any kind to one node, and waits for its reply.
    pub(super) async fn send(
        &self,
        node: NodeId,
        call: &Call,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        let encoded = call.encode_for(|| self.epochs_of(node));
        let account = Account::of(call, &self.directory.state());
        let permit = timeout_at(
            deadline,
            self.limiters.acquire(node, account, encoded.len()),
        )
        .await;
        let permit = permit.map_err(|_| {
            let message = format!(
                "too many calls for the same fsm or tenant wait for {node}: send fewer at a time"
            );
            Failure::not_applied(Code::Unavailable, message)
        })?;
        let patience = deadline.saturating_duration_since(Instant::now());
        let asked = self
            .transport
            .request_keeping(node, encoded, patience, permit);
        match asked.await {
            Ok(bytes) => decode_result(&bytes),
            Err(error @ RequestError::NotSent { .. }) => {
                Err(Failure::not_applied(Code::Unavailable, error.to_string()))
            }
            Err(error @ RequestError::Unknown { .. }) => Err(Failure::unknown(error.to_string())),
        }
    }

    /// Sends a long-running call. Keeps waiting as long as the node answers liveness probes.
    async fn request_while_alive(
        &self,
        node: NodeId,
        call: &Call,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        let answer = self.send(node, call, deadline);
        let answer = while_responsive(answer, || self.is_responsive(node), PROBE_INTERVAL).await;
        let silent = || {
            format!(
                "no answer of any kind within {} s",
                UNRESPONSIVE_TIMEOUT.as_secs()
            )
        };
        answer.unwrap_or_else(|| Err(Failure::unknown(silent())))
    }

    /// Returns true if a node does not answer now. A connection stays open for a while after its process has ended.
    pub(super) async fn is_down(&self, node: NodeId) -> bool {
        if node == self.node {
            return false;
        }
        let answer = self.request(node, request::Draining, Instant::now() + PROBE_TIMEOUT);
        !self.reaches(node) || answer.await.is_err_and(|failure| !is_answer(&failure))
    }

    async fn is_responsive(&self, node: NodeId) -> bool {
        let asked = self.request(
            node,
            request::Draining,
            Instant::now() + UNRESPONSIVE_TIMEOUT,
        );
        asked
            .await
            .map_or_else(|failure| is_answer(&failure), |_| true)
    }

    /// Broadcasts a request to fetch something that this node has, reserving a quarter of the time for later steps.
    /// Stops at the first failure for which `is_fatal` returns true, and returns it with its node.
    pub(super) async fn broadcast(
        self: &Arc<Self>,
        all: &[NodeId],
        request: impl Request,
        deadline: Instant,
        is_fatal: fn(&Failure) -> bool,
    ) -> Result<BroadcastResult, (NodeId, Failure)> {
        let now = Instant::now();
        let deadline = now + deadline.saturating_duration_since(now) * 3 / 4;
        let (call, mut answers): (Call, _) = (request.into(), JoinSet::new());
        for peer in all.iter().copied().filter(|peer| *peer != self.node) {
            let (peers, call) = (Arc::clone(self), call.clone());
            answers.spawn(
                async move { (peer, peers.request_while_alive(peer, &call, deadline).await) },
            );
        }
        let mut asked = BroadcastResult {
            nodes: all.len(),
            have: vec![self.node],
            missing: Vec::new(),
        };
        while let Some(answer) = answers.join_next().await {
            match answer {
                Ok((peer, Ok(_))) => asked.have.push(peer),
                Ok((peer, Err(failure))) if is_fatal(&failure) => return Err((peer, failure)),
                Ok((peer, Err(failure))) => {
                    asked.missing.push(format!("{peer}: {failure}"));
                }
                Err(error) => asked.missing.push(error.to_string()),
            }
        }
        Ok(asked)
    }

    /// Starts a bulk download from one node.
    pub(super) async fn fetch(&self, node: NodeId, what: &Bulk) -> Result<BulkReader, BulkError> {
        self.transport.fetch_bulk(node, what.encode()).await
    }
}

/// The result of a broadcast.
#[derive(Debug)]
pub(super) struct BroadcastResult {
    nodes: usize,
    /// The nodes that succeeded, including this one.
    pub(super) have: Vec<NodeId>,
    /// The errors of the nodes that failed.
    pub(super) missing: Vec<String>,
}

impl BroadcastResult {
    /// Fails unless a majority succeeded, and returns the other nodes' errors. `what` names the requested item.
    pub(super) fn by_a_majority(self, what: &str) -> Result<Vec<String>, Failure> {
        if self.have.len() >= majority(self.nodes) {
            return Ok(self.missing);
        }
        Err(FailureKind::NoMajority {
            what: what.to_owned(),
            have: self.have.len() as u64,
            nodes: self.nodes as u64,
            missing: self.missing,
        }
        .into())
    }
}

/// Whether a failure is a refusal by the peer, rather than a missing response.
pub(super) fn is_answer(failure: &Failure) -> bool {
    !matches!(
        failure.code(),
        Code::Unavailable | Code::Timeout | Code::OutcomeUnknown
    )
}

/// Awaits `answer` while probing with `is_responsive` after every `pause`. Returns `None` once a probe fails.
async fn while_responsive<T, H: Future<Output = bool>>(
    answer: impl Future<Output = T>,
    is_responsive: impl Fn() -> H,
    pause: Duration,
) -> Option<T> {
    let silent = async {
        tokio::time::sleep(pause).await;
        while is_responsive().await {
            tokio::time::sleep(pause).await;
        }
    };
    tokio::select! {
        answer = answer => Some(answer),
        () = silent => None,
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn who_is_slow_is_waited_for_and_who_is_silent_is_not() {
        const PAUSE: Duration = Duration::from_millis(1);
        let looks = Cell::new(0);
        let is_responsive = || {
            looks.set(looks.get() + 1);
            std::future::ready(true)
        };
        let slow = async {
            while looks.get() < 5 {
                tokio::task::yield_now().await;
            }
            "done"
        };
        assert_eq!(
            while_responsive(slow, is_responsive, PAUSE).await,
            Some("done")
        );
        let silent = std::future::pending::<()>();
        assert_eq!(
            while_responsive(silent, || std::future::ready(false), PAUSE).await,
            None
        );
    }

    #[test]
    fn half_of_the_nodes_are_no_majority() {
        let asked = |nodes, have| BroadcastResult {
            nodes,
            have: (1..=have).map(NodeId).collect(),
            missing: vec!["n3: no answer".into()],
        };
        let refused = asked(4, 2).by_a_majority("plugin p").unwrap_err();
        assert_eq!(
            refused.to_string(),
            "plugin p is on 2 of 4 nodes, a majority is needed: n3: no answer"
        );
        let missing = asked(3, 2).by_a_majority("plugin p").unwrap();
        assert_eq!(missing, ["n3: no answer"]);
    }
}
