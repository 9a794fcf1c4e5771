//! The cluster's private certificate authority, its certificates, and their names.
//!
//! Identities are URI subject alternative names: `coracle://<cluster>/node/<id>` for a node,
//! `coracle://<cluster>/client/<name>` for a client, and `coracle://<cluster>` for the authority. Nodes ignore all
//! other names in a certificate.

mod authority;
mod certificate;
mod credentials;
mod name;
mod request;
mod several;

use std::path::PathBuf;

pub(crate) use authority::trusted;
pub use authority::{AUTHORITY_VALIDITY, Authority, CERTIFICATE_VALIDITY, SERVER_VALIDITY};
pub use certificate::{
    Validity, certificate_expiry, certificate_has_host, certificate_name, spki_pin,
};
pub use credentials::Credentials;
pub use name::{ClusterName, MAX_LABEL_BYTES, Name, Subject};
pub use request::{CertificateRequest, MAX_REQUEST_BYTES, request_from_pem, request_key};
pub use several::{MAX_AUTHORITIES, authorities, is_fresh, is_signed_by};

pub(crate) use certificate::{name_of, pin_of};

/// An invalid certificate, key or name.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// A cluster or client name has invalid characters or an invalid length.
    #[error(
        "{value:?} is not a valid name: expected 1 to {} characters from a-z A-Z 0-9 . _ -",
        name::MAX_LABEL_BYTES
    )]
    Label { value: String },
    /// A URI that does not name a subject.
    #[error("{uri:?} does not identify a node, a client or a certificate authority")]
    Uri { uri: String },
    /// Not PEM, or not the expected section.
    #[error("{what} is not valid PEM: {reason}")]
    Pem { what: &'static str, reason: String },
    /// A file of the authority that cannot be read.
    #[error("cannot read {}: {reason}", path.display())]
    File { path: PathBuf, reason: String },
    /// PEM, but not an X.509 certificate.
    #[error("certificate cannot be parsed: {reason}")]
    Certificate { reason: String },
    /// A certificate with no coracle name, or more than one.
    #[error("certificate has {found} coracle:// URIs, expected 1")]
    Names { found: usize },
    /// The certificate is for the wrong kind of subject.
    #[error("certificate was issued to {found}, expected {expected}")]
    Kind { found: Name, expected: &'static str },
    /// The private key is not that of the certificate.
    #[error("private key does not belong to the certificate of {name}")]
    KeyMismatch { name: Name },
    /// A certificate request that cannot be granted.
    #[error("certificate request refused: {reason}")]
    Request { reason: String },
    /// The certificate could not be issued.
    #[error("certificate for {name} cannot be issued: {reason}")]
    Issue { name: Name, reason: String },
}
