//! The reasons that a peer is not connected. Code matches on the variants, and the text is only for display.

use std::time::Duration;

use quinn::ConnectionError;

use crate::handler::Refusal;
use crate::quic::close;
use crate::release::ReleaseMismatch;
use crate::versions::VersionMismatch;

/// Why the last attempt to connect failed, or the last connection ended.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeerFailure {
    /// No wire version in common.
    #[error(transparent)]
    Versions(#[from] VersionMismatch),
    /// The peer runs an incompatible release.
    #[error(transparent)]
    Release(#[from] ReleaseMismatch),
    /// The peer reports that this node is not a member of the cluster.
    #[error("the peer reports that this node {0}")]
    NotMember(Refusal),
    /// One side has the wrong certificate, cluster or node id.
    #[error("{reason}")]
    Identity { reason: String },
    /// The peer closed the connection.
    #[error("closed by the peer: {reason}")]
    Closed { reason: String },
    /// The connection attempt timed out.
    #[error("no answer within {0:?}")]
    Timeout(Duration),
    /// The connection reached its idle timeout.
    #[error("connection lost: timed out")]
    Silent,
    /// A network error or a local error.
    #[error("{reason}")]
    Network { reason: String },
}

/// The kinds of [`PeerFailure`], for counting.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FailureKind {
    Versions,
    NotMember,
    Identity,
    Closed,
    /// [`PeerFailure::Timeout`] and [`PeerFailure::Silent`].
    Timeout,
    Network,
}

impl FailureKind {
    pub const ALL: [Self; 6] = [
        Self::Versions,
        Self::NotMember,
        Self::Identity,
        Self::Closed,
        Self::Timeout,
        Self::Network,
    ];

    /// Returns the name used as a metrics label.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Versions => "versions",
            Self::NotMember => "not_member",
            Self::Identity => "identity",
            Self::Closed => "closed",
            Self::Timeout => "timeout",
            Self::Network => "network",
        }
    }
}

impl PeerFailure {
    pub fn kind(&self) -> FailureKind {
        match self {
            Self::Versions(_) | Self::Release(_) => FailureKind::Versions,
            Self::NotMember(_) => FailureKind::NotMember,
            Self::Identity { .. } => FailureKind::Identity,
            Self::Closed { .. } => FailureKind::Closed,
            Self::Timeout(_) | Self::Silent => FailureKind::Timeout,
            Self::Network { .. } => FailureKind::Network,
        }
    }

    pub(crate) fn identity(reason: impl ToString) -> Self {
        Self::Identity {
            reason: reason.to_string(),
        }
    }

    pub(crate) fn network(reason: impl ToString) -> Self {
        Self::Network {
            reason: reason.to_string(),
        }
    }
}

impl From<ConnectionError> for PeerFailure {
    fn from(error: ConnectionError) -> Self {
        /// The range of error codes for TLS alerts (RFC 9001).
        const CRYPTO: std::ops::Range<u64> = 0x100..0x200;
        match &error {
            ConnectionError::ApplicationClosed(closed) => {
                let reason = String::from_utf8_lossy(&closed.reason).into_owned();
                match closed.error_code {
                    close::REMOVED => Self::NotMember(Refusal::Removed),
                    close::UNKNOWN_NODE => Self::NotMember(Refusal::Unknown),
                    close::IDENTITY => Self::Identity { reason },
                    _ => Self::Closed { reason },
                }
            }
            ConnectionError::TransportError(inner) if CRYPTO.contains(&u64::from(inner.code)) => {
                Self::identity(error)
            }
            ConnectionError::ConnectionClosed(inner)
                if CRYPTO.contains(&u64::from(inner.error_code)) =>
            {
                Self::identity(error)
            }
            ConnectionError::TimedOut => Self::Silent,
            _ => Self::network(error),
        }
    }
}
