//! TLS for client connections.
//!
//! The node issues and renews its own server certificate with the key of the cluster's authority. Clients may present a
//! certificate from the same authority.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, SystemTime};

use rustls::server::{ClientHello, ResolvesServerCert, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{RootCertStore, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::identity::{self, Authority, Credentials, IdentityError, SERVER_VALIDITY, authorities};
use crate::tls::tls_error;
use crate::{Calendar, TransportError};

/// The age at which a server certificate is renewed.
const RENEWAL_AGE: Duration = Duration::from_secs(30 * 24 * 3600);

/// The ALPN id of HTTP/2.
const HTTP2: &[u8] = b"h2";

/// The ALPN id of the native client protocol.
const NATIVE: &[u8] = b"coracle-client/1";

/// The protocol negotiated with a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    Http1,
    Http2,
    Native,
}

/// Accepts TLS connections from clients.
#[derive(Clone)]
pub struct Https {
    certificates: Arc<Certificates>,
    current: Arc<Mutex<Option<Acceptor>>>,
}

/// A TLS acceptor, cached until the trusted authorities change.
struct Acceptor {
    authorities: Vec<String>,
    tls: TlsAcceptor,
}

/// The certificate and key files of the cluster's authority. A node needs both to issue certificates. The key file may
/// appear while the node is running.
#[derive(Debug, Clone)]
pub struct AuthorityFiles {
    pub cert: PathBuf,
    pub key: PathBuf,
}

/// A connection after the handshake.
#[derive(Debug)]
pub struct Encrypted<S> {
    pub stream: TlsStream<S>,
    pub protocol: Protocol,
    /// The SHA-256 of the public key in the verified client certificate, if one was presented.
    pub client: Option<[u8; 32]>,
}

impl Https {
    /// Creates an acceptor whose certificate covers the host names and addresses in `names`.
    pub fn new(files: AuthorityFiles, names: Vec<String>) -> Self {
        let reader = |path: &Path| fs::read_to_string(path);
        Self::with_reader(files, names, reader, Calendar::default())
    }

    /// Like [`Self::new`], with a custom file reader and time source.
    pub fn with_reader(
        files: AuthorityFiles,
        names: Vec<String>,
        reader: fn(&Path) -> io::Result<String>,
        calendar: Calendar,
    ) -> Self {
        let certificates = Certificates {
            files,
            reader,
            names,
            calendar,
            own: OnceLock::new(),
            current: Mutex::default(),
        };
        Self {
            certificates: Arc::new(certificates),
            current: Arc::default(),
        }
    }

    /// Falls back to the node's own certificate while the authority's key is unavailable, as it is on a learner.
    #[must_use]
    pub fn or_own(self, certificate: PathBuf, key: PathBuf) -> Self {
        self.certificates.own.get_or_init(|| (certificate, key));
        self
    }

    fn acceptor(&self) -> Result<TlsAcceptor, TransportError> {
        let trusted = self.certificates.authorities()?;
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(last) = current
            .as_ref()
            .filter(|acceptor| acceptor.authorities == trusted)
        {
            return Ok(last.tls.clone());
        }
        let mut roots = RootCertStore::empty();
        for authority in &trusted {
            let (_, certificate) = identity::trusted(authority)?;
            roots.add(certificate).map_err(tls_error)?;
        }
        let provider = Arc::new(crate::tls::provider());
        // Most clients use a token instead of a certificate.
        let clients =
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider))
                .allow_unauthenticated()
                .build()
                .map_err(tls_error)?;
        let calendar = Arc::new(self.certificates.calendar.clone());
        let mut config = ServerConfig::builder_with_details(provider, calendar)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(tls_error)?
            .with_client_cert_verifier(clients)
            .with_cert_resolver(Arc::<Certificates>::clone(&self.certificates));
        config.alpn_protocols = vec![NATIVE.to_vec(), HTTP2.to_vec(), b"http/1.1".to_vec()];
        let tls = TlsAcceptor::from(Arc::new(config));
        *current = Some(Acceptor {
            authorities: trusted,
            tls: tls.clone(),
        });
        Ok(tls)
    }

    /// Performs the TLS handshake with a client.
    ///
    /// # Errors
    /// Fails if the client lacks TLS 1.3, does not trust the authority or disconnects, or if no server certificate is
    /// available.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
    ) -> io::Result<Encrypted<S>> {
        let acceptor = self.acceptor().map_err(io::Error::other)?;
        let stream = acceptor.accept(stream).await?;
        let session = stream.get_ref().1;
        let shown = session.peer_certificates().and_then(<[_]>::first);
        let client = shown.map(identity::pin_of).transpose();
        Ok(Encrypted {
            protocol: match session.alpn_protocol() {
                Some(HTTP2) => Protocol::Http2,
                Some(NATIVE) => Protocol::Native,
                _ => Protocol::Http1,
            },
            client: client.map_err(io::Error::other)?,
            stream,
        })
    }
}

impl std::fmt::Debug for Https {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Https")
    }
}

/// Issues and caches the server certificate.
#[derive(Debug)]
struct Certificates {
    files: AuthorityFiles,
    reader: fn(&Path) -> io::Result<String>,
    names: Vec<String>,
    calendar: Calendar,
    own: OnceLock<(PathBuf, PathBuf)>,
    current: Mutex<Option<ServerCertificate>>,
}

#[derive(Debug)]
struct ServerCertificate {
    issued_at: SystemTime,
    /// Whether the certificate was issued while the correct time was unknown, and so has the widest validity period.
    is_disputed: bool,
    /// The certificate of the issuing authority, in PEM.
    issuer: String,
    key: Arc<CertifiedKey>,
}

impl ServerCertificate {
    /// Returns whether the certificate's age is below `max_age`. Returns `false` if the clock was set back past its
    /// creation.
    fn is_younger(&self, max_age: Duration, now: SystemTime) -> bool {
        now.duration_since(self.issued_at)
            .is_ok_and(|age| age < max_age)
    }
}

impl Certificates {
    /// Returns the PEM certificates of the trusted authorities, oldest first. During a rotation, clients may know only
    /// the oldest.
    fn authorities(&self) -> Result<Vec<String>, IdentityError> {
        authorities(&self.read(&self.files.cert)?)
    }

    fn issue_certificate(
        &self,
        authority: &str,
        now: SystemTime,
        is_disputed: bool,
    ) -> Result<CertifiedKey, IdentityError> {
        let authority = Authority::find(authority, &self.read(&self.files.key)?)?;
        let (certificate, key) = authority
            .at(now)
            .issue_server_dated(&self.names, is_disputed)?;
        let provider = crate::tls::provider();
        CertifiedKey::from_der(vec![certificate], key, &provider).map_err(|error| invalid(&error))
    }

    fn current_certificate(&self) -> Result<Arc<CertifiedKey>, IdentityError> {
        let authorities = self.authorities()?;
        let issuer = authorities.first().map_or("", String::as_str);
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        let (now, is_disputed) = (self.calendar.now(), self.calendar.is_disputed());
        let last = current.as_ref().filter(|last| last.issuer == issuer);
        let is_reusable = |certificate: &&ServerCertificate| {
            certificate.is_younger(RENEWAL_AGE, now) && certificate.is_disputed == is_disputed
        };
        if let Some(last) = last.filter(is_reusable) {
            return Ok(Arc::clone(&last.key));
        }
        match self.issue_certificate(issuer, now, is_disputed) {
            Ok(key) => {
                let key = Arc::new(key);
                *current = Some(ServerCertificate {
                    issued_at: now,
                    is_disputed,
                    issuer: issuer.to_owned(),
                    key: Arc::clone(&key),
                });
                Ok(key)
            }
            Err(error) => {
                // Renewal failed, so keep using the previous certificate until it expires.
                let last = last.filter(|last| last.is_younger(SERVER_VALIDITY, now));
                last.map(|last| Arc::clone(&last.key)).ok_or(error)
            }
        }
    }

    /// Loads the node's own certificate as a fallback. Fails with `reason` if none is configured.
    fn own(&self, reason: IdentityError) -> Result<Arc<CertifiedKey>, IdentityError> {
        let (certificate, key) = self.own.get().ok_or(reason)?;
        let own = Credentials::from_pem(&self.read(certificate)?, &self.read(key)?)?;
        let provider = crate::tls::provider();
        let key = CertifiedKey::from_der(vec![own.certificate()?], own.private_key()?, &provider);
        key.map(Arc::new).map_err(|error| invalid(&error))
    }

    fn read(&self, path: &Path) -> Result<String, IdentityError> {
        (self.reader)(path).map_err(|error| IdentityError::File {
            path: path.to_owned(),
            reason: error.to_string(),
        })
    }
}

fn invalid(error: &dyn std::fmt::Display) -> IdentityError {
    IdentityError::Certificate {
        reason: error.to_string(),
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let shown = self.current_certificate().or_else(|error| self.own(error));
        let failed = |error: &_| tracing::debug!(%error, "no TLS certificate is available for client connections");
        shown.inspect_err(failed).ok()
    }
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::ServerName;
    use rustls::{ClientConfig, RootCertStore};
    use tokio_rustls::TlsConnector;

    use super::*;

    /// What a client thinks who knows this authority and asks for this name.
    async fn reach(https: &Https, known: &Authority, name: &'static str) -> io::Result<()> {
        let mut roots = RootCertStore::empty();
        let (_, root) = identity::trusted(known.cert_pem()).expect("an authority");
        roots.add(root).expect("a root");
        let provider = Arc::new(crate::tls::provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .expect("TLS 1.3")
            .with_root_certificates(roots)
            .with_no_client_auth();
        let (client, node) = tokio::io::duplex(16 << 10);
        let name = ServerName::try_from(name).expect("a name");
        let connector = TlsConnector::from(Arc::new(config));
        let (reached, _) = tokio::join!(connector.connect(name, client), https.accept(node));
        reached.map(drop)
    }

    #[tokio::test]
    async fn a_client_knows_the_node_by_its_names_and_by_the_authority_of_its_cluster() {
        let folder = tempfile::tempdir().expect("a folder");
        let (own, other) = (Authority::generate("a"), Authority::generate("a"));
        let (own, other) = (own.expect("made"), other.expect("made"));
        let files = AuthorityFiles {
            cert: folder.path().join("ca.crt"),
            key: folder.path().join("ca.key"),
        };
        fs::write(&files.cert, own.cert_pem()).expect("written");
        let names = vec!["db.example".to_owned(), "10.0.0.7".to_owned()];
        let https = Https::new(files.clone(), names);

        assert!(
            reach(&https, &own, "db.example").await.is_err(),
            "no key yet"
        );
        fs::write(&files.key, own.key_pem()).expect("written");
        for name in ["db.example", "10.0.0.7"] {
            reach(&https, &own, name).await.expect(name);
            assert!(reach(&https, &other, name).await.is_err(), "{name}");
        }
        assert!(reach(&https, &own, "10.0.0.8").await.is_err());
        fs::remove_file(&files.key).expect("removed");
        reach(&https, &own, "db.example").await.expect("as before");
    }

    #[tokio::test]
    async fn a_client_with_a_right_clock_reaches_a_node_that_goes_by_a_wrong_one() {
        const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);
        let folder = tempfile::tempdir().expect("a folder");
        let own = Authority::generate("a").expect("made");
        let files = AuthorityFiles {
            cert: folder.path().join("ca.crt"),
            key: folder.path().join("ca.key"),
        };
        fs::write(&files.cert, own.cert_pem()).expect("written");
        fs::write(&files.key, own.key_pem()).expect("written");
        let today = SystemTime::now();
        for (date, is_disputed, is_reached) in [
            (today + YEAR, false, true),
            (today + 10 * YEAR, false, false),
            (today + 10 * YEAR, true, true),
            (SystemTime::UNIX_EPOCH, false, true),
        ] {
            let calendar = Calendar::new(move || date).disputed_while(move || is_disputed);
            let (names, read) = (vec!["db".to_owned()], |path: &Path| {
                fs::read_to_string(path)
            });
            let https = Https::with_reader(files.clone(), names, read, calendar);
            let reached = reach(&https, &own, "db").await;
            assert_eq!(reached.is_ok(), is_reached, "{date:?}");
        }
    }
}
