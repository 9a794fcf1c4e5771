//! Tracks backpressure on a multiplexed connection.
//!
//! Unread responses accumulate in the connection, where no single request can account for them. While writes are
//! blocked, the connection therefore counts as idle and is charged its maximum buffer size.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::api::admission::clients::Client;

/// The maximum number of concurrent requests per connection.
pub(super) const MAX_REQUESTS: u32 = 128;

/// The send buffer size per response.
pub(super) const SEND_BYTES: usize = 16 << 10;

/// The receive window of a connection.
pub(super) const RECEIVE_BYTES: u32 = 256 << 10;

/// The maximum response bytes buffered per connection.
const WAITING_BYTES: usize = MAX_REQUESTS as usize * SEND_BYTES;

pub(super) struct Shared<S> {
    stream: S,
    client: Arc<Client>,
    /// Whether writes are blocked.
    stuck: bool,
}

impl<S> Shared<S> {
    pub(super) fn new(stream: S, client: Arc<Client>) -> Self {
        Self {
            stream,
            client,
            stuck: false,
        }
    }

    fn note<T>(&mut self, wrote: Poll<T>) -> Poll<T> {
        match (wrote.is_pending(), self.stuck) {
            (true, false) => {
                self.client.set_write_blocked(true);
                self.client.hold(WAITING_BYTES);
            }
            (false, true) => {
                self.client.release(WAITING_BYTES);
                self.client.set_write_blocked(false);
            }
            _ => {}
        }
        self.stuck = wrote.is_pending();
        wrote
    }
}

impl<S> Drop for Shared<S> {
    fn drop(&mut self) {
        if self.stuck {
            self.client.release(WAITING_BYTES);
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Shared<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Shared<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let wrote = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.note(wrote)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(context);
        self.note(flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
