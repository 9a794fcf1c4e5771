//! The types and encoding of requests, replies and failures between nodes. This module performs no I/O.

mod aborts;
pub(super) mod bulk;
mod done;
pub(super) mod failure;
pub(super) mod hints;
pub(super) mod reply;
pub(super) mod request;
pub(super) mod wire;

use std::fmt;

use serde::{Deserialize, Serialize};

pub(super) use self::done::{Attempts, Done};
pub(super) use self::failure::{Failure, FailureKind};
pub(super) use self::hints::Hints;
pub(super) use self::reply::Reply;
pub(super) use self::request::{Call, Request};

/// Secret bytes, redacted in `Debug` output.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Redacted(pub(crate) Vec<u8>);

impl fmt::Debug for Redacted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("hidden")
    }
}

/// The timeout for handling a peer's call. The peer's own deadline is usually earlier.
pub(crate) const CALL_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(120);
