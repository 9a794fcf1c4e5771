//! The initiating side of a bulk transfer.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coracle_proto::NodeId;
use quinn::{Connection, RecvStream, SendStream};
use tokio::sync::OwnedSemaphorePermit;

use crate::dial::{Dialled, dial};
use crate::frame;
use crate::limits::MAX_BULK_HEADER_BYTES;
use crate::quic::{self, close};
use crate::shared::Shared;
use crate::tls::ALPN_BULK;

use super::data::{SendError, Sending};
use super::reader::Start;
use super::{
    BUSY, BulkError, BulkReader, BulkSource, FETCH, GO, OK, Progress, REFUSED, SEND, in_time, lost,
};

/// The minimum rate, in bytes per second, at which a peer is assumed to verify received data before it replies.
const LEAST_CHECK_RATE: u64 = 8 << 20;

/// A bulk connection with its stream.
struct Asking {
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
    let mut asking = ask(shared, to, SEND, header).await?;
    let length = source.length().to_le_bytes();
    in_time(limits.bulk_stall_timeout, asking.send.write_all(&length)).await?;
    let offset = match read_status(limits.bulk_reply_timeout, &mut asking.recv).await? {
        GO => read_number(limits.bulk_stall_timeout, &mut asking.recv).await?,
        // The peer replied without reading the data.
        status => return read_reply(shared, status, &mut asking.recv).await,
    };
    if offset > source.length() {
        return Err(lost(format!("the requested resume offset {offset} is past the end of the data")));
    }
    let check_time = Duration::from_secs(source.length() / LEAST_CHECK_RATE);
    let sending = Sending::new(shared, to, &mut asking.send);
    match sending.run(source, offset, &mut *progress).await {
        Ok(()) => {}
        // The peer stopped the transfer early. Its reply has the result.
        Err(SendError::Stopped) => {}
        Err(SendError::Failed(error)) => return Err(error),
    }
    let status = read_status(limits.bulk_reply_timeout + check_time, &mut asking.recv).await?;
    read_reply(shared, status, &mut asking.recv).await
}

/// Asks a peer for data.
pub(crate) async fn fetch(
    shared: &Arc<Shared>,
    from: NodeId,
    header: Bytes,
) -> Result<BulkReader, BulkError> {
    let limits = &shared.limits;
    let mut asking = ask(shared, from, FETCH, header).await?;
    let status = read_status(limits.bulk_reply_timeout, &mut asking.recv).await?;
    if status != OK {
        read_reply(shared, status, &mut asking.recv).await?;
    }
    let Asking {
        guard,
        send,
        mut recv,
    } = asking;
    let description = frame::read(&mut recv, MAX_BULK_HEADER_BYTES);
    let description = in_time(limits.bulk_stall_timeout, description).await?;
    let length = read_number(limits.bulk_stall_timeout, &mut recv).await?;
    let reader = BulkReader::new(shared, from, recv, length, Start::Asked(send));
    Ok(reader.fetched(description, guard))
}

async fn ask(shared: &Shared, to: NodeId, kind: u8, header: Bytes) -> Result<Asking, BulkError> {
    check_header("header", &header)?;
    let peer = shared.peer(to).ok_or(BulkError::UnknownPeer)?;
    let slots = Arc::clone(&shared.outbound_bulk_slots);
    let slot = slots
        .try_acquire_owned()
        .map_err(|_| BulkError::Busy("this node"))?;
    let Dialled { connection, .. } = dial(shared, to, peer.whereabouts(), ALPN_BULK)
        .await
        .map_err(|error| BulkError::NotConnected {
            reason: error.to_string(),
        })?;
    let guard = Guard {
        connection,
        _slot: slot,
    };
    let limit = shared.limits.bulk_stall_timeout;
    let (mut send, recv) = in_time(limit, guard.connection.open_bi()).await?;
    in_time(limit, send.write_all(&[kind])).await?;
    in_time(limit, frame::write(&mut send, header)).await?;
    Ok(Asking { guard, send, recv })
}

async fn read_status(limit: Duration, recv: &mut RecvStream) -> Result<u8, BulkError> {
    let mut status = [0];
    in_time(limit, recv.read_exact(&mut status)).await?;
    Ok(status[0])
}

/// Reads a length or offset, encoded as a little-endian `u64`.
pub(super) async fn read_number(limit: Duration, recv: &mut RecvStream) -> Result<u64, BulkError> {
    let mut number = [0; 8];
    in_time(limit, recv.read_exact(&mut number)).await?;
    Ok(u64::from_le_bytes(number))
}

/// Reads the frame that follows a final status, and converts a refusal into an error.
async fn read_reply(
    shared: &Shared,
    status: u8,
    recv: &mut RecvStream,
) -> Result<Bytes, BulkError> {
    let reply = frame::read(recv, MAX_BULK_HEADER_BYTES);
    let reply = in_time(shared.limits.bulk_stall_timeout, reply).await?;
    judge(status, &reply)?;
    Ok(reply)
}

fn judge(status: u8, reply: &[u8]) -> Result<(), BulkError> {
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
