//! Distinguishes stalled transfers from slow ones. No fixed timeout suits all file sizes and link speeds.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::{Body, Frame, SizeHint};
use tokio::sync::Notify;
use tokio::time::timeout;

/// The size of the pieces in which the HTTP client pulls a request body.
const PIECE_BYTES: usize = 16 << 10;

/// Tracks the progress of one request and its response.
#[derive(Clone, Default)]
pub(super) struct Progress(Arc<Notify>);

impl Progress {
    /// Runs `work`, or returns `None` if it makes no progress for `longest`.
    pub(super) async fn watch<T>(
        &self,
        longest: Duration,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let stalled = async { while timeout(longest, self.0.notified()).await.is_ok() {} };
        tokio::select! {
            biased;
            done = work => Some(done),
            () = stalled => None,
        }
    }

    pub(super) fn upload(&self, rest: Bytes) -> Upload {
        let progress = self.clone();
        Upload { rest, progress }
    }

    pub(super) async fn download<B>(&self, mut body: B) -> Result<Bytes, B::Error>
    where
        B: Body<Data = Bytes> + Unpin,
    {
        let mut bytes = Vec::new();
        while let Some(frame) = body.frame().await {
            self.0.notify_one();
            bytes.extend_from_slice(&frame?.into_data().unwrap_or_default());
        }
        Ok(bytes.into())
    }
}

/// A request body that reports its progress.
pub(super) struct Upload {
    rest: Bytes,
    progress: Progress,
}

impl Body for Upload {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.progress.0.notify_one();
        let length = self.rest.len().min(PIECE_BYTES);
        let piece = self.rest.split_to(length);
        Poll::Ready((length > 0).then(|| Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.rest.len() as u64)
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use http_body_util::Full;
    use tokio::task::yield_now;
    use tokio::time::Instant;

    use super::*;

    const LONGEST: Duration = Duration::from_millis(20);

    #[tokio::test]
    async fn a_transfer_may_take_any_time_while_it_moves() {
        for is_upload in [true, false] {
            let (progress, began) = (Progress::default(), Instant::now());
            let slow = async {
                while began.elapsed() < LONGEST * 3 {
                    if is_upload {
                        let mut body = progress.upload(vec![1_u8; PIECE_BYTES + 1].into());
                        body.frame().await.unwrap().unwrap();
                        assert_eq!(body.size_hint().exact(), Some(1));
                    } else {
                        let body = Full::new(Bytes::from("data"));
                        assert_eq!(progress.download(body).await.unwrap(), "data");
                    }
                    yield_now().await;
                }
            };
            assert_eq!(progress.watch(LONGEST, slow).await, Some(()));
            assert_eq!(progress.watch(LONGEST, pending::<()>()).await, None);
        }
    }
}
