//! The initiating side of a bulk transfer.
//!
//! A *bulk transfer* sends a large file, such as a snapshot or plugin, over a dedicated connection.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_proto::NodeId;
use quinn::{Connection, RecvStream, SendStream};
use tokio::sync::OwnedSemaphorePermit;

use crate::dial::{DialedConnection, dial};
use crate::frame;
use crate::limits::MAX_BULK_HEADER_BYTES;
use crate::quic::{self, close};
use crate::shared::Shared;
use crate::tls::ALPN_BULK;

use super::data::{OutgoingTransfer, SendError};
use super::reader::Start;
use super::{
    BUSY, BulkError, BulkReader, BulkSource, FETCH, GO, OK, Progress, REFUSED, SEND, lost,
    with_stall_timeout,
};

/// The minimum rate, in bytes per second, at which a peer is assumed to verify received data before it replies.
const MIN_VERIFY_RATE: u64 = 8 << 20;

/// A bulk connection with its stream.
struct BulkStream {
    guard: Guard,
    send: SendStream,
    recv: RecvStream,
}

/// Closes a bulk connection, and frees its slot, when dropped.
pub(super) struct Guard {
    connection: Connection,
    _slot: OwnedSemaphorePermit,
}

impl Drop for Guard {
    fn drop(&mut self) {
        quic::close_connection(&self.connection, close::DONE, "done");
    }
}

/// Sends data to a peer and returns its reply.
pub(crate) async fn send(
    shared: &Arc<Shared>,
    to: NodeId,
    header: Bytes,
    source: Box<dyn BulkSource>,
    mut progress: Box<dyn FnMut(Progress) + Send>,
) -> Result<Bytes, BulkError> {
    let limits = &shared.limits;
    let mut initiator = open_transfer(shared, to, SEND, header).await?;
    let length = source.length().to_le_bytes();
    with_stall_timeout(limits.bulk_stall_timeout, initiator.send.write_all(&length)).await?;
    let offset = match read_status(limits.bulk_reply_timeout, &mut initiator.recv).await? {
        GO => read_number(limits.bulk_stall_timeout, &mut initiator.recv).await?,
        // The peer replied without reading the data.
        status => return read_reply(shared, status, &mut initiator.recv).await,
    };
    if offset > source.length() {
        return Err(lost(format!(
            "the requested resume offset {offset} is past the end of the data"
        )));
    }
    let check_time = Duration::from_secs(source.length() / MIN_VERIFY_RATE);
    let sending = OutgoingTransfer::new(shared, to, &mut initiator.send);
    match sending.run(source, offset, &mut *progress).await {
        Ok(()) => {}
        // The peer stopped the transfer early. Its reply has the result.
        Err(SendError::Stopped) => {}
        Err(SendError::Failed(error)) => return Err(error),
    }
    let status = read_status(limits.bulk_reply_timeout + check_time, &mut initiator.recv).await?;
    read_reply(shared, status, &mut initiator.recv).await
}

/// Asks a peer for data.
pub(crate) async fn fetch(
    shared: &Arc<Shared>,
    from: NodeId,
    header: Bytes,
) -> Result<BulkReader, BulkError> {
    let limits = &shared.limits;
    let mut initiator = open_transfer(shared, from, FETCH, header).await?;
    let status = read_status(limits.bulk_reply_timeout, &mut initiator.recv).await?;
    if status != OK {
        read_reply(shared, status, &mut initiator.recv).await?;
    }
    let BulkStream {
        guard,
        send,
        mut recv,
    } = initiator;
    let description = frame::read(&mut recv, MAX_BULK_HEADER_BYTES);
    let description = with_stall_timeout(limits.bulk_stall_timeout, description).await?;
    let length = read_number(limits.bulk_stall_timeout, &mut recv).await?;
    let reader = BulkReader::new(shared, from, recv, length, Start::Asked(send));
    Ok(reader.fetched(description, guard))
}

async fn open_transfer(
    shared: &Shared,
    to: NodeId,
    kind: u8,
    header: Bytes,
) -> Result<BulkStream, BulkError> {
    check_header("header", &header)?;
    let peer = shared.peer(to).ok_or(BulkError::UnknownPeer)?;
    let slots = Arc::clone(&shared.outbound_bulk_slots);
    let slot = slots
        .try_acquire_owned()
        .map_err(|_| BulkError::Busy("this node"))?;
    let DialedConnection { connection, .. } = dial(shared, to, peer.dial_addresses(), ALPN_BULK)
        .await
        .map_err(|error| BulkError::NotConnected {
            reason: error.to_string(),
        })?;
    let guard = Guard {
        connection,
        _slot: slot,
    };
    let limit = shared.limits.bulk_stall_timeout;
    let (mut send, recv) = with_stall_timeout(limit, guard.connection.open_bi()).await?;
    with_stall_timeout(limit, send.write_all(&[kind])).await?;
    with_stall_timeout(limit, frame::write(&mut send, header)).await?;
    Ok(BulkStream { guard, send, recv })
}

async fn read_status(limit: Duration, recv: &mut RecvStream) -> Result<u8, BulkError> {
    let mut status = [0];
    with_stall_timeout(limit, recv.read_exact(&mut status)).await?;
    Ok(status[0])
}

/// Reads a length or offset, encoded as a little-endian `u64`.
pub(super) async fn read_number(limit: Duration, recv: &mut RecvStream) -> Result<u64, BulkError> {
    let mut number = [0; 8];
    with_stall_timeout(limit, recv.read_exact(&mut number)).await?;
    Ok(u64::from_le_bytes(number))
}

/// Reads the frame that follows a final status, and converts a refusal into an error.
async fn read_reply(
    shared: &Shared,
    status: u8,
    recv: &mut RecvStream,
) -> Result<Bytes, BulkError> {
    let reply = frame::read(recv, MAX_BULK_HEADER_BYTES);
    let reply = with_stall_timeout(shared.limits.bulk_stall_timeout, reply).await?;
    check_status(status, &reply)?;
    Ok(reply)
}

fn check_status(status: u8, reply: &[u8]) -> Result<(), BulkError> {
    match status {
        OK => Ok(()),
        REFUSED => Err(BulkError::Refused {
            reason: String::from_utf8_lossy(reply).into_owned(),
        }),
        BUSY => Err(BulkError::Busy("the peer")),
        other => Err(lost(format!("reply has unknown status {other}"))),
    }
}

pub(super) fn check_header(what: &'static str, bytes: &Bytes) -> Result<(), BulkError> {
    if bytes.len() > MAX_BULK_HEADER_BYTES {
        return Err(BulkError::TooLarge {
            what,
            bytes: bytes.len() as u64,
            limit: MAX_BULK_HEADER_BYTES as u64,
        });
    }
    Ok(())
}
