//! Reads a complete response body into memory.

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;

use super::send::chain;

/// An error from reading a response body.
#[derive(Debug, thiserror::Error)]
pub(super) enum BodyError {
    /// The connection failed.
    #[error("{}", chain(.0))]
    Broken(#[source] hyper::Error),
    /// The body exceeds the size limit.
    #[error("the response body exceeds the limit of {limit} bytes")]
    TooLarge {
        /// The limit in bytes.
        limit: usize,
    },
}

/// Reads a body of at most `limit` bytes.
///
/// A single chunk is returned without copying. Multiple chunks are copied into one buffer, because their overhead would
/// otherwise let a server exceed the limit by sending tiny chunks.
pub(super) async fn collect(mut body: Incoming, limit: usize) -> Result<Bytes, BodyError> {
    let mut only = Bytes::new();
    let mut all = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let Ok(data) = frame.map_err(BodyError::Broken)?.into_data() else {
            continue;
        };
        if only.len() + all.len() + data.len() > limit {
            return Err(BodyError::TooLarge { limit });
        }
        if only.is_empty() && all.is_empty() {
            only = data;
        } else {
            all.extend_from_slice(&std::mem::take(&mut only));
            all.extend_from_slice(&data);
        }
    }
    Ok(if all.is_empty() { only } else { all.freeze() })
}
