//! The TLS configuration and the HTTP connector.

use std::sync::Arc;
use std::time::Duration;

use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::HttpConnector;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};

use crate::{ClientError, Endpoint};

/// The timeout for establishing a TCP connection.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Builds the TLS configuration for `endpoints`. `authority` contains the trusted CA certificates in PEM.
pub(super) fn tls(
    endpoints: &[Endpoint],
    authority: Option<&str>,
) -> Result<ClientConfig, ClientError> {
    let encrypted = endpoints.iter().find(|endpoint| endpoint.is_https());
    if let (Some(endpoint), None) = (encrypted, authority) {
        let reason =
            format!("cannot verify {endpoint} without the cluster's CA certificate, ca.crt");
        return Err(ClientError::Request(reason));
    }
    let wrong = |reason: String| ClientError::Request(format!("invalid CA certificate: {reason}"));
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(authority.unwrap_or_default().as_bytes()) {
        let certificate = certificate.map_err(|error| wrong(error.to_string()))?;
        roots
            .add(certificate)
            .map_err(|error| wrong(error.to_string()))?;
    }
    if roots.is_empty() && authority.is_some() {
        return Err(wrong("the file contains no PEM certificate".to_owned()));
    }
    #[expect(
        deprecated,
        reason = "TLS uses ring despite its lack of post-quantum key exchange, because aws-lc-rs is slow to build"
    )]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let tls = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|error| ClientError::Request(error.to_string()))?
        .with_root_certificates(roots)
        .with_no_client_auth();
    Ok(tls)
}

/// Builds a connector that supports both HTTP and HTTPS.
pub(super) fn connector(tls: ClientConfig) -> HttpsConnector<HttpConnector> {
    let mut http = HttpConnector::new();
    http.set_connect_timeout(Some(CONNECT_TIMEOUT));
    http.set_nodelay(true);
    http.enforce_http(false);
    let builder = HttpsConnectorBuilder::new().with_tls_config(tls);
    builder.https_or_http().enable_http1().wrap_connector(http)
}
