//! The cluster's private certificate authority.

use std::fmt;
use std::time::{Duration, SystemTime};

use coracle_proto::NodeId;
use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PublicKeyData, SanType,
};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::certificate::{Validity, certificate_from_pem, hosts_of, name_of, subject_key};
use super::credentials::key_from_pem;
use super::{ClusterName, Credentials, IdentityError, Name, Subject, is_signed_by, request};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// How long an authority is valid.
pub const AUTHORITY_VALIDITY: Duration = DAY.saturating_mul(20 * 365);
/// How long node and client certificates are valid.
pub const CERTIFICATE_VALIDITY: Duration = DAY.saturating_mul(5 * 365);
/// How far certificates are backdated, to tolerate slow clocks.
pub(super) const CLOCK_TOLERANCE: Duration = DAY;
/// How long a client-facing server certificate is valid.
pub const SERVER_VALIDITY: Duration = DAY.saturating_mul(90);
/// How far a server certificate is backdated, in case the node's clock is ahead. Apple's systems limit the total
/// validity to 825 days.
const SERVER_BACKDATING: Duration = DAY.saturating_mul(730);

/// Signs the certificates of one cluster. ECDSA P-256.
#[derive(Clone)]
pub struct Authority {
    cluster: ClusterName,
    cert_pem: String,
    key_pem: String,
    /// Overrides the system clock as the issue time.
    date: Option<SystemTime>,
}

impl Authority {
    /// Generates a new self-signed authority.
    pub fn generate(cluster: &str) -> Result<Self, IdentityError> {
        let cluster = ClusterName::new(cluster)?;
        let name = Name::authority(&cluster);
        let key = generate_key(&name)?;
        let mut params = params(&name, SystemTime::now(), AUTHORITY_VALIDITY)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = params
            .self_signed(&key)
            .map_err(|error| cannot_issue(&name, &error))?;
        Ok(Self {
            cluster,
            cert_pem: certificate.pem(),
            key_pem: key.serialize_pem(),
            date: None,
        })
    }

    /// Reads an authority back from PEM; the key must belong to the certificate.
    pub fn from_pem(cert_pem: &str, key_pem: &str) -> Result<Self, IdentityError> {
        let certificate = certificate_from_pem(cert_pem)?;
        let name = name_of(&certificate)?;
        if name.subject != Subject::Authority {
            return Err(IdentityError::Kind {
                found: name,
                expected: "a certificate authority",
            });
        }
        let credentials = Credentials::from_pem(cert_pem, key_pem)?;
        Ok(Self {
            cluster: name.cluster,
            cert_pem: credentials.cert_pem().to_owned(),
            key_pem: credentials.key_pem().to_owned(),
            date: None,
        })
    }

    /// Sets the time at which certificates are issued.
    #[must_use]
    pub fn at(self, now: SystemTime) -> Self {
        let date = Some(now);
        Self { date, ..self }
    }

    fn now(&self) -> SystemTime {
        self.date.unwrap_or_else(SystemTime::now)
    }

    /// Returns the cluster name.
    pub fn cluster(&self) -> &ClusterName {
        &self.cluster
    }

    /// Returns the authority's certificate, which every node trusts.
    pub fn cert_pem(&self) -> &str {
        &self.cert_pem
    }

    /// Returns the private key (PKCS#8). Keep it secret, because it allows impersonating any node.
    pub fn key_pem(&self) -> &str {
        &self.key_pem
    }

    /// Issues the certificate of a node, with a new key.
    pub fn issue_node(&self, node: NodeId) -> Result<Credentials, IdentityError> {
        self.issue(Name::node(&self.cluster, node), node_purpose)
    }

    /// Issues a node certificate that expires after `validity`.
    ///
    /// # Errors
    /// Fails if key generation or signing fails.
    pub fn issue_node_for(
        &self,
        node: NodeId,
        validity: Duration,
    ) -> Result<Credentials, IdentityError> {
        self.issue(Name::node(&self.cluster, node), |params| {
            node_purpose(params);
            params.not_after = (self.now() + validity).into();
        })
    }

    /// Issues the certificate of a client or administrator, with a new key.
    pub fn issue_client(&self, client: &str) -> Result<Credentials, IdentityError> {
        self.issue(Name::client(&self.cluster, client)?, client_purpose)
    }

    /// Issues a client-facing server certificate for `names`, with a new key. It has no `coracle://` name, so it cannot
    /// authenticate a node.
    pub fn issue_server(
        &self,
        names: &[String],
    ) -> Result<(CertificateDer<'static>, PrivateKeyDer<'static>), IdentityError> {
        self.issue_server_dated(names, false)
    }

    /// Issues a server certificate. If the time is disputed, it covers the authority's whole validity period, so that
    /// an operator can connect to correct the time.
    pub(crate) fn issue_server_dated(
        &self,
        names: &[String],
        is_disputed: bool,
    ) -> Result<(CertificateDer<'static>, PrivateKeyDer<'static>), IdentityError> {
        let (authority_validity, now) = (Validity::of(&self.cert_pem)?, self.now());
        let (begins, ends) = match is_disputed || !authority_validity.covers(now) {
            true => (authority_validity.begins, authority_validity.ends),
            false => (authority_validity.begins.max(now - SERVER_BACKDATING), now),
        };
        let name = Name::authority(&self.cluster);
        let host_params = CertificateParams::new(names.to_vec());
        let host_params = host_params.map_err(|error| cannot_issue(&name, &error))?;
        let key = generate_key(&name)?;
        let certificate = self.sign(&name, &key, |params| {
            params.subject_alt_names = host_params.subject_alt_names;
            params.not_before = params.not_before.min(begins.into());
            params.not_after = ends.max(now + SERVER_VALIDITY).into();
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
            // Clear the subject. With the authority's name as its subject, the certificate would look self-signed.
            params.distinguished_name = DistinguishedName::new();
            let cluster = self.cluster.as_str();
            params.distinguished_name.push(DnType::CommonName, cluster);
        })?;
        let key = PrivatePkcs8KeyDer::from(key.serialize_der());
        Ok((certificate_from_pem(&certificate)?, key.into()))
    }

    /// Issues a node certificate for `csr`, a [`CertificateRequest`](super::CertificateRequest) in DER. Verifies the
    /// request's signature, and uses only its public key.
    pub fn sign_csr(&self, node: NodeId, csr: &[u8]) -> Result<String, IdentityError> {
        self.sign_csr_for(node, csr, &[])
    }

    /// Signs a node's request and adds `hosts`, so that the certificate can also serve as a fallback for client
    /// connections.
    pub fn sign_csr_for(
        &self,
        node: NodeId,
        csr: &[u8],
        hosts: &[String],
    ) -> Result<String, IdentityError> {
        let name = Name::node(&self.cluster, node);
        let key = request::public_key_of(csr)?;
        let host_params = CertificateParams::new(hosts.to_vec());
        let host_params = host_params.map_err(|error| cannot_issue(&name, &error))?;
        self.sign(&name, &key, |params| {
            node_purpose(params);
            params
                .subject_alt_names
                .extend(host_params.subject_alt_names);
        })
    }

    /// Reissues a node certificate with the same name and key. It is valid now and throughout the old period, so a
    /// wrong clock does no harm.
    ///
    /// # Errors
    /// Fails if `certificate` is not a node certificate signed by this authority.
    pub fn extend(&self, certificate: &str) -> Result<String, IdentityError> {
        let parsed = certificate_from_pem(certificate)?;
        let name = name_of(&parsed)?;
        if !matches!(name.subject, Subject::Node(_)) {
            return Err(IdentityError::Kind {
                found: name,
                expected: "a node",
            });
        }
        if !is_signed_by(certificate, &self.cert_pem)? {
            return Err(cannot_issue(
                &name,
                &"the existing certificate was signed by another authority",
            ));
        }
        let old = Validity::of(certificate)?;
        let host_params = CertificateParams::new(hosts_of(&parsed)?);
        let host_params = host_params.map_err(|error| cannot_issue(&name, &error))?;
        self.sign(&name, &subject_key(&parsed)?, |params| {
            node_purpose(params);
            params
                .subject_alt_names
                .extend(host_params.subject_alt_names);
            params.not_before = params.not_before.min(old.begins.into());
            params.not_after = params.not_after.max(old.ends.into());
        })
    }

    /// Issues a client certificate for the public key in `csr`.
    ///
    /// # Errors
    /// Fails if the request or the name is invalid.
    pub fn sign_client(&self, client: &str, csr: &[u8]) -> Result<String, IdentityError> {
        let name = Name::client(&self.cluster, client)?;
        let key = request::public_key_of(csr)?;
        self.sign(&name, &key, client_purpose)
    }

    /// Returns the hash by which join tickets pin this authority, see [`spki_pin`](super::spki_pin).
    pub fn spki_pin(&self) -> Result<[u8; 32], IdentityError> {
        super::spki_pin(&self.cert_pem)
    }

    fn issue(
        &self,
        name: Name,
        purpose: impl FnOnce(&mut CertificateParams),
    ) -> Result<Credentials, IdentityError> {
        let key = generate_key(&name)?;
        let certificate = self.sign(&name, &key, purpose)?;
        Ok(Credentials::issued(name, certificate, &key))
    }

    fn sign(
        &self,
        name: &Name,
        key: &impl PublicKeyData,
        purpose: impl FnOnce(&mut CertificateParams),
    ) -> Result<String, IdentityError> {
        let mut params = params(name, self.now(), CERTIFICATE_VALIDITY)?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.use_authority_key_identifier_extension = true;
        purpose(&mut params);
        let certificate = params
            .signed_by(key, &self.issuer()?)
            .map_err(|error| cannot_issue(name, &error))?;
        Ok(certificate.pem())
    }

    /// Rebuilds the issuer from the cluster name and key, which avoids parsing the certificate.
    fn issuer(&self) -> Result<Issuer<'static, KeyPair>, IdentityError> {
        let params = params(
            &Name::authority(&self.cluster),
            self.now(),
            AUTHORITY_VALIDITY,
        )?;
        Ok(Issuer::new(params, key_from_pem(&self.key_pem)?))
    }
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Authority({}, key redacted)", self.cluster)
    }
}

fn params(
    name: &Name,
    now: SystemTime,
    validity: Duration,
) -> Result<CertificateParams, IdentityError> {
    let uri = name.to_string();
    let san = Ia5String::try_from(uri.as_str()).map_err(|error| cannot_issue(name, &error))?;
    let mut distinguished_name = DistinguishedName::new();
    distinguished_name.push(DnType::CommonName, uri);
    let mut params = CertificateParams::default();
    // Clamp the date, because verifiers reject dates before 1970.
    params.not_before = (now - CLOCK_TOLERANCE).max(SystemTime::UNIX_EPOCH).into();
    params.not_after = (now + validity).into();
    params.distinguished_name = distinguished_name;
    params.subject_alt_names = vec![SanType::URI(san)];
    Ok(params)
}

fn client_purpose(params: &mut CertificateParams) {
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
}

/// Allows both server and client authentication, because nodes both accept and open connections.
fn node_purpose(params: &mut CertificateParams) {
    params.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];
}

fn generate_key(name: &Name) -> Result<KeyPair, IdentityError> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
        .map_err(|error| cannot_issue(name, &error))
}

fn cannot_issue(name: &Name, error: &dyn fmt::Display) -> IdentityError {
    IdentityError::Issue {
        name: name.clone(),
        reason: error.to_string(),
    }
}

/// Reads a trusted authority's certificate.
pub(crate) fn trusted(
    cert_pem: &str,
) -> Result<(ClusterName, CertificateDer<'static>), IdentityError> {
    let certificate = certificate_from_pem(cert_pem)?;
    let name = name_of(&certificate)?;
    match name.subject {
        Subject::Authority => Ok((name.cluster, certificate)),
        _ => Err(IdentityError::Kind {
            found: name,
            expected: "a certificate authority",
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_name_their_subject_and_survive_pem() {
        let authority = Authority::generate("prod").expect("authority");
        let authority =
            Authority::from_pem(authority.cert_pem(), authority.key_pem()).expect("read back");
        let node = authority.issue_node(NodeId(7)).expect("node");
        let client = authority.issue_client("ops").expect("client");

        let node = Credentials::from_pem(node.cert_pem(), node.key_pem()).expect("read back");
        assert_eq!(node.name().to_string(), "coracle://prod/node/7");
        assert_eq!(client.name().to_string(), "coracle://prod/client/ops");
        assert_eq!(authority.cluster().as_str(), "prod");
    }

    #[test]
    fn an_extended_certificate_is_valid_now_and_as_before_and_only_its_authority_extends_it() {
        let [own, other] = [(); 2].map(|()| Authority::generate("prod").expect("made"));
        let node = own.issue_node(NodeId(7)).expect("node");
        let today = SystemTime::now();
        for now in [SystemTime::UNIX_EPOCH, today + 2 * CERTIFICATE_VALIDITY] {
            assert!(!Validity::of(node.cert_pem()).expect("read").covers(now));
            let new = own.clone().at(now).extend(node.cert_pem()).expect("issued");
            let validity = Validity::of(&new).expect("read");
            assert!(validity.covers(now) && validity.covers(today));
            let new = Credentials::from_pem(&new, node.key_pem()).expect("the same key");
            assert_eq!(new.name(), node.name());
        }
        assert!(other.extend(node.cert_pem()).is_err());
        let client = own.issue_client("ops").expect("client");
        assert!(own.extend(client.cert_pem()).is_err());
    }

    #[test]
    fn another_ones_key_is_refused() {
        let authority = Authority::generate("prod").expect("authority");
        let a = authority.issue_node(NodeId(1)).expect("node");
        let b = authority.issue_node(NodeId(2)).expect("node");
        let refused = Credentials::from_pem(a.cert_pem(), b.key_pem());
        assert!(matches!(refused, Err(IdentityError::KeyMismatch { .. })));
    }

    #[test]
    fn a_node_certificate_is_no_authority() {
        let authority = Authority::generate("prod").expect("authority");
        let node = authority.issue_node(NodeId(1)).expect("node");
        let refused = Authority::from_pem(node.cert_pem(), node.key_pem());
        assert!(matches!(refused, Err(IdentityError::Kind { .. })));
        assert!(trusted(node.cert_pem()).is_err());
    }

    #[test]
    fn keys_are_not_printed() {
        let authority = Authority::generate("prod").expect("authority");
        let node = authority.issue_node(NodeId(1)).expect("node");
        let printed = format!("{authority:?} {node:?}");
        let key_lines = node.key_pem().lines().chain(authority.key_pem().lines());
        for line in key_lines {
            assert!(!printed.contains(line), "{printed}");
        }
        let error = Credentials::from_pem(node.cert_pem(), &node.key_pem()[..90])
            .expect_err("half a key")
            .to_string();
        assert!(!error.contains(&node.key_pem()[40..60]), "{error}");
    }

    #[test]
    fn names_that_would_change_the_uri_are_refused() {
        assert!(Authority::generate("a/node/1").is_err());
        let authority = Authority::generate("prod").expect("authority");
        assert!(authority.issue_client("ops/../x").is_err());
    }

    #[test]
    fn an_extended_certificate_keeps_the_hosts_that_clients_look_for() {
        let own = Authority::generate("alpha").expect("an authority");
        let request = crate::identity::CertificateRequest::generate().expect("a request");
        let hosts = ["db3.example.org", "10.0.0.3", "fd00::3"].map(str::to_owned);
        let old = own.sign_csr_for(NodeId(3), request.csr(), &hosts);
        let new = own.extend(&old.expect("issued")).expect("extended");
        let new = certificate_from_pem(&new).expect("a certificate");
        assert_eq!(hosts_of(&new).expect("names"), hosts);
    }
}
