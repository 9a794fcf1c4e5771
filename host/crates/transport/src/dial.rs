//! Connects to a node by racing its addresses.
//!
//! The *hello* is the handshake message that starts a connection between nodes.

use std::net::SocketAddr;
use std::time::Duration;

use coracle_proto::NodeId;
use quinn::{ClientConfig, ConnectError, Connection, ConnectionError, Endpoint};
use tokio::task::JoinSet;

use crate::address::Address;
use crate::failure::PeerFailure;
use crate::hello::{HelloError, PeerHello};
use crate::limits::DIAL_STAGGER;
use crate::quic::{self, close};
use crate::shared::Shared;
use crate::tls::SERVER_NAME;

/// A connection to a node whose certificate has been checked.
pub(crate) struct DialedConnection {
    pub(crate) connection: Connection,
    pub(crate) greeted: PeerHello,
    /// The address that connected.
    pub(crate) address: Address,
}

/// Dials a node and exchanges hellos.
pub(crate) async fn dial(
    shared: &Shared,
    node: NodeId,
    addresses: Vec<Address>,
    alpn: &'static [u8],
) -> Result<DialedConnection, PeerFailure> {
    let dialer = Dialer {
        config: quic::client(&shared.tls(), &shared.limits, node, alpn)
            .map_err(PeerFailure::network)?,
        endpoint: shared
            .endpoint()
            .ok_or_else(|| PeerFailure::network(ConnectError::EndpointStopping))?,
        limit: shared.limits.dial_timeout,
    };
    let attempts = addresses
        .into_iter()
        .map(|address| dialer.clone().connect_to(address));
    // Send the hello only on the winning connection, because the peer would treat a second one as its replacement.
    let (connection, address) = race(attempts.collect()).await?;
    let greeted = tokio::time::timeout(dialer.limit, greet(shared, node, &connection)).await;
    Ok(DialedConnection {
        greeted: greeted.unwrap_or(Err(PeerFailure::Timeout(dialer.limit)))?,
        connection,
        address,
    })
}

#[derive(Clone)]
struct Dialer {
    endpoint: Endpoint,
    config: ClientConfig,
    limit: Duration,
}

impl Dialer {
    async fn connect_to(self, address: Address) -> Result<(Connection, Address), PeerFailure> {
        let local = self.endpoint.local_addr().map_err(PeerFailure::network)?;
        let mut found = address.resolve().await.map_err(PeerFailure::network)?;
        let is_dual_stack = local.is_ipv6() && local.ip().is_unspecified();
        found.retain(|other| is_dual_stack || other.is_ipv4() == local.is_ipv4());
        if found.is_empty() {
            return Err(PeerFailure::network(format!(
                "{address} uses another address family than this node's listen address {local}; listen on [::] to \
                 use both IPv4 and IPv6"
            )));
        }
        let attempts = found
            .into_iter()
            .map(|address| self.clone().handshake(address));
        Ok((race(attempts.collect()).await?, address))
    }

    async fn handshake(self, address: SocketAddr) -> Result<Connection, PeerFailure> {
        let connecting = self
            .endpoint
            .connect_with(self.config, address, SERVER_NAME)
            .map_err(|error| PeerFailure::network(format!("cannot dial: {error}")))?;
        let connected = tokio::time::timeout(self.limit, connecting).await;
        Ok(connected.map_err(|_| PeerFailure::Timeout(self.limit))??)
    }
}

/// Runs staggered attempts (RFC 8305). Returns the earliest success, or the error of the first attempt if all fail.
async fn race<T: Send + 'static>(
    attempts: Vec<impl Future<Output = Result<T, PeerFailure>> + Send + 'static>,
) -> Result<T, PeerFailure> {
    let mut running = JoinSet::new();
    for (position, attempt) in (0..).zip(attempts) {
        running.spawn(async move {
            if position > 0 {
                tokio::time::sleep(DIAL_STAGGER * position).await;
            }
            (position, attempt.await)
        });
    }
    let mut failure = PeerFailure::network("no address is known");
    while let Some(ended) = running.join_next().await {
        match ended.map_err(PeerFailure::network)? {
            (_, Ok(won)) => return Ok(won),
            (0, Err(first)) => failure = first,
            (_, Err(_)) => {}
        }
    }
    Err(failure)
}

async fn greet(
    shared: &Shared,
    node: NodeId,
    connection: &Connection,
) -> Result<PeerHello, PeerFailure> {
    let greeted = shared
        .hello
        .greet(connection, node)
        .await
        .and_then(|greeted| {
            greeted.hello.check_features(&shared.required.borrow())?;
            if let Some(time) = greeted.hello.time {
                shared.limits.calendar.report_peer_time(time);
            }
            Ok(greeted)
        });
    greeted.map_err(|error| {
        if error.is_refusal() {
            quic::close_connection(connection, close::REFUSED, &error.to_string());
        }
        failure(connection, error)
    })
}

/// Converts a hello error, preferring the peer's close reason to the resulting stream error.
fn failure(connection: &Connection, error: HelloError) -> PeerFailure {
    match connection.close_reason() {
        Some(reason @ ConnectionError::ApplicationClosed(_)) => return reason.into(),
        Some(reason @ ConnectionError::ConnectionClosed(_)) => return reason.into(),
        _ => {}
    }
    match error {
        HelloError::Versions(mismatch) => mismatch.into(),
        HelloError::Release(mismatch) => mismatch.into(),
        HelloError::ForeignCluster { .. } | HelloError::OtherNode { .. } => {
            PeerFailure::identity(error)
        }
        HelloError::Connection(error) => error.into(),
        other => PeerFailure::network(other),
    }
}
