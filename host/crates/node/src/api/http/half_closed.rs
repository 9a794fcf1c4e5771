//! Supports half-closed connections. Only a write shows whether such a client is still waiting for its response.
//!
//! EOF is therefore deferred while a request is in progress, but only briefly unless data is written. Otherwise,
//! disconnected clients would hold their slots until their requests time out.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::http::HeaderMap;
use coracle_client::header;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Sleep, sleep};

use crate::api::admission::clients::Client;

/// How long EOF is deferred without a write: twice the default request timeout.
const GRACE: Duration = Duration::from_secs(10);

/// The maximum number of deferred EOFs. Few clients half-close, and a mass disconnect should not waste work.
const MAX_DEFERRED_EOFS: usize = 32;
static HALF_CLOSED_SLOTS: Semaphore = Semaphore::const_new(MAX_DEFERRED_EOFS);

/// Whether the connection's current request has asked to be aborted at EOF.
#[derive(Clone, Default)]
pub(super) struct AbortOnClose(Arc<AtomicBool>);

impl AbortOnClose {
    pub(super) fn begin_request(&self, headers: &HeaderMap) {
        let value = headers.get(header::ABORT_ON_CLOSE);
        let is_wanted = value.is_some_and(|value| value == "true");
        self.0.store(is_wanted, Ordering::Relaxed);
    }

    fn is_wanted(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

pub(super) struct HalfClosed<S> {
    stream: S,
    client: Arc<Client>,
    abort: AbortOnClose,
    /// The grace timer, started at EOF and reset by each write.
    grace: Option<(Pin<Box<Sleep>>, SemaphorePermit<'static>)>,
}

impl<S> HalfClosed<S> {
    pub(super) fn new(stream: S, client: Arc<Client>, abort: AbortOnClose) -> Self {
        Self {
            stream,
            client,
            abort,
            grace: None,
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for HalfClosed<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (this, remaining_before) = (self.get_mut(), buffer.remaining());
        let read = ready!(Pin::new(&mut this.stream).poll_read(context, buffer));
        // A successful read of zero bytes is EOF. Only an EOF during a request is deferred.
        if read.is_err()
            || buffer.remaining() < remaining_before
            || !this.client.has_active_request()
            || this.abort.is_wanted()
        {
            return Poll::Ready(read);
        }
        this.client.record_hang_up();
        if this.grace.is_none() {
            let permit = HALF_CLOSED_SLOTS.try_acquire().ok();
            this.grace = permit.map(|permit| (Box::pin(sleep(GRACE)), permit));
        }
        match &mut this.grace {
            Some((grace, _)) => grace.as_mut().poll(context).map(Ok),
            None => Poll::Ready(Ok(())),
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for HalfClosed<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let wrote = ready!(Pin::new(&mut self.stream).poll_write(context, bytes));
        if let Some((grace, _)) = &mut self.grace {
            grace.as_mut().reset(tokio::time::Instant::now() + GRACE);
        }
        Poll::Ready(wrote)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
