//! Body wrappers that track client idleness and buffered memory.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use bytes::Bytes;
use hyper::body::{Body as HttpBody, Frame, Incoming, SizeHint};

use crate::api::admission::GuardedBytes;
use crate::api::admission::clients::{BufferCharge, Client, PIECE_BYTES};

/// The body of a request.
pub(super) struct RequestBody {
    body: Incoming,
    held: BufferCharge,
}

impl RequestBody {
    pub(super) fn new(body: Incoming, client: &Arc<Client>) -> Self {
        let held = BufferCharge::new(client, 0);
        Self { body, held }
    }
}

impl HttpBody for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(context) else {
            self.held.client().start_idle_timer();
            return Poll::Pending;
        };
        self.held.client().stop_idle_timer();
        if let Some(data) = frame
            .as_ref()
            .and_then(|frame| frame.as_ref().ok()?.data_ref())
        {
            self.held.add(data.len());
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The body of a response.
pub(super) struct ResponseBody {
    body: Body,
    /// The unsent remainder of a large frame.
    rest: Bytes,
    held: BufferCharge,
}

impl ResponseBody {
    pub(super) fn new(body: Body, client: &Arc<Client>) -> Self {
        // A streaming body has nothing buffered yet.
        let held = BufferCharge::new(
            client,
            usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX),
        );
        let rest = Bytes::new();
        Self { body, rest, held }
    }

    /// Charges a frame until it is dropped, if the connection is multiplexed and can therefore queue many frames. Other
    /// connections queue at most one.
    fn counted(&mut self, frame: Frame<Bytes>) -> Frame<Bytes> {
        match frame.into_data() {
            Ok(data) if self.held.client().is_multiplexed() => {
                let held = self.held.split(data.len());
                Frame::data(Bytes::from_owner(GuardedBytes(data, held)))
            }
            Ok(data) => Frame::data(data),
            Err(frame) => frame,
        }
    }
}

impl HttpBody for ResponseBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        self.held.client().stop_idle_timer();
        if self.rest.is_empty() {
            let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
            self.held.client().start_idle_timer();
            match frame {
                Some(Ok(frame))
                    if frame
                        .data_ref()
                        .is_some_and(|data| data.len() > PIECE_BYTES) =>
                {
                    self.rest = frame.into_data().unwrap_or_default();
                }
                Some(Ok(frame)) => return Poll::Ready(Some(Ok(self.counted(frame)))),
                frame => return Poll::Ready(frame),
            }
        }
        self.held.client().start_idle_timer();
        let count = self.rest.len().min(PIECE_BYTES);
        // Copy, because a slice would keep the whole allocation alive.
        let piece = Bytes::copy_from_slice(&self.rest.split_to(count));
        if self.rest.is_empty() {
            // Even an empty slice keeps the allocation alive.
            self.rest = Bytes::new();
        }
        Poll::Ready(Some(Ok(self.counted(Frame::data(piece)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let (mut hint, rest) = (self.body.size_hint(), self.rest.len() as u64);
        match hint.exact() {
            Some(exact) => hint.set_exact(exact + rest),
            None => hint.set_lower(hint.lower() + rest),
        }
        hint
    }
}

impl Drop for ResponseBody {
    fn drop(&mut self) {
        self.held.client().end_request();
    }
}
