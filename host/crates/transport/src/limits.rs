//! The fixed limits and timeouts of the transport.
//!
//! The first two releases are named after their commits: 461fb13, followed by 944e5cb. A *lane* is one ordered QUIC
//! stream of Raft messages to a peer. An *envelope* is a Raft message with its group, sender and recipient. The *hello*
//! is the handshake message that starts a connection between nodes.

use std::time::Duration;

use quinn::VarInt;

/// The maximum length of a host name, which leaves space for a scheme and port in the cluster directory.
pub(crate) const MAX_HOST_BYTES: usize = 240;
/// The maximum number of addresses tried per host name.
pub(crate) const MAX_RESOLVED_ADDRESSES: usize = 8;
/// The DNS lookup timeout. The C library tries its next server after five seconds.
pub(crate) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(12);
/// The delay between connection attempts to successive addresses of a peer.
pub(crate) const DIAL_STAGGER: Duration = Duration::from_millis(100);
/// The maximum size of a frame on a lane.
pub const MAX_FRAME_BYTES: usize = 16 << 20;
/// The maximum number of envelopes per frame. An envelope can be as small as one byte.
pub const MAX_BATCH_ENVELOPES: usize = 1 << 16;
/// The maximum memory for one frame, covering the uncompressed batch and its decoded envelopes. A few bytes can decode
/// to many elements. Frames built by a lane never exceed this limit (see `codec/write.rs`).
pub const MAX_BATCH_MEMORY_BYTES: usize = MEMORY_PER_WEIGHT * MAX_FRAME_BYTES;
/// The maximum bytes of memory per byte of [`weight`](crate::codec::weight).
pub(crate) const MEMORY_PER_WEIGHT: usize = 4;
/// The maximum body size of a request or reply.
pub const MAX_REQUEST_BYTES: usize = 16 << 20;
/// The maximum size of a bulk transfer's header or reply.
pub const MAX_BULK_HEADER_BYTES: usize = 64 << 10;
/// Append lanes per peer; groups are spread over them by id.
pub const APPEND_LANES: u8 = 4;
/// The maximum number of concurrent requests from one peer.
pub const MAX_INBOUND_REQUESTS: usize = 1024;
/// The maximum total body size of one peer's concurrent requests.
pub const MAX_INBOUND_REQUEST_BYTES: usize = 64 << 20;
/// The maximum number of bulk transfers served concurrently, across all peers.
pub const MAX_INBOUND_BULK: usize = 8;
/// The maximum number of concurrent bulk transfers initiated by this node.
pub const MAX_OUTBOUND_BULK: usize = 8;
/// The maximum number of open incoming connections.
pub const MAX_INBOUND_CONNECTIONS: usize = 512;
/// The maximum bytes of control envelopes buffered for a disconnected peer. The newest are kept.
pub const HELD_CONTROL_BYTES: usize = 64 << 10;
/// The maximum number of engine epochs that a node may run.
pub const MAX_EPOCHS: usize = 64;
/// The maximum size of a join request or reply.
pub const MAX_JOIN_BYTES: usize = 64 << 10;
/// The maximum number of joins handled concurrently.
pub const MAX_INBOUND_JOINS: usize = 8;
/// The burst size of the join rate limit, which refills by one per [`JOIN_INTERVAL`].
pub const JOIN_BURST: u32 = 32;
/// The refill interval of [`JOIN_BURST`]. It only limits load, since ticket secrets are too long to guess.
pub const JOIN_INTERVAL: Duration = Duration::from_millis(100);

/// The maximum size of a hello.
pub(crate) const MAX_HELLO_BYTES: usize = 1024;
/// The target size of an append frame.
pub(crate) const APPEND_FRAME_BYTES: usize = 1 << 20;
/// The maximum size of one read from a stream, so that buffers grow only as data arrives.
pub(crate) const READ_CHUNK_BYTES: usize = 256 << 10;
/// The maximum chunk size of a bulk transfer.
pub(crate) const BULK_CHUNK_BYTES: usize = 256 << 10;
/// The minimum chunk size of a throttled transfer.
pub(crate) const MIN_BULK_CHUNK_BYTES: usize = 4 << 10;
/// The minimum bulk rate in bytes per second. A slower transfer would look stalled.
pub const MIN_BULK_RATE: u64 = 16 << 10;
/// The number of open connections above which new clients must pass QUIC address validation.
pub(crate) const VALIDATE_ADDRESS_ABOVE: usize = 64;
/// The maximum number of handshakes waiting to be accepted.
pub(crate) const MAX_INCOMING: usize = 128;
/// The maximum bytes buffered per waiting handshake.
pub(crate) const INCOMING_BUFFER_BYTES: u64 = 64 << 10;
/// The maximum number of unidirectional streams per connection: the lanes plus some headroom.
pub(crate) const MAX_UNI_STREAMS: VarInt = VarInt::from_u32(8);
/// The initial limit on bidirectional streams per connection.
pub(crate) const MAX_BI_STREAMS: VarInt = VarInt::from_u32(256);
/// The limit on bidirectional streams for an admitted peer. It exceeds the request limit, because stream credit is
/// returned an eighth at a time.
pub(crate) const MAX_REQUEST_STREAMS: VarInt =
    VarInt::from_u32(MAX_INBOUND_REQUESTS as u32 * 5 / 4);
/// The receive window of a stream.
pub(crate) const STREAM_WINDOW_BYTES: VarInt = VarInt::from_u32(4 << 20);
/// The receive window of a connection.
pub(crate) const CONNECTION_WINDOW_BYTES: VarInt = VarInt::from_u32(16 << 20);
/// The send window of a Raft connection, which also bounds its queueing delay.
pub(crate) const RAFT_SEND_WINDOW_BYTES: u64 = 4 << 20;
/// The send window of a bulk connection.
pub(crate) const BULK_SEND_WINDOW_BYTES: u64 = 16 << 20;
/// The requested size of the socket's send and receive buffers. The kernel may grant less.
pub(crate) const SOCKET_BUFFER_BYTES: usize = 4 << 20;

/// The minimum failure detection time. With less, packet loss would look like peer failure.
pub(crate) const MIN_DETECTION: Duration = Duration::from_millis(500);
/// The timeout from the first packet of an incoming connection to its hello.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for reading the body of an incoming request.
pub(crate) const REQUEST_READ_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for reading a join request on an established connection.
pub(crate) const JOIN_READ_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for the reply to a join, which requires consensus.
pub(crate) const JOIN_ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum wait for a join reply to be acknowledged before closing the connection.
pub(crate) const JOIN_LINGER: Duration = Duration::from_secs(2);
/// The initial backoff after a failed connection attempt.
pub(crate) const MIN_BACKOFF: Duration = Duration::from_millis(20);
/// The timeout for flushing queued messages at shutdown.
pub(crate) const FLUSH_TIMEOUT: Duration = Duration::from_millis(500);
/// The timeout for notifying peers at shutdown.
pub(crate) const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The polling interval while waiting for the socket to close at shutdown.
pub(crate) const RELEASE_POLL: Duration = Duration::from_millis(1);
/// The number of packets that a peer may receive without acknowledging. Smaller than the initial congestion window.
pub(crate) const UNACKNOWLEDGED_PACKETS: VarInt = VarInt::from_u32(7);
/// The maximum time that a peer may delay an acknowledgement.
pub(crate) const ACKNOWLEDGE_WITHIN: Duration = Duration::from_millis(5);
/// How long a joining node waits for evidence that the server does not run 461fb13.
pub(crate) const JOIN_RELEASE_WAIT: Duration = Duration::from_millis(500);
pub(crate) const JOIN_RELEASE_POLL: Duration = Duration::from_millis(5);
/// The number of connections tried before concluding that a server runs 461fb13, to allow for packet loss.
pub(crate) const JOIN_RELEASE_TRIES: usize = 3;
