//! Maintains this node's certificate and its trusted certificate authorities (CAs).
//!
//! The certificate is renewed well before it expires, and after a CA rotation. The node's key never changes. Open
//! connections survive unless their CA is no longer trusted. A node with an invalid certificate cannot reach a leader,
//! so it signs a new one itself if it can.

use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use coracle_client::Code;
use coracle_contract::Digest;
use coracle_driver::directory::Authorities;
use coracle_driver::timekeeper::ClockStatus;
use coracle_proto::{GroupId, NodeId};
use coracle_transport::identity::{
    Authority, CertificateRequest, Credentials, IdentityError, Validity, authorities,
    certificate_has_host, is_fresh, request_key,
};
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;
use tracing::{info, warn};

use crate::access;
use crate::address::{hosts, of_member};
use crate::files::{PRIVATE_FILE, PUBLIC_FILE, replace};
use crate::renewal::Renewal;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::peers::Peers;
use crate::server::replicas::Replicas;
use crate::server::rpc::reply::{Certificate, Identity};
use crate::server::rpc::{Failure, FailureKind, Redacted, request};
use crate::server::settings::Settings;

/// The interval between checks of a fresh certificate.
const CHECK_INTERVAL: Duration = Duration::from_secs(3600);

/// The delay between renewal attempts.
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// The timeout for fetching the CA key from a peer.
const KEY_TIMEOUT: Duration = Duration::from_secs(5);

/// The timeout for the leader to sign a certificate.
const SIGNING_TIMEOUT: Duration = Duration::from_secs(5);

/// The certificate of this node, and the keys of the cluster's authorities.
#[derive(Debug)]
pub(crate) struct Certificates {
    node: NodeId,
    cluster: Arc<ClusterView>,
    peers: Arc<Peers>,
    replicas: Arc<Replicas>,
    settings: Arc<Settings>,
}

impl Certificates {
    pub(crate) fn new(parts: &Components) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            cluster: Arc::clone(&parts.cluster),
            peers: Arc::clone(&parts.peers),
            replicas: Arc::clone(&parts.replicas),
            settings: Arc::clone(&parts.settings),
        })
    }

    /// Renews the certificate as needed until the node stops.
    pub(crate) async fn run_renewal(self: Arc<Self>) {
        let (mut shown, mut last_logged) = (None, None);
        loop {
            let failure = self.ensure_valid(&mut shown).err();
            if let Some(failure) = failure.as_ref().filter(|_| failure != last_logged) {
                warn!(reason = %failure, "other nodes will reject this node's certificate");
            }
            last_logged = failure;
            // A node with a stale directory would trust replaced CAs again.
            let in_touch = || self.cluster.contact.is_recent().then_some(());
            if self
                .cluster
                .changes
                .wait_for(Instant::now() + RETRY_DELAY, in_touch)
                .await
                .is_none()
            {
                continue;
            }
            let wanted = self.cluster.directory().authorities.clone();
            let announced = self.hosts_of(self.node);
            let pause = match self.renew(&wanted).await {
                Ok(()) => CHECK_INTERVAL,
                Err(failure) => {
                    warn!(reason = %failure, "cannot renew this node's certificate; will retry");
                    RETRY_DELAY
                }
            };
            let standing = self.cluster.time.read().standing;
            let changed = || {
                let is_same = self.cluster.directory().authorities == wanted
                    && self.cluster.time.read().standing == standing
                    && self.hosts_of(self.node) == announced;
                (!is_same).then_some(())
            };
            self.cluster
                .changes
                .wait_for(Instant::now() + pause, changed)
                .await;
        }
    }

    /// Reads this node's certificate and trusted CAs from disk.
    pub(crate) fn identity(&self) -> Result<Identity, Failure> {
        let tls = &self.settings.file.tls;
        let trusted = authorities(&read(&tls.ca)?).map_err(internal)?;
        let signs_for = trusted
            .iter()
            .filter(|certificate| self.authority_of(certificate).is_ok());
        Ok(Identity {
            certificate: read(&tls.cert)?,
            signs_for: signs_for.cloned().collect(),
            trusted,
        })
    }

    /// The certificates of the authorities that the cluster trusts, in PEM, the older first.
    pub(crate) fn trusted(&self) -> Result<Vec<String>, Failure> {
        let trusted = &self.cluster.directory().authorities.trusted;
        match trusted.is_empty() {
            true => authorities(&read(&self.settings.file.tls.ca)?).map_err(internal),
            false => Ok(trusted.clone()),
        }
    }

    /// Returns the certificate of the CA that signs node certificates.
    pub(crate) fn signer(&self) -> Result<String, Failure> {
        if let Some(signer) = self.cluster.directory().authorities.signer() {
            return Ok(signer.clone());
        }
        Ok(self.trusted()?.into_iter().next().unwrap_or_default())
    }

    /// The authority that signs certificates of nodes and clients. Nodes that vote have its key.
    pub(crate) fn signing_authority(&self) -> Result<Authority, Failure> {
        self.check_clock(&[ClockStatus::Comparing, ClockStatus::Wrong])?;
        let authority = self.authority_of(&self.signer()?)?;
        Ok(authority.at(self.cluster.time.date()))
    }

    /// Whether `certificate` was signed by `authority` and is not close to expiry.
    pub(crate) fn is_fresh(&self, certificate: &str, authority: &str) -> bool {
        is_fresh(certificate, authority, self.cluster.time.date())
    }

    /// Renews an invalid certificate, or loads one that an operator renewed. `shown` is the last one seen.
    fn ensure_valid(&self, shown: &mut Option<String>) -> Result<(), Failure> {
        let (config, now) = (&self.settings.file, self.cluster.time.date());
        let mut certificate = read(&config.tls.cert)?;
        let before = shown.get_or_insert_with(|| certificate.clone());
        if !Validity::of(&certificate).map_err(internal)?.covers(now) {
            self.check_clock(&[ClockStatus::Wrong])?;
            certificate = Renewal::of(config).run(now).map_err(|error| {
                internal(format!(
                    "the certificate is not valid according to this node's clock, and cannot be renewed locally \
                     ({error}): correct the system clock, or see `coracle authority renew --help`"
                ))
            })?;
            warn!(
                "this node's certificate was not valid according to its clock, so it has signed a new one"
            );
        }
        if *before != certificate {
            let own = Credentials::from_pem(&certificate, &read(&config.tls.key)?);
            self.trust(&own.map_err(internal)?, &read(&config.tls.ca)?)?;
            *before = certificate;
        }
        Ok(())
    }

    /// The authority with this certificate.
    pub(crate) fn authority_of(&self, certificate: &str) -> Result<Authority, Failure> {
        let path = self.settings.file.authority_key();
        let keys = crate::text::read(&path).map_err(|error| {
            let detail = format!(
                "the leader cannot read the certificate authority's key {} ({error}): copy `ca.key` to that path \
                 from the directory that `coracle init` created, and make it readable only by its owner",
                path.display()
            );
            Failure::not_applied(Code::Internal, detail)
        })?;
        Authority::find(certificate, &keys).map_err(internal)
    }

    /// Whether this node lacks the key of an authority that the cluster trusts.
    pub(crate) fn lacks_authority(&self) -> bool {
        let trusted = &self.cluster.directory().authorities.trusted;
        !self.settings.file.authority_key().exists()
            || !trusted
                .iter()
                .all(|certificate| self.authority_of(certificate).is_ok())
    }

    /// Stores exactly the available keys of the `trusted` CAs, taken from the key file and from `more`.
    pub(crate) fn store_authority_keys(
        &self,
        trusted: &[String],
        more: &str,
    ) -> Result<(), Failure> {
        static WRITER: Mutex<()> = Mutex::new(());
        let _only = WRITER.lock().unwrap_or_else(PoisonError::into_inner);
        let path = self.settings.file.authority_key();
        let old = crate::text::read(&path).unwrap_or_default();
        let all = format!("{old}\n{more}");
        let keys = trusted
            .iter()
            .filter_map(|certificate| Authority::find(certificate, &all).ok());
        let keys: String = keys
            .map(|authority| authority.key_pem().to_owned())
            .collect();
        if keys != old && !keys.is_empty() {
            replace(&path, &keys, PRIVATE_FILE).map_err(internal)?;
        }
        Ok(())
    }

    /// Updates the trusted CAs, and renews the certificate if it is no longer fresh.
    async fn renew(&self, wanted: &Authorities) -> Result<(), Failure> {
        let tls = &self.settings.file.tls;
        let before = self.identity()?;
        let own = Credentials::from_pem(&before.certificate, &read(&tls.key)?).map_err(internal)?;
        let mut trust = before.trusted.concat();
        if !wanted.trusted.is_empty() {
            trust = wanted.trusted.concat();
            self.store_authority_keys(&wanted.trusted, "")?;
        }
        if trust != before.trusted.concat() {
            replace(&tls.ca, &trust, PUBLIC_FILE).map_err(internal)?;
            self.trust(&own, &trust)?;
            info!("the cluster's trusted certificate authorities have changed");
        }
        if self.is_fresh(own.cert_pem(), &self.signer()?) && self.serves_clients(own.cert_pem()) {
            return Ok(());
        }
        let request = CertificateRequest::from_key_pem(own.key_pem()).map_err(internal)?;
        let certificate = self.request_certificate(request.csr()).await?;
        let own = request.complete(&certificate).map_err(internal)?;
        if !self.is_fresh(own.cert_pem(), &self.signer()?) {
            // The leader has not heard yet which authority signs.
            let detail = "the leader does not know yet which certificate authority to sign with";
            return Err(Failure::not_applied(Code::Unavailable, detail));
        }
        self.trust(&own, &trust)?;
        replace(&tls.cert, own.cert_pem(), PUBLIC_FILE).map_err(internal)?;
        info!("this node has a new certificate");
        Ok(())
    }

    /// Whether the certificate presented to clients covers this node's hosts. Without the CA key, the node presents its
    /// own certificate.
    fn serves_clients(&self, certificate: &str) -> bool {
        let has = |host: &String| certificate_has_host(certificate, host);
        self.settings.file.authority_key().exists() || self.hosts_of(self.node).iter().all(has)
    }

    /// The hosts at which clients reach a node, by the directory.
    fn hosts_of(&self, node: NodeId) -> Vec<String> {
        let directory = self.cluster.directory();
        let http = directory.members.nodes.get(&node).and_then(of_member);
        hosts(http.as_ref())
    }

    fn trust(&self, own: &Credentials, trust: &str) -> Result<(), Failure> {
        let transport = &self.peers.transport;
        transport.set_credentials(own, trust).map_err(internal)
    }

    async fn request_certificate(&self, csr: &[u8]) -> Result<String, Failure> {
        let leader = self
            .cluster
            .leaders
            .get(GroupId::SYSTEM)
            .ok_or(FailureKind::NoLeader)?;
        if leader == self.node {
            return self.certify(self.node, csr);
        }
        let certify = request::Certify { csr: csr.to_vec() };
        let signed = self
            .peers
            .request(leader, certify, Instant::now() + SIGNING_TIMEOUT);
        Ok(signed.await?.0)
    }

    /// Signs the requesting node's certificate.
    pub(crate) fn certify(&self, node: NodeId, csr: &[u8]) -> Result<String, Failure> {
        let authority = self.signing_authority()?;
        let refused =
            |error: IdentityError| Failure::not_applied(Code::BadRequest, error.to_string());
        info!(peer = %node, "issuing a new certificate to a peer");
        let signed = authority.sign_csr_for(node, csr, &self.hosts_of(node));
        signed.map_err(refused)
    }

    /// Signs a client certificate. The subject name is irrelevant, because clients are identified by their key.
    pub(crate) fn certify_client_here(&self, csr: &[u8]) -> Result<Certificate, Failure> {
        self.replicas.check_leads(GroupId::SYSTEM)?;
        let bad = |e: IdentityError| Failure::not_applied(Code::BadRequest, e.to_string());
        let key = request_key(csr).map_err(bad)?;
        let name = access::id(&Digest(Sha256::digest(key).into()));
        let signed = self.signing_authority()?.sign_client(&name, csr);
        signed.map(Certificate).map_err(bad)
    }

    /// Returns the CA keys for a voter, which may have to admit new nodes.
    pub(crate) fn share_authority(&self, from: NodeId) -> Result<Redacted, Failure> {
        let state = self.cluster.directory();
        let voter = state
            .members
            .nodes
            .get(&from)
            .is_some_and(|node| node.role.votes() && !node.leaving);
        if !voter {
            return Err(FailureKind::NoVoter { node: from.0 }.into());
        }
        let keys = crate::text::read(&self.settings.file.authority_key()).map_err(internal)?;
        info!(peer = %from, "sending the certificate authority's key to a peer");
        Ok(Redacted(keys.into_bytes()))
    }

    /// Gets the authority's key from a peer and keeps it.
    pub(crate) async fn fetch_authority(&self, peer: NodeId) -> Result<(), Failure> {
        let deadline = Instant::now() + KEY_TIMEOUT;
        let Redacted(key) = self
            .peers
            .request(peer, request::AuthorityKey, deadline)
            .await?;
        self.store_authority_keys(&self.trusted()?, &String::from_utf8_lossy(&key))?;
        info!("stored the certificate authority's key, because this node is a voter");
        Ok(())
    }

    /// Fails if the clock's status is in `bad`. The requester retries, and another node soon takes over as leader.
    pub(crate) fn check_clock(&self, bad: &[ClockStatus]) -> Result<(), Failure> {
        let reading = self.cluster.time.read();
        if !bad.contains(&reading.standing) {
            return Ok(());
        }
        let message = format!("{} cannot issue certificates: {reading}", self.node);
        Err(Failure::not_applied(Code::Unavailable, message))
    }
}

fn read(path: &Path) -> Result<String, Failure> {
    let failed = |error| internal(format!("cannot read {}: {error}", path.display()));
    crate::text::read(path).map_err(failed)
}

fn internal(error: impl std::fmt::Display) -> Failure {
    Failure::not_applied(Code::Internal, error.to_string())
}
