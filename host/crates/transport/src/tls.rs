//! Mutual TLS 1.3 between nodes.

use std::sync::Arc;

use coracle_proto::NodeId;
use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, OtherError,
    RootCertStore, ServerConfig, SignatureScheme,
};

use crate::Calendar;
use crate::config::{Config, TransportError};
use crate::identity::{self, ClusterName, Credentials, IdentityError, Name, Subject};
use crate::listener_check::{ListenerCheck, VerifierAdapter};

/// Returns the crypto provider for all connections and certificates.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but the provider that has is a large build in C"
)]
pub(crate) fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// The ALPN id for Raft traffic and requests.
pub const ALPN_RAFT: &[u8] = b"coracle-raft/1";
/// The ALPN id for transfers of snapshots and plugins.
pub const ALPN_BULK: &[u8] = b"coracle-bulk/1";

/// The ALPN id for joins by nodes that have no certificate yet.
pub const ALPN_JOIN: &[u8] = b"coracle-join/1";

/// A placeholder TLS server name. Nodes are identified by their certificates instead.
pub(crate) const SERVER_NAME: &str = "coracle";

/// Why a peer's certificate is refused.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PeerRefused {
    #[error("peer {found} belongs to cluster {}, but this node belongs to cluster {own}", .found.cluster)]
    ForeignCluster { found: Name, own: ClusterName },
    #[error("peer is {found}, expected node {expected}")]
    OtherNode { found: Name, expected: NodeId },
    #[error("peer is {found}, which is not a node")]
    NoNode { found: Name },
    #[error("peer's certificate is not from the authority of cluster {own}: {reason}")]
    Untrusted { own: ClusterName, reason: Error },
    #[error(
        "peer's certificate is expired or not yet valid according to this node's clock; check both clocks: {0}"
    )]
    Undated(Error),
    #[error(transparent)]
    Unreadable(#[from] IdentityError),
}

/// This node's credentials and trusted authorities.
#[derive(Debug)]
pub(crate) struct Tls {
    cluster: ClusterName,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    roots: Arc<RootCertStore>,
    provider: Arc<CryptoProvider>,
    calendar: Arc<Calendar>,
}

impl Tls {
    /// Builds the TLS configuration, checking that the certificate, authority and settings agree on the node and
    /// cluster.
    pub(crate) fn new(config: &Config) -> Result<Self, TransportError> {
        let cluster = ClusterName::new(&config.cluster)?;
        let tls = Self::checked(cluster, config.node, &config.identity, &config.trust)?;
        Ok(tls.by(&config.limits.calendar))
    }

    /// Sets the time source for certificate validation.
    pub(crate) fn by(self, calendar: &Calendar) -> Self {
        let calendar = Arc::new(calendar.clone());
        Self { calendar, ..self }
    }

    /// Builds the TLS configuration, checking that the credentials and authorities match `node` and `cluster`.
    pub(crate) fn checked(
        cluster: ClusterName,
        node: NodeId,
        identity: &Credentials,
        trust: &str,
    ) -> Result<Self, TransportError> {
        let expected = Name::node(&cluster, node);
        if *identity.name() != expected {
            return Err(TransportError::OtherName {
                found: identity.name().clone(),
                expected,
            });
        }
        let mut authorities = identity::authorities(trust)?;
        for authority in &authorities {
            let (found, _) = identity::trusted(authority)?;
            if found != cluster {
                return Err(TransportError::OtherAuthority {
                    found,
                    expected: cluster,
                });
            }
        }
        // Put the issuer of this node's certificate first.
        authorities.sort_by_key(|authority| {
            !identity::is_signed_by(identity.cert_pem(), authority).unwrap_or(false)
        });
        let trusted = authorities.iter().map(|pem| Ok(identity::trusted(pem)?.1));
        let trusted: Result<Vec<_>, IdentityError> = trusted.collect();
        Self::assemble(cluster, identity, trusted?)
    }

    pub(crate) fn assemble(
        cluster: ClusterName,
        identity: &Credentials,
        authorities: Vec<CertificateDer<'static>>,
    ) -> Result<Self, TransportError> {
        let mut roots = RootCertStore::empty();
        for authority in &authorities {
            roots.add(authority.clone()).map_err(tls_error)?;
        }
        let own = identity.certificate()?;
        Ok(Self {
            cluster,
            // Include the authorities, because a joining node knows only a key pin.
            chain: std::iter::once(own).chain(authorities).collect(),
            key: identity.private_key()?,
            roots: Arc::new(roots),
            provider: Arc::new(provider()),
            calendar: Arc::default(),
        })
    }

    pub(crate) fn cluster(&self) -> &ClusterName {
        &self.cluster
    }

    /// Whether an authority that is trusted now has signed a certificate.
    pub(crate) fn trusts(&self, certificate: &CertificateDer<'_>) -> bool {
        let algorithms = self.provider.signature_verification_algorithms.all;
        let (roots, now) = (&self.roots, self.calendar.unix());
        ParsedCertificate::try_from(certificate).is_ok_and(|parsed| {
            verify_server_cert_signed_by_trust_anchor(&parsed, roots, &[], now, algorithms).is_ok()
        })
    }

    /// 64 random bits.
    pub(crate) fn random(&self) -> Result<u64, TransportError> {
        let mut bytes = [0; 8];
        self.provider
            .secure_random
            .fill(&mut bytes)
            .map_err(|_| tls_error("cannot get random bytes from the operating system"))?;
        Ok(u64::from_le_bytes(bytes))
    }

    pub(crate) fn server(&self) -> Result<QuicServerConfig, TransportError> {
        let roots = Arc::clone(&self.roots);
        let chain = WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(&self.provider))
            .build()
            .map_err(tls_error)?;
        let verifier = DialerVerifier {
            cluster: self.cluster.clone(),
            chain,
        };
        let calendar = Arc::<Calendar>::clone(&self.calendar);
        let mut config = ServerConfig::builder_with_details(Arc::clone(&self.provider), calendar)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(tls_error)?
            .with_client_cert_verifier(Arc::new(verifier))
            .with_single_cert(self.chain.clone(), self.key.clone_key())
            .map_err(tls_error)?;
        config.alpn_protocols = vec![ALPN_RAFT.to_vec(), ALPN_BULK.to_vec(), ALPN_JOIN.to_vec()];
        // Disable resumption, which would skip certificate verification.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        QuicServerConfig::try_from(config).map_err(tls_error)
    }

    pub(crate) fn client(
        &self,
        expected: NodeId,
        alpn: &'static [u8],
    ) -> Result<QuicClientConfig, TransportError> {
        let verifier = ListenerVerifier {
            cluster: self.cluster.clone(),
            expected,
            roots: Arc::clone(&self.roots),
            provider: Arc::clone(&self.provider),
        };
        let calendar = Arc::<Calendar>::clone(&self.calendar);
        let mut config = ClientConfig::builder_with_details(Arc::clone(&self.provider), calendar)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(tls_error)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(VerifierAdapter(verifier)))
            .with_client_auth_cert(self.chain.clone(), self.key.clone_key())
            .map_err(tls_error)?;
        config.alpn_protocols = vec![alpn.to_vec()];
        config.resumption = Resumption::disabled();
        config.enable_sni = false;
        QuicClientConfig::try_from(config).map_err(tls_error)
    }
}

pub(crate) fn tls_error(error: impl std::fmt::Display) -> TransportError {
    TransportError::Tls {
        reason: error.to_string(),
    }
}

/// Returns the node id in a certificate. Fails for another cluster, or for a subject that is not a node.
pub(crate) fn node_of(
    own: &ClusterName,
    certificate: &CertificateDer<'_>,
) -> Result<NodeId, PeerRefused> {
    let found = identity::name_of(certificate)?;
    if found.cluster != *own {
        return Err(PeerRefused::ForeignCluster {
            found,
            own: own.clone(),
        });
    }
    match found.subject {
        Subject::Node(node) => Ok(node),
        _ => Err(PeerRefused::NoNode { found }),
    }
}

/// Reports a certificate that is not from the trusted authority. The cluster that it claims proves
/// nothing, but it is the most useful thing to name.
fn untrusted(own: &ClusterName, certificate: &CertificateDer<'_>, reason: Error) -> PeerRefused {
    match node_of(own, certificate) {
        Err(foreign @ PeerRefused::ForeignCluster { .. }) => foreign,
        _ if matches!(
            reason,
            Error::InvalidCertificate(
                CertificateError::ExpiredContext { .. }
                    | CertificateError::NotValidYetContext { .. }
            )
        ) =>
        {
            PeerRefused::Undated(reason)
        }
        _ => PeerRefused::Untrusted {
            own: own.clone(),
            reason,
        },
    }
}

fn refuse(refused: PeerRefused) -> Error {
    Error::Other(OtherError(Arc::new(refused)))
}

/// Verifies a connecting peer's chain with WebPKI, and then its name. A peer without a certificate completes the
/// handshake, but may only join.
#[derive(Debug)]
struct DialerVerifier {
    cluster: ClusterName,
    chain: Arc<dyn ClientCertVerifier>,
}

impl ClientCertVerifier for DialerVerifier {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chain.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self
            .chain
            .verify_client_cert(end_entity, intermediates, now)
            .map_err(|reason| refuse(untrusted(&self.cluster, end_entity, reason)))?;
        node_of(&self.cluster, end_entity).map_err(refuse)?;
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chain.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chain.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chain.supported_verify_schemes()
    }
}

/// Verifies a server's chain with WebPKI, and then that it is the expected node. WebPKI's own name check does not
/// support URIs.
#[derive(Debug)]
struct ListenerVerifier {
    cluster: ClusterName,
    expected: NodeId,
    roots: Arc<RootCertStore>,
    provider: Arc<CryptoProvider>,
}

impl ListenerVerifier {
    fn verify_chain(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), PeerRefused> {
        let algorithms = self.provider.signature_verification_algorithms.all;
        ParsedCertificate::try_from(end_entity)
            .and_then(|parsed| {
                verify_server_cert_signed_by_trust_anchor(
                    &parsed,
                    &self.roots,
                    intermediates,
                    now,
                    algorithms,
                )
            })
            .map_err(|reason| untrusted(&self.cluster, end_entity, reason))?;
        let node = node_of(&self.cluster, end_entity)?;
        if node != self.expected {
            return Err(PeerRefused::OtherNode {
                found: Name::node(&self.cluster, node),
                expected: self.expected,
            });
        }
        Ok(())
    }
}

impl ListenerCheck for ListenerVerifier {
    fn check(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        self.verify_chain(end_entity, intermediates, now)
            .map_err(refuse)
    }

    fn provider(&self) -> &CryptoProvider {
        &self.provider
    }
}
