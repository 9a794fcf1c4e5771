//! Verifies a server against the pinned public key of its authority.

use std::sync::{Arc, Mutex};

use quinn::crypto::rustls::QuicClientConfig;
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, Error, RootCertStore};

use crate::config::TransportError;
use crate::identity::{self, Subject};
use crate::listener_check::{ListenerCheck, VerifierAdapter};
use crate::tls::{self, ALPN_JOIN, tls_error};

/// Why a listener's certificate was refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Rejection {
    /// No certificate in the chain has the pinned key.
    OtherAuthority,
    /// The chain has the pinned key, but fails validation.
    Invalid(String),
}

/// Accepts any node certificate signed by the authority that has the pinned key.
#[derive(Debug)]
pub(super) struct PinnedVerifier {
    pin: [u8; 32],
    provider: Arc<CryptoProvider>,
    rejection: Mutex<Option<Rejection>>,
}

impl PinnedVerifier {
    pub(super) fn new(pin: [u8; 32]) -> Self {
        Self {
            pin,
            provider: Arc::new(tls::provider()),
            rejection: Mutex::default(),
        }
    }

    /// Returns the reason that the certificate was rejected, if it was.
    pub(super) fn rejection(&self) -> Option<Rejection> {
        let rejection = self.rejection.lock();
        rejection.expect("the mutex is not poisoned").clone()
    }

    pub(super) fn settings(self: Arc<Self>) -> Result<QuicClientConfig, TransportError> {
        let mut config = ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(tls_error)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(VerifierAdapter(self)))
            .with_no_client_auth();
        config.alpn_protocols = vec![ALPN_JOIN.to_vec()];
        config.resumption = Resumption::disabled();
        config.enable_sni = false;
        QuicClientConfig::try_from(config).map_err(tls_error)
    }

    fn verify_chain(
        &self,
        end_entity: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Rejection> {
        let pinned = |certificate: &&CertificateDer<'_>| {
            identity::pin_of(certificate).is_ok_and(|pin| pin == self.pin)
        };
        let authority = others.iter().find(pinned);
        let authority = authority.ok_or(Rejection::OtherAuthority)?;
        let invalid = |reason: &dyn std::fmt::Display| Rejection::Invalid(reason.to_string());
        let name = identity::name_of(authority).map_err(|error| invalid(&error))?;
        if name.subject != Subject::Authority {
            return Err(invalid(&format!("{name} is not a certificate authority")));
        }
        let mut roots = RootCertStore::empty();
        let added = roots.add(authority.clone().into_owned());
        added.map_err(|error| invalid(&error))?;
        let algorithms = self.provider.signature_verification_algorithms.all;
        ParsedCertificate::try_from(end_entity)
            .and_then(|parsed| {
                verify_server_cert_signed_by_trust_anchor(&parsed, &roots, &[], now, algorithms)
            })
            .map_err(|error| invalid(&error))?;
        let node = tls::node_of(&name.cluster, end_entity);
        node.map(drop).map_err(|error| invalid(&error))
    }
}

impl ListenerCheck for Arc<PinnedVerifier> {
    fn check(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        self.verify_chain(end_entity, intermediates, now)
            .map_err(|rejection| {
                let mut kept = self.rejection.lock().expect("the mutex is not poisoned");
                *kept = Some(rejection);
                CertificateError::UnknownIssuer.into()
            })
    }

    fn provider(&self) -> &CryptoProvider {
        &self.provider
    }
}
