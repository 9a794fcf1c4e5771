//! Rotates the cluster's CA. Each [`AuthorityStep`] begins once all nodes have completed the previous one.

use std::sync::Arc;
use std::time::Duration;

use coracle_client::{AuthorityInfo, Code, FinishAuthority};
use coracle_driver::directory::{AuthorityStep, DirectoryCommand};
use coracle_driver::timekeeper::ClockStatus;
use coracle_proto::{GroupId, NodeId, ReadMode};
use coracle_transport::identity::{Authority, IdentityError};
use tokio::time::{Instant, sleep};
use tracing::info;

use crate::api::ApiError;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::peers::Peers;
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::reply::Identity;
use crate::server::rpc::{Failure, FailureKind, request};
use crate::server::security::certificates::Certificates;
use crate::server::security::tokenless::Tokenless;
use crate::server::settings::Settings;

/// The interval at which the nodes' progress is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The timeout for a node to report its progress.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Replaces the cluster's authority.
#[derive(Debug)]
pub(crate) struct Rotation {
    node: NodeId,
    cluster: Arc<ClusterView>,
    peers: Arc<Peers>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    settings: Arc<Settings>,
    certificates: Arc<Certificates>,
    tokenless: Arc<Tokenless>,
}

impl Rotation {
    pub(crate) fn new(
        parts: &Components,
        certificates: &Arc<Certificates>,
        tokenless: &Arc<Tokenless>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: parts.node,
            cluster: Arc::clone(&parts.cluster),
            peers: Arc::clone(&parts.peers),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            settings: Arc::clone(&parts.settings),
            certificates: Arc::clone(certificates),
            tokenless: Arc::clone(tokenless),
        })
    }

    pub(crate) async fn replace_authority(
        &self,
        deadline: Instant,
    ) -> Result<AuthorityInfo, ApiError> {
        let here = |_| self.replace_authority_here(deadline);
        let done = self
            .router
            .change(request::ReplaceAuthority, deadline, here)
            .await?;
        Ok(done.then(|()| self.has_changed(true, deadline)).await?)
    }

    pub(crate) async fn finish_authority(
        &self,
        finish: FinishAuthority,
        deadline: Instant,
    ) -> Result<AuthorityInfo, ApiError> {
        let FinishAuthority { force } = finish;
        let here = |_| self.finish_authority_here(force, deadline);
        let done = self
            .router
            .change(request::FinishAuthority { force }, deadline, here)
            .await?;
        Ok(done.then(|()| self.has_changed(false, deadline)).await?)
    }

    pub(crate) fn authority_info(&self) -> Result<AuthorityInfo, Failure> {
        let trusted = self.certificates.identity()?.trusted;
        Ok(AuthorityInfo {
            certificates: trusted.concat(),
            replacing: trusted.len() > 1,
        })
    }

    /// Waits until this node has completed the step, and returns its CA information.
    async fn has_changed(
        &self,
        replacing: bool,
        deadline: Instant,
    ) -> Result<AuthorityInfo, Failure> {
        loop {
            let info = self.authority_info()?;
            if info.replacing == replacing {
                return Ok(info);
            }
            if Instant::now() + POLL_INTERVAL >= deadline {
                return Err(Failure::from(FailureKind::Unfinished));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Starts or resumes a rotation, until all nodes have certificates from the new CA. This node must lead group 0.
    pub(crate) async fn replace_authority_here(&self, deadline: Instant) -> Result<(), Failure> {
        self.begin_step(deadline).await?;
        // A node that answers this request also supports the following commands.
        self.await_all(deadline, |_, _| true).await?;
        let authorities = self.cluster.directory().authorities.clone();
        let goes_on = |new: &&String| {
            // The node that generated the new CA may have lost the key before sharing it.
            authorities.newest_signs || self.certificates.authority_of(new).is_ok()
        };
        let begun = authorities
            .trusted
            .last()
            .filter(|_| authorities.is_changing());
        let new = match begun.filter(goes_on) {
            Some(new) => new.clone(),
            None => self.make_authority(deadline).await?,
        };
        self.await_all(deadline, |votes, identity| is_ready(votes, identity, &new))
            .await?;
        let step = AuthorityStep::Sign { new: new.clone() };
        self.step(step, deadline).await?;
        self.await_all(deadline, |_, identity| {
            self.certificates.is_fresh(&identity.certificate, &new)
        })
        .await?;
        Ok(())
    }

    /// Stops trusting the old CA. This node must lead group 0.
    pub(crate) async fn finish_authority_here(
        &self,
        force: bool,
        deadline: Instant,
    ) -> Result<(), Failure> {
        self.begin_step(deadline).await?;
        let signer = self.certificates.signer()?;
        if !force {
            let soon = deadline.min(Instant::now() + 2 * RESPONSE_TIMEOUT);
            self.await_all(soon, |votes, identity| {
                is_ready(votes, identity, &signer)
                    && self.certificates.is_fresh(&identity.certificate, &signer)
            })
            .await?;
        }
        self.step(AuthorityStep::Finish, deadline).await?;
        info!("the old certificate authority is no longer trusted");
        Ok(())
    }

    async fn begin_step(&self, deadline: Instant) -> Result<(), Failure> {
        self.replicas.check_leads(GroupId::SYSTEM)?;
        self.replicas
            .read_point(GroupId::SYSTEM, ReadMode::Index, deadline)
            .await?;
        self.tokenless.founded(deadline).await
    }

    async fn make_authority(&self, deadline: Instant) -> Result<String, Failure> {
        let internal =
            |error: IdentityError| Failure::not_applied(Code::Internal, error.to_string());
        // The CA's validity period comes from the system clock.
        self.certificates.check_clock(&[
            ClockStatus::Comparing,
            ClockStatus::Wrong,
            ClockStatus::Held,
        ])?;
        let new = Authority::generate(&self.settings.file.cluster).map_err(internal)?;
        let (old, certificate) = (self.certificates.signer()?, new.cert_pem().to_owned());
        self.certificates
            .store_authority_keys(&[old.clone(), certificate.clone()], new.key_pem())?;
        let new = certificate.clone();
        self.step(AuthorityStep::Trust { old, new }, deadline)
            .await?;
        info!("rotating the cluster's certificate authority");
        Ok(certificate)
    }

    async fn step(&self, step: AuthorityStep, deadline: Instant) -> Result<(), Failure> {
        let command = DirectoryCommand::ReplaceAuthority(step);
        self.replicas
            .directory_here(&command, deadline)
            .await
            .map(drop)
    }

    /// Waits until `is_so` holds for all remaining nodes. Its first argument is whether the node votes.
    async fn await_all(
        &self,
        deadline: Instant,
        is_so: impl Fn(bool, &Identity) -> bool,
    ) -> Result<(), Failure> {
        // Reserve time to tell the client which nodes are behind.
        let deadline = deadline - RESPONSE_TIMEOUT / 4;
        loop {
            let mut behind = Vec::new();
            // Reread the list, because a node may have joined.
            for node in self.cluster.nodes.serving() {
                let directory = self.cluster.directory();
                let member = directory.members.nodes.get(&node);
                let votes = member.is_some_and(|member| member.role.votes());
                let identity = self.identity_of(node, deadline).await;
                if !identity.is_ok_and(|identity| is_so(votes, &identity)) {
                    behind.push(node);
                }
            }
            if behind.is_empty() {
                return Ok(());
            }
            if Instant::now() + POLL_INTERVAL >= deadline {
                return Err(nodes_not_ready_error(&behind));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn identity_of(&self, node: NodeId, deadline: Instant) -> Result<Identity, Failure> {
        if node == self.node {
            return self.certificates.identity();
        }
        let deadline = deadline.min(Instant::now() + RESPONSE_TIMEOUT);
        self.peers.request(node, request::Identity, deadline).await
    }
}

/// Whether a node trusts `authority` and, if it votes, has its key.
fn is_ready(votes: bool, identity: &Identity, authority: &String) -> bool {
    identity.trusted.contains(authority) && (!votes || identity.signs_for.contains(authority))
}

fn nodes_not_ready_error(nodes: &[NodeId]) -> Failure {
    let nodes: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    let detail = format!(
        "these nodes are unreachable, or have no certificate from the new certificate authority yet: {}. Start \
         them and retry, or remove them with `coracle members remove`",
        nodes.join(", ")
    );
    Failure::not_applied(Code::Conflict, detail)
}
