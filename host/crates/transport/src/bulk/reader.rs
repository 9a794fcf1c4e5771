//! Receiving the data of a transfer.
//!
//! A *bulk transfer* sends a large file, such as a snapshot or plugin, over a dedicated connection.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use coracle_proto::NodeId;
use quinn::{ReadExactError, RecvStream, SendStream, VarInt};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::peer::Peer;
use crate::shared::Shared;

use super::chunk::{self, HEAD_BYTES};
use super::initiator::Guard;
use super::{BulkError, lost, with_stall_timeout};

/// Reads a transfer's data as it arrives. Dropping it early ends the transfer.
pub struct BulkReader {
    stream: RecvStream,
    length: u64,
    description: Bytes,
    /// The bytes received, including those before the resume offset.
    received: u64,
    start: Start,
    stall: Duration,
    shared: Arc<Shared>,
    peer: Option<Arc<Peer>>,
    /// Keeps the connection of a fetch open until the reader is dropped.
    _connection: Option<Guard>,
}

/// How the start offset is communicated to the sender.
pub(super) enum Start {
    /// The peer initiated the transfer, and the serving task waits for the offset.
    Answered(oneshot::Sender<u64>),
    /// This node initiated a fetch, and writes the offset to the stream.
    Asked(SendStream),
    /// The offset has been sent.
    Done,
}

impl BulkReader {
    pub(super) fn new(
        shared: &Arc<Shared>,
        from: NodeId,
        stream: RecvStream,
        length: u64,
        start: Start,
    ) -> Self {
        let peer = shared.peer(from);
        if let Some(peer) = &peer {
            peer.counters.bulk_received.transfers.increment();
        }
        Self {
            stream,
            length,
            description: Bytes::new(),
            received: 0,
            start,
            stall: shared.limits.bulk_stall_timeout,
            shared: Arc::clone(shared),
            peer,
            _connection: None,
        }
    }

    pub(super) fn fetched(mut self, description: Bytes, connection: Guard) -> Self {
        self.description = description;
        self._connection = Some(connection);
        self
    }

    /// Returns the length announced by the sender. It is untrusted, so check it before allocating.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Returns the sender's description of the data, which may be empty.
    pub fn description(&self) -> &Bytes {
        &self.description
    }

    /// Returns the bytes received, including those before the resume offset.
    pub fn received(&self) -> u64 {
        self.received
    }

    /// Resumes the transfer at `offset` instead of the beginning. May be called once, before the first `read`.
    pub async fn resume_at(&mut self, offset: u64) -> Result<(), BulkError> {
        if offset > self.length {
            return Err(BulkError::TooLarge {
                what: "offset",
                bytes: offset,
                limit: self.length,
            });
        }
        match std::mem::replace(&mut self.start, Start::Done) {
            Start::Answered(answer) => answer
                .send(offset)
                .map_err(|_| lost("the transfer has ended"))?,
            Start::Asked(mut stream) => {
                with_stall_timeout(self.stall, stream.write_all(&offset.to_le_bytes())).await?;
                let _ = stream.finish();
            }
            Start::Done => {
                return Err(lost(
                    "cannot set the resume offset after the transfer has begun",
                ));
            }
        }
        self.received = offset;
        Ok(())
    }

    /// Returns the next chunk, or `None` once the announced length has been received.
    pub async fn read(&mut self) -> Result<Option<Bytes>, BulkError> {
        if !matches!(self.start, Start::Done) {
            self.resume_at(0).await?;
        }
        if self.received == self.length {
            return Ok(None);
        }
        let began = Instant::now();
        let (data, wire) = self.read_chunk().await?;
        let count = data.len();
        self.received += count as u64;
        self.shared.counters.bulk_bytes_received.add(count);
        if let Some(peer) = &self.peer {
            peer.counters.bulk_received.chunk(count, wire, began);
        }
        Ok(Some(data))
    }

    /// The data of the next chunk, and how many bytes it took on the wire.
    async fn read_chunk(&mut self) -> Result<(Bytes, usize), BulkError> {
        let mut head = [0; HEAD_BYTES];
        self.read_exact(&mut head).await?;
        let head = chunk::Head::decode(head, self.length - self.received)?;
        let mut body = BytesMut::zeroed(head.coded);
        self.read_exact(&mut body).await?;
        let data = head.open(body.freeze())?;
        Ok((data, HEAD_BYTES + head.coded))
    }

    async fn read_exact(&mut self, buffer: &mut [u8]) -> Result<(), BulkError> {
        let read = tokio::time::timeout(self.stall, self.stream.read_exact(buffer)).await;
        match read {
            Ok(Ok(())) => Ok(()),
            Ok(Err(ReadExactError::FinishedEarly(_))) => Err(self.truncated()),
            Ok(Err(error)) => Err(lost(error)),
            Err(_) => Err(BulkError::Stalled(self.stall)),
        }
    }

    fn truncated(&self) -> BulkError {
        BulkError::Truncated {
            received: self.received,
            expected: self.length,
        }
    }

    /// Reads all the data. Fails if its length exceeds `limit`.
    pub async fn read_all(mut self, limit: usize) -> Result<Bytes, BulkError> {
        if self.length > limit as u64 {
            return Err(BulkError::TooLarge {
                what: "data",
                bytes: self.length,
                limit: limit as u64,
            });
        }
        let mut all = BytesMut::new();
        while let Some(chunk) = self.read().await? {
            all.extend_from_slice(&chunk);
        }
        Ok(all.freeze())
    }
}

impl Drop for BulkReader {
    fn drop(&mut self) {
        // Fails only if the stream has ended.
        let _ = self.stream.stop(VarInt::from_u32(0));
    }
}

impl fmt::Debug for BulkReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BulkReader({} of {} bytes)", self.received, self.length)
    }
}
