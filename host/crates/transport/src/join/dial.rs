//! The client side of a join.
//!
//! The first two releases are named after their commits: 461fb13, followed by 944e5cb.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use bytes::Bytes;
use quinn::{Connection, ConnectionError, Endpoint};

use crate::config::TransportOptions;
use crate::frame;
use crate::limits::{
    CLOSE_TIMEOUT, HANDSHAKE_TIMEOUT, JOIN_ANSWER_TIMEOUT, JOIN_RELEASE_POLL, JOIN_RELEASE_TRIES,
    JOIN_RELEASE_WAIT, MAX_JOIN_BYTES,
};
use crate::quic::{self, close};
use crate::tls::SERVER_NAME;

use super::pinned::{PinnedVerifier, Rejection};
use super::{ANSWERED, BUSY, JOINS_DISABLED, JoinError, exporter, looks_outdated};

/// Sends a join request to `addr` and returns the reply. The server's certificate must be from the authority that
/// matches `ca_spki_pin` (see [`spki_pin`](crate::identity::spki_pin)). `request` builds the request from the
/// connection's TLS exporter secret.
pub async fn dial(
    addr: SocketAddr,
    ca_spki_pin: [u8; 32],
    request: impl FnOnce([u8; 32]) -> Bytes,
) -> Result<Bytes, JoinError> {
    let unreachable = |reason: String| JoinError::Unreachable { addr, reason };
    let local: SocketAddr = match addr {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let endpoint = Endpoint::client(local).map_err(|error| unreachable(error.to_string()))?;
    let result = connect_and_request(&endpoint, addr, ca_spki_pin, request).await;
    endpoint.close(close::DONE, b"done");
    // Wait for the close to be sent, or the server would keep the connection until it times out.
    let _ = tokio::time::timeout(CLOSE_TIMEOUT, endpoint.wait_idle()).await;
    result
}

async fn connect(
    endpoint: &Endpoint,
    addr: SocketAddr,
    pin: [u8; 32],
) -> Result<Connection, JoinError> {
    let unreachable = |reason: String| JoinError::Unreachable { addr, reason };
    let verifier = Arc::new(PinnedVerifier::new(pin));
    let crypto = Arc::clone(&verifier)
        .settings()
        .map_err(|error| unreachable(error.to_string()))?;
    let config = quic::anonymous(crypto, &TransportOptions::default())
        .map_err(|error| unreachable(error.to_string()))?;
    let connecting = endpoint
        .connect_with(config, addr, SERVER_NAME)
        .map_err(|error| unreachable(error.to_string()))?;
    match tokio::time::timeout(HANDSHAKE_TIMEOUT, connecting).await {
        Ok(Ok(connection)) => Ok(connection),
        Ok(Err(error)) => Err(refused(addr, &verifier, error)),
        Err(_) => Err(unreachable(format!(
            "timed out after {HANDSHAKE_TIMEOUT:?}"
        ))),
    }
}

/// Connects to `addr` unless it runs 461fb13, which would add a member that it cannot communicate with.
async fn connect_to_current(
    endpoint: &Endpoint,
    addr: SocketAddr,
    pin: [u8; 32],
) -> Result<Connection, JoinError> {
    for _ in 0..JOIN_RELEASE_TRIES {
        let connection = connect(endpoint, addr, pin).await?;
        let shown = async {
            while looks_outdated(&connection) {
                tokio::time::sleep(JOIN_RELEASE_POLL).await;
            }
        };
        let patience = JOIN_RELEASE_WAIT + connection.rtt();
        if tokio::time::timeout(patience, shown).await.is_ok() {
            return Ok(connection);
        }
        let words = JoinError::Outdated { addr }.to_string();
        quic::close_connection(&connection, close::REFUSED, &words);
    }
    Err(JoinError::Outdated { addr })
}

async fn connect_and_request(
    endpoint: &Endpoint,
    addr: SocketAddr,
    pin: [u8; 32],
    request: impl FnOnce([u8; 32]) -> Bytes,
) -> Result<Bytes, JoinError> {
    let connection = connect_to_current(endpoint, addr, pin).await?;
    let lost = |reason: &str| JoinError::Lost {
        addr,
        reason: reason.to_owned(),
    };
    let secret =
        exporter(&connection).ok_or_else(|| lost("cannot derive a secret from the TLS session"))?;
    let request = request(secret);
    if request.len() > MAX_JOIN_BYTES {
        let bytes = request.len();
        return Err(JoinError::TooLarge { bytes });
    }
    tokio::time::timeout(
        JOIN_ANSWER_TIMEOUT,
        send_request(&connection, addr, request),
    )
    .await
    .unwrap_or(Err(JoinError::Timeout {
        addr,
        after: JOIN_ANSWER_TIMEOUT,
    }))
}

/// Converts a handshake error, preferring the verifier's reason to the resulting TLS alert.
fn refused(addr: SocketAddr, verifier: &PinnedVerifier, error: ConnectionError) -> JoinError {
    match verifier.rejection() {
        Some(Rejection::OtherAuthority) => JoinError::WrongAuthority { addr },
        Some(Rejection::Invalid(reason)) => JoinError::Untrusted { addr, reason },
        None => JoinError::Unreachable {
            addr,
            reason: error.to_string(),
        },
    }
}

async fn send_request(
    connection: &Connection,
    addr: SocketAddr,
    request: Bytes,
) -> Result<Bytes, JoinError> {
    let lost = |error: &dyn std::fmt::Display| JoinError::Lost {
        addr,
        reason: match connection.close_reason() {
            Some(reason) => reason.to_string(),
            None => error.to_string(),
        },
    };
    let (mut send, mut recv) = connection.open_bi().await.map_err(|error| lost(&error))?;
    // The server may reply early and stop reading, so ignore write errors and read the status.
    let _ = frame::write(&mut send, request).await;
    let _ = send.finish();
    let mut status = [0];
    let read = recv.read_exact(&mut status).await;
    read.map_err(|error| lost(&error))?;
    match status[0] {
        ANSWERED => frame::read(&mut recv, MAX_JOIN_BYTES)
            .await
            .map_err(|error| lost(&error)),
        BUSY => Err(JoinError::Busy { addr }),
        JOINS_DISABLED => Err(JoinError::NotHere { addr }),
        other => Err(lost(&format!("reply has unknown status {other}"))),
    }
}
