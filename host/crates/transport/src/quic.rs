//! The socket and the settings of QUIC: one endpoint that both listens and dials.

use std::net::SocketAddr;
use std::sync::Arc;

use coracle_proto::NodeId;
use quinn::congestion::CubicConfig;
use quinn::crypto::rustls::QuicClientConfig;
use quinn::{
    AckFrequencyConfig, ClientConfig, Endpoint, EndpointConfig, IdleTimeout, ServerConfig,
    TransportConfig, VarInt,
};
use socket2::{Domain, Protocol, Socket, Type};

use crate::carry::CarryingRuntime;
use crate::config::{TransportError, TransportOptions};
use crate::handler::Refusal;
use crate::limits::{
    ACKNOWLEDGE_WITHIN, BULK_SEND_WINDOW_BYTES, CONNECTION_WINDOW_BYTES, INCOMING_BUFFER_BYTES,
    MAX_BI_STREAMS, MAX_INCOMING, MAX_UNI_STREAMS, RAFT_SEND_WINDOW_BYTES, SOCKET_BUFFER_BYTES,
    STREAM_WINDOW_BYTES, UNACKNOWLEDGED_PACKETS,
};
use crate::tls::{ALPN_BULK, Tls};

/// Codes that say why one side closed a connection. Peers act on the code; the reason phrase beside
/// it is for people. A code is never given another meaning, and one that a node does not know is
/// reported with its phrase.
pub(crate) mod close {
    use quinn::VarInt;

    pub(crate) const DONE: VarInt = VarInt::from_u32(0);
    pub(crate) const SHUTDOWN: VarInt = VarInt::from_u32(1);
    pub(crate) const REFUSED: VarInt = VarInt::from_u32(2);
    pub(crate) const MALFORMED: VarInt = VarInt::from_u32(3);
    pub(crate) const SPOOFED: VarInt = VarInt::from_u32(4);
    pub(crate) const SUPERSEDED: VarInt = VarInt::from_u32(5);
    pub(crate) const STALE: VarInt = VarInt::from_u32(6);
    pub(crate) const REMOVED: VarInt = VarInt::from_u32(7);
    pub(crate) const IDENTITY: VarInt = VarInt::from_u32(8);
    pub(crate) const UNKNOWN_NODE: VarInt = VarInt::from_u32(9);
}

/// Opens the endpoint that both listens and dials.
pub(crate) fn endpoint(
    listen: SocketAddr,
    tls: &Tls,
    limits: &TransportOptions,
) -> Result<Endpoint, TransportError> {
    let server = server(tls, limits)?;
    let open = || {
        let socket = socket(listen)?;
        let endpoint = EndpointConfig::default();
        Endpoint::new(endpoint, Some(server), socket, Arc::new(CarryingRuntime))
    };
    open().map_err(|source| TransportError::Listen { listen, source })
}

/// Settings for listening.
pub(crate) fn server(tls: &Tls, limits: &TransportOptions) -> Result<ServerConfig, TransportError> {
    let mut server = ServerConfig::with_crypto(Arc::new(tls.server()?));
    server
        .transport_config(Arc::new(transport(limits, RAFT_SEND_WINDOW_BYTES)?))
        .migration(false)
        .max_incoming(MAX_INCOMING)
        .incoming_buffer_size(INCOMING_BUFFER_BYTES)
        .incoming_buffer_size_total(INCOMING_BUFFER_BYTES * MAX_INCOMING as u64);
    Ok(server)
}

fn socket(listen: SocketAddr) -> std::io::Result<std::net::UdpSocket> {
    let socket = Socket::new(
        Domain::for_address(listen),
        Type::DGRAM,
        Some(Protocol::UDP),
    )?;
    // Larger buffers reduce loss at high rates. A refusal affects only performance.
    let _refused = socket.set_recv_buffer_size(SOCKET_BUFFER_BYTES);
    let _refused = socket.set_send_buffer_size(SOCKET_BUFFER_BYTES);
    // macOS refuses an excessive size. Linux silently caps it, and reports twice the granted size.
    let granted = socket.recv_buffer_size()? / 2;
    if granted < SOCKET_BUFFER_BYTES {
        tracing::info!(
            granted,
            "the UDP receive buffer is small, so packets from other nodes may be lost under load: raise the limit \
             with `sysctl net.core.rmem_max={SOCKET_BUFFER_BYTES}`"
        );
    }
    if listen.is_ipv6() {
        // Request dual-stack explicitly, because the default depends on the system's settings.
        socket.set_only_v6(false)?;
    }
    socket.bind(&listen.into())?;
    Ok(socket.into())
}

/// Settings for dialling one node on one ALPN.
pub(crate) fn client(
    tls: &Tls,
    limits: &TransportOptions,
    expected: NodeId,
    alpn: &'static [u8],
) -> Result<ClientConfig, TransportError> {
    let send_window = if alpn == ALPN_BULK {
        BULK_SEND_WINDOW_BYTES
    } else {
        RAFT_SEND_WINDOW_BYTES
    };
    let mut config = ClientConfig::new(Arc::new(tls.client(expected, alpn)?));
    config.transport_config(Arc::new(transport(limits, send_window)?));
    Ok(config)
}

/// Settings for dialling without a certificate.
pub(crate) fn anonymous(
    crypto: QuicClientConfig,
    limits: &TransportOptions,
) -> Result<ClientConfig, TransportError> {
    let mut config = ClientConfig::new(Arc::new(crypto));
    config.transport_config(Arc::new(transport(limits, RAFT_SEND_WINDOW_BYTES)?));
    Ok(config)
}

fn transport(
    limits: &TransportOptions,
    send_window: u64,
) -> Result<TransportConfig, TransportError> {
    let idle = IdleTimeout::try_from(limits.idle_timeout).map_err(|error| TransportError::Tls {
        reason: format!("idle timeout {:?}: {error}", limits.idle_timeout),
    })?;
    // Messages go one way on a connection, so each acknowledgement is a packet of its own and wakes a thread.
    let mut acknowledgements = AckFrequencyConfig::default();
    acknowledgements
        .ack_eliciting_threshold(UNACKNOWLEDGED_PACKETS)
        .max_ack_delay(Some(ACKNOWLEDGE_WITHIN));
    let mut config = TransportConfig::default();
    config
        .ack_frequency_config(Some(acknowledgements))
        .max_idle_timeout(Some(idle))
        .keep_alive_interval(Some(limits.keep_alive_interval))
        .initial_rtt(limits.initial_rtt)
        .congestion_controller_factory(Arc::new(CubicConfig::default()))
        .max_concurrent_uni_streams(MAX_UNI_STREAMS)
        .max_concurrent_bidi_streams(MAX_BI_STREAMS)
        .stream_receive_window(STREAM_WINDOW_BYTES)
        .receive_window(CONNECTION_WINDOW_BYTES)
        .send_window(send_window)
        .datagram_receive_buffer_size(None)
        .datagram_send_buffer_size(0);
    Ok(config)
}

/// Closes a non-member's connection with the code for `refusal`.
pub(crate) fn reject_connection(connection: &quinn::Connection, node: NodeId, refusal: Refusal) {
    let code = match refusal {
        Refusal::Removed => close::REMOVED,
        Refusal::Unknown => close::UNKNOWN_NODE,
    };
    close_connection(connection, code, &format!("{node} {refusal}"));
}

/// Closes with a reason that fits in a packet.
pub(crate) fn close_connection(connection: &quinn::Connection, code: VarInt, reason: &str) {
    const MAX_REASON_BYTES: usize = 512;
    let end = reason.floor_char_boundary(MAX_REASON_BYTES);
    connection.close(code, &reason.as_bytes()[..end]);
}
