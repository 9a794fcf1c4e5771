//! Errors of a delivery attempt, classified by whether the request may have arrived.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use coracle_driver::directory::HookUrl;
use coracle_driver::links::Attempt;
use rustls::CertificateError;

/// The maximum length of a reason. It may quote the server's certificate, which can be long.
const MAX_REASON_BYTES: usize = 1024;

/// The failure of a delivery attempt. The monitor role can read these texts, so they omit URL paths, secrets and
/// message data.
#[derive(Debug, thiserror::Error)]
pub(super) enum DeliveryError {
    #[error("the message is not a method's name with arguments in JSON")]
    Malformed,
    #[error(
        "the host is not listed: the cluster's admin may run `coracle tenant hooks {tenant} --allow {host}`"
    )]
    Unlisted { tenant: String, host: String },
    #[error(
        "{0} is not a global address: the cluster's admin may list it with `coracle tenant hooks`"
    )]
    NotGlobal(SocketAddr),
    #[error(
        "plain HTTP to {0} is not allowed: use https, or have that address listed with `coracle tenant hooks`"
    )]
    PlainHttp(SocketAddr),
    #[error("{0} may be a node of this cluster: give the server a port that no node uses")]
    Node(SocketAddr),
    #[error("cannot resolve {name}: {reason}")]
    Unresolved { name: String, reason: String },
    #[error("the lookup of {0} takes too long: check its name servers")]
    SlowLookup(String),
    #[error("{limit} {what} are under way, the most there may be: look for servers that are slow")]
    Busy { limit: usize, what: &'static str },
    #[error("cannot connect to {0}: {1}")]
    Connect(SocketAddr, io::Error),
    #[error("{0:?} has no certificates: install ca-certificates on the node, or set SSL_CERT_FILE")]
    NoRoots(PathBuf),
    #[error("the server needs TLS 1.2 or 1.3 and a certificate that the node trusts: {0}")]
    Tls(io::Error),
    #[error(
        "the server's certificate is unfit, even if trusted: it must be of version 3, with a subjectAltName and \
         basicConstraints=CA:FALSE: {0}"
    )]
    UnfitCertificate(io::Error),
    #[error("the URL makes no valid request: link the hook with another")]
    BadUrl,
    #[error("the link or the list of hosts was changed while the request waited")]
    Changed,
    #[error("the server has closed the connection before the request")]
    Closed,
    #[error("no complete response: {0}")]
    Broken(hyper::Error),
    #[error("no complete response within {0:?}")]
    SlowResponse(Duration),
}

impl DeliveryError {
    /// Classifies a TLS handshake error. rustls has no dedicated variant for the wrong kind of certificate, such as a
    /// CA's.
    pub(super) fn from_handshake_error(error: io::Error) -> Self {
        let cause = error.get_ref();
        match cause.and_then(|cause| cause.downcast_ref::<rustls::Error>()) {
            Some(rustls::Error::InvalidCertificate(CertificateError::Other(_))) => {
                Self::UnfitCertificate(error)
            }
            _ => Self::Tls(error),
        }
    }

    pub(super) fn attempt(&self, url: &HookUrl) -> Attempt {
        let mut reason = format!("{url}: {self}");
        reason.truncate(reason.floor_char_boundary(MAX_REASON_BYTES));
        match self {
            Self::Malformed => Attempt::Malformed(self.to_string()),
            Self::Broken(_) | Self::SlowResponse(_) => Attempt::Lost(reason),
            Self::Unlisted { .. }
            | Self::NotGlobal(_)
            | Self::PlainHttp(_)
            | Self::Node(_)
            | Self::Unresolved { .. }
            | Self::SlowLookup(_)
            | Self::Busy { .. }
            | Self::Connect(..)
            | Self::NoRoots(_)
            | Self::Tls(_)
            | Self::UnfitCertificate(_)
            | Self::BadUrl
            | Self::Changed
            | Self::Closed => Attempt::NotSent(reason),
        }
    }
}
