//! The read and write halves of a native connection. Both are cancel safe, and charge their buffers to the client.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use bytes::{Buf as _, Bytes, BytesMut};
use coracle_client::Code;
use coracle_client::wire::{Head, PREFACE, Response};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use crate::api::ApiError;
use crate::api::admission::clients::{BufferCharge, Client, PIECE_BYTES};

/// The minimum buffer space reserved for a read.
const READ_BYTES: usize = 8 << 10;

pub(super) struct Incoming<R> {
    from: R,
    buffer: BytesMut,
    /// The remaining bytes of an oversized frame, which are discarded.
    unwanted: usize,
    client: Arc<Client>,
    held: BufferCharge,
}

impl<R: AsyncRead + Unpin> Incoming<R> {
    pub(super) fn new(from: R, client: &Arc<Client>) -> Self {
        Self {
            from,
            buffer: BytesMut::new(),
            unwanted: 0,
            client: Arc::clone(client),
            held: BufferCharge::new(client, 0),
        }
    }

    pub(super) async fn preface(&mut self) -> io::Result<()> {
        let mut preface = [0; PREFACE.len()];
        self.from.read_exact(&mut preface).await?;
        (preface == PREFACE)
            .then_some(())
            .ok_or_else(|| io::ErrorKind::InvalidData.into())
    }

    pub(super) fn is_inside_a_frame(&self) -> bool {
        !self.buffer.is_empty()
    }

    /// Reads the next frame. Returns its id, and its bytes or an error if it exceeds `limit`.
    pub(super) async fn next(
        &mut self,
        limit: usize,
    ) -> io::Result<(u32, Result<Bytes, ApiError>)> {
        loop {
            let unwanted = self.unwanted.min(self.buffer.len());
            if unwanted > 0 {
                self.buffer.advance(unwanted);
                self.unwanted -= unwanted;
                self.release_buffer(0);
            }
            match Head::peek(&self.buffer) {
                Some(Head { length, id }) if length > limit => {
                    self.unwanted = Head::BYTES.saturating_add(length);
                    let detail = format!("the frame has {length} bytes, the limit is {limit}");
                    return Ok((id, Err(ApiError::new(Code::TooLarge, detail))));
                }
                Some(head) if let Some(frame) = head.take(&mut self.buffer) => {
                    self.release_buffer(head.length);
                    return Ok((head.id, Ok(frame)));
                }
                // The announced length is untrusted, so reserve at most one chunk.
                Some(head) => self
                    .buffer
                    .reserve((Head::BYTES + head.length - self.buffer.len()).min(PIECE_BYTES)),
                None => self.buffer.reserve(READ_BYTES),
            }
            match self.from.read_buf(&mut self.buffer).await? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                bytes => self.held.add(bytes),
            }
        }
    }

    /// Updates the client's charge, and shrinks the buffer after a large frame.
    fn release_buffer(&mut self, frame: usize) {
        if frame > PIECE_BYTES {
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        self.held = BufferCharge::new(&self.client, 0);
        self.held.add(self.buffer.len());
    }
}

pub(super) struct Outgoing<W> {
    to: W,
    /// The queued chunks. Small responses are coalesced.
    pieces: VecDeque<(Vec<u8>, BufferCharge)>,
    /// How much of the first piece is written.
    written: usize,
    bytes: usize,
    is_flushed: bool,
    client: Arc<Client>,
}

impl<W: AsyncWrite + Unpin> Outgoing<W> {
    pub(super) fn new(to: W, client: &Arc<Client>) -> Self {
        Self {
            to,
            pieces: VecDeque::new(),
            written: 0,
            bytes: 0,
            is_flushed: true,
            client: Arc::clone(client),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_done(&self) -> bool {
        self.is_flushed
    }

    pub(super) fn push(&mut self, id: u32, response: &Response) {
        let last = self
            .pieces
            .pop_back_if(|(piece, _)| piece.len() < PIECE_BYTES);
        let (mut piece, mut held) =
            last.unwrap_or_else(|| (Vec::new(), BufferCharge::new(&self.client, 0)));
        let before = piece.len();
        response.encode(id, &mut piece);
        self.bytes += piece.len() - before;
        held.add(piece.len() - before);
        self.pieces.push_back((piece, held));
        self.is_flushed = false;
    }

    /// Performs one write, or flushes if the queue is empty.
    pub(super) async fn write(&mut self) -> io::Result<()> {
        let Some((piece, _)) = self.pieces.front() else {
            self.to.flush().await?;
            self.is_flushed = true;
            return Ok(());
        };
        match self.to.write(&piece[self.written..]).await? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            bytes => self.written += bytes,
        }
        self.client.stop_idle_timer();
        if self.written == piece.len() {
            self.bytes -= std::mem::take(&mut self.written);
            self.pieces.pop_front();
        }
        Ok(())
    }

    pub(super) async fn finish(&mut self) -> io::Result<()> {
        while !self.is_done() {
            self.client.start_idle_timer();
            self.write().await?;
        }
        self.client.start_idle_timer();
        self.to.shutdown().await
    }
}
