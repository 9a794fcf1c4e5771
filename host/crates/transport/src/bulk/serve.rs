//! The responding side of a bulk transfer.
//!
//! A *bulk transfer* sends a large file, such as a snapshot or plugin, over a dedicated connection.

use std::sync::Arc;

use bytes::Bytes;
use coracle_proto::NodeId;
use quinn::{RecvStream, SendStream};
use tokio::sync::oneshot;

use crate::frame;
use crate::inbound::PeerConnection;
use crate::limits::MAX_BULK_HEADER_BYTES;
use crate::shared::Shared;

use super::data::{OutgoingTransfer, SendError};
use super::initiator::{check_header, read_number};
use super::reader::Start;
use super::{
    BUSY, BulkError, BulkReader, BulkSource, FETCH, GO, OK, REFUSED, SEND, lost, with_stall_timeout,
};

/// Serves transfers until the connection closes. There is usually only one.
pub(crate) async fn serve_all(shared: &Arc<Shared>, peer: &PeerConnection) {
    let from = peer.node;
    while let Ok((mut send, recv)) = peer.connection.accept_bi().await {
        let shared = Arc::clone(shared);
        tokio::spawn(async move {
            if let Err(error) = serve(&shared, from, &mut send, recv).await {
                tracing::warn!(peer = %from, "bulk transfer failed: {error}");
            }
            // The initiator closes the connection once it has read everything.
            let _ = send.finish();
            let _ = send.stopped().await;
        });
    }
}

async fn serve(
    shared: &Arc<Shared>,
    from: NodeId,
    send: &mut SendStream,
    mut recv: RecvStream,
) -> Result<(), BulkError> {
    let limit = shared.limits.bulk_stall_timeout;
    let mut kind = [0];
    with_stall_timeout(limit, recv.read_exact(&mut kind)).await?;
    let header = with_stall_timeout(limit, frame::read(&mut recv, MAX_BULK_HEADER_BYTES)).await?;
    let Ok(_slot) = shared.inbound_bulk_slots.try_acquire() else {
        return reply(shared, send, BUSY, Bytes::new()).await;
    };
    match kind[0] {
        SEND => {
            let length = read_number(limit, &mut recv).await?;
            let (answer, start_offset) = oneshot::channel();
            let reader = BulkReader::new(shared, from, recv, length, Start::Answered(answer));
            let mut answer = shared.handler.bulk(from, header, reader);
            // The handler either replies without reading the data, or first chooses the offset at which to start.
            let answer = tokio::select! {
                biased;
                answer = &mut answer => answer,
                Ok(offset) = start_offset => {
                    let go = [&[GO][..], &offset.to_le_bytes()].concat();
                    with_stall_timeout(limit, send.write_all(&go)).await?;
                    answer.await
                }
            };
            match answer {
                Ok(answer) => {
                    check_header("reply", &answer)?;
                    reply(shared, send, OK, answer).await
                }
                Err(reason) => refuse(shared, send, reason).await,
            }
        }
        FETCH => match shared.handler.bulk_fetch(from, header).await {
            Ok(source) => serve_fetch(shared, from, send, recv, source).await,
            Err(reason) => refuse(shared, send, reason).await,
        },
        other => Err(lost(format!("unknown transfer kind {other}"))),
    }
}

/// Sends the data that the peer fetches.
async fn serve_fetch(
    shared: &Shared,
    from: NodeId,
    send: &mut SendStream,
    mut recv: RecvStream,
    source: Box<dyn BulkSource>,
) -> Result<(), BulkError> {
    let limit = shared.limits.bulk_stall_timeout;
    let length = source.length();
    with_stall_timeout(limit, send.write_all(&[OK])).await?;
    let description = source.description();
    check_header("description", &description)?;
    with_stall_timeout(limit, frame::write(send, description)).await?;
    with_stall_timeout(limit, send.write_all(&length.to_le_bytes())).await?;
    let offset = read_number(shared.limits.bulk_reply_timeout, &mut recv).await?;
    if offset > length {
        return Err(lost(format!(
            "the requested resume offset {offset} is past the end of the data"
        )));
    }
    let sending = OutgoingTransfer::new(shared, from, send);
    match sending.run(source, offset, &mut |_| {}).await {
        Ok(()) => Ok(()),
        Err(SendError::Stopped) => Err(lost("the peer cancelled the transfer")),
        Err(SendError::Failed(error)) => Err(error),
    }
}

async fn refuse(shared: &Shared, send: &mut SendStream, reason: String) -> Result<(), BulkError> {
    let end = reason.floor_char_boundary(MAX_BULK_HEADER_BYTES);
    let reason = Bytes::copy_from_slice(&reason.as_bytes()[..end]);
    reply(shared, send, REFUSED, reason).await
}

async fn reply(
    shared: &Shared,
    send: &mut SendStream,
    status: u8,
    body: Bytes,
) -> Result<(), BulkError> {
    let limit = shared.limits.bulk_stall_timeout;
    with_stall_timeout(limit, send.write_all(&[status])).await?;
    with_stall_timeout(limit, frame::write(send, body)).await
}
