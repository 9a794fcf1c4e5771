//! The tasks that write a peer's queued envelopes to its connection.
//!
//! A *lane* is one ordered QUIC stream of Raft messages to a peer. An *envelope* is a Raft message with its group,
//! sender and recipient.

use std::sync::Arc;

use bytes::BytesMut;
use coracle_proto::Envelope;
use quinn::{Connection, SendStream, WriteError};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::carry::{self, Carriable};
use crate::codec::{self, Compressor};
use crate::frame::{self, PREFIX_BYTES};
use crate::lane::{Lane, LaneQueue};
use crate::limits::{APPEND_FRAME_BYTES, FLUSH_TIMEOUT, MAX_FRAME_BYTES};
use crate::peer::{Peer, lanes};
use crate::shared::Shared;

/// First byte of a lane's stream.
pub(crate) const STREAM_ENVELOPES: u8 = 1;

/// Spawns one writer per lane. A writer exits when the connection closes, or after flushing once `stop` is set.
pub(crate) fn spawn_all(
    shared: &Arc<Shared>,
    peer: &Arc<Peer>,
    connection: &Connection,
    stop: &watch::Receiver<bool>,
) -> JoinSet<()> {
    let mut writers = JoinSet::new();
    for lane in lanes() {
        let (shared, peer) = (Arc::clone(shared), Arc::clone(peer));
        let (connection, stop) = (connection.clone(), stop.clone());
        writers.spawn(Carriable::new(Box::pin(async move {
            let frames = Frames::new(&shared);
            if let Err(error) = write_lane(frames, peer.queue(lane), lane, &connection, stop).await
            {
                // The peer's task reports the loss of the connection.
                tracing::debug!(%lane, "lane ended: {error}");
                connection.closed().await;
            }
        })));
    }
    writers
}

/// Waits until all writers have flushed.
pub(crate) async fn flushed(mut writers: JoinSet<()>) {
    while writers.join_next().await.is_some() {}
}

async fn write_lane(
    mut frames: Frames<'_>,
    queue: &LaneQueue,
    lane: Lane,
    connection: &Connection,
    mut stop: watch::Receiver<bool>,
) -> Result<(), WriteError> {
    let mut stream = connection.open_uni().await?;
    // Fails only if the stream is closed, which the next write reports.
    let _ = stream.set_priority(priority(lane));
    stream.write_all(&[STREAM_ENVELOPES]).await?;
    let target = frame_target(lane);
    loop {
        let batch = tokio::select! {
            batch = queue.take(target) => batch,
            _ = stop.wait_for(|stop| *stop) => break,
        };
        frames.write(&mut stream, &batch).await?;
    }
    let flush = async {
        loop {
            let batch = queue.take_now(target);
            if batch.is_empty() {
                break;
            }
            frames.write(&mut stream, &batch).await?;
        }
        stream.finish()?;
        // Ends when the peer has acknowledged everything, or the connection is gone.
        let _ = stream.stopped().await;
        Ok(())
    };
    tokio::time::timeout(FLUSH_TIMEOUT, flush)
        .await
        .unwrap_or(Ok(()))
}

/// Encodes one lane's batches as frames.
struct Frames<'a> {
    shared: &'a Shared,
    /// The compressor, or `None` if compression is disabled.
    compressor: Option<Compressor>,
}

impl<'a> Frames<'a> {
    fn new(shared: &'a Shared) -> Self {
        Self {
            shared,
            compressor: shared.limits.compress.then(Compressor::default),
        }
    }

    async fn write(
        &mut self,
        stream: &mut SendStream,
        batch: &[Envelope],
    ) -> Result<(), WriteError> {
        let counters = &self.shared.counters;
        let size: usize = batch.iter().map(codec::weight).sum();
        carry::spend(size).await;
        let mut body = BytesMut::with_capacity(PREFIX_BYTES + codec::BATCH_OVERHEAD + size);
        body.extend_from_slice(&[0; PREFIX_BYTES]);
        codec::encode_into(batch, &mut body);
        let mut frame = self.compressed(body);
        let prefix = frame::prefix(frame.len() - PREFIX_BYTES);
        frame[..PREFIX_BYTES].copy_from_slice(&prefix);
        let bytes = frame.len();
        stream.write_chunk(frame.freeze()).await?;
        counters.frames_sent.increment();
        counters.envelopes_sent.add(batch.len());
        counters.bytes_sent.add(bytes);
        Ok(())
    }

    /// Compresses the frame's batch if the saving is worthwhile.
    fn compressed(&mut self, frame: BytesMut) -> BytesMut {
        let Some(compressor) = &mut self.compressor else {
            return frame;
        };
        let mut packed = BytesMut::new();
        packed.extend_from_slice(&[0; PREFIX_BYTES]);
        if !compressor.pack(&frame[PREFIX_BYTES..], &mut packed) {
            return frame;
        }
        let saved = frame.len() - packed.len();
        self.shared.counters.bytes_saved.add(saved);
        packed
    }
}

/// Returns a lane's target frame size. The control lane sends its whole queue as one frame.
fn frame_target(lane: Lane) -> usize {
    match lane {
        Lane::Control => MAX_FRAME_BYTES,
        Lane::Append(_) => APPEND_FRAME_BYTES,
    }
}

fn priority(lane: Lane) -> i32 {
    match lane {
        Lane::Control => 20,
        Lane::Append(_) => 10,
    }
}
