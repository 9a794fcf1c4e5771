//! Replaces the cluster's authority, in the steps of [`AuthorityStep`], each once all nodes have followed the last one.

use std::sync::Arc;
use std::time::Duration;

use coracle_client::{AuthorityInfo, Code, FinishAuthority};
use coracle_driver::directory::{AuthorityStep, DirectoryCommand};
use coracle_driver::timekeeper::Standing;
use coracle_proto::{GroupId, NodeId, ReadMode};
use coracle_transport::identity::{Authority, IdentityError};
use tokio::time::{Instant, sleep};
use tracing::info;

use crate::api::{ApiError, AuthorityService, Future};
use crate::server::Calls;
use crate::server::calls::call::{Call, CallReply};
use crate::server::calls::failure::{Failure, Why};
use crate::server::identity::Identity;

/// Between two looks at how far the nodes are.
const PAUSE: Duration = Duration::from_millis(200);

/// For a node to say how far it is.
const ANSWER: Duration = Duration::from_secs(2);

impl AuthorityService for Calls {
    fn authority(self: Arc<Self>) -> Future<AuthorityInfo> {
        Box::pin(async move { Ok(self.authority_info()?) })
    }

    fn replace_authority(self: Arc<Self>, deadline: Instant) -> Future<AuthorityInfo> {
        Box::pin(async move {
            self.at_leader(Call::ReplaceAuthority, deadline).await?;
            self.has_changed(true, deadline).await
        })
    }

    fn finish_authority(
        self: Arc<Self>,
        finish: FinishAuthority,
        deadline: Instant,
    ) -> Future<AuthorityInfo> {
        Box::pin(async move {
            let FinishAuthority { force } = finish;
            let call = Call::FinishAuthority { force };
            self.at_leader(call, deadline).await?;
            self.has_changed(false, deadline).await
        })
    }
}

impl Calls {
    fn authority_info(&self) -> Result<AuthorityInfo, Failure> {
        let trusted = Identity::load(self)?.trusted;
        Ok(AuthorityInfo {
            certificates: trusted.concat(),
            replacing: trusted.len() > 1,
        })
    }

    /// What this node says once it has followed as well.
    async fn has_changed(
        &self,
        replacing: bool,
        deadline: Instant,
    ) -> Result<AuthorityInfo, ApiError> {
        loop {
            let info = self.authority_info()?;
            if info.replacing == replacing {
                return Ok(info);
            }
            if Instant::now() + PAUSE >= deadline {
                return Err(Failure::from(Why::Unfinished).into());
            }
            sleep(PAUSE).await;
        }
    }

    /// Goes on with the replacement until all nodes have certificates of the new authority; this node must lead group 0.
    pub(super) async fn replace_authority_here(
        self: &Arc<Self>,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        self.begin_step(deadline).await?;
        // Whoever answers knows the commands that follow.
        self.await_all(deadline, |_, _| true).await?;
        let authorities = self.known.directory().authorities.clone();
        let goes_on = |new: &&String| {
            // Whoever had made it may have lost its key before anybody else had it.
            authorities.newest_signs || self.authority_of(new).is_ok()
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
            self.is_fresh(&identity.certificate, &new)
        })
        .await?;
        Ok(CallReply::Done)
    }

    /// Trusts the old authority no more; this node must lead group 0.
    pub(super) async fn finish_authority_here(
        self: &Arc<Self>,
        force: bool,
        deadline: Instant,
    ) -> Result<CallReply, Failure> {
        self.begin_step(deadline).await?;
        let signer = self.signer()?;
        if !force {
            let soon = deadline.min(Instant::now() + 2 * ANSWER);
            self.await_all(soon, |votes, identity| {
                is_ready(votes, identity, &signer) && self.is_fresh(&identity.certificate, &signer)
            })
            .await?;
        }
        self.step(AuthorityStep::Finish, deadline).await?;
        info!("the old authority is trusted no more");
        Ok(CallReply::Done)
    }

    async fn begin_step(self: &Arc<Self>, deadline: Instant) -> Result<(), Failure> {
        self.check_leads(GroupId::SYSTEM)?;
        self.read_point(GroupId::SYSTEM, ReadMode::Index, deadline)
            .await?;
        self.founded(deadline).await
    }

    async fn make_authority(&self, deadline: Instant) -> Result<String, Failure> {
        let internal =
            |error: IdentityError| Failure::not_applied(Code::Internal, error.to_string());
        // It is dated by the clock.
        self.check_clock(&[Standing::Comparing, Standing::Wrong, Standing::Held])?;
        let new = Authority::generate(&self.settings.file.cluster).map_err(internal)?;
        let (old, certificate) = (self.signer()?, new.cert_pem().to_owned());
        self.keep_authority_keys(&[old.clone(), certificate.clone()], new.key_pem())?;
        let new = certificate.clone();
        self.step(AuthorityStep::Trust { old, new }, deadline)
            .await?;
        info!("the cluster gets another authority");
        Ok(certificate)
    }

    async fn step(&self, step: AuthorityStep, deadline: Instant) -> Result<(), Failure> {
        let command = DirectoryCommand::ReplaceAuthority(step);
        self.directory_here(&command, deadline).await.map(drop)
    }

    /// Waits until that is so on all nodes that stay in the cluster; `is_so` is told whether the node votes.
    async fn await_all(
        self: &Arc<Self>,
        deadline: Instant,
        is_so: impl Fn(bool, &Identity) -> bool,
    ) -> Result<(), Failure> {
        // Whoever asks is to hear which nodes are behind before his time is over.
        let deadline = deadline - ANSWER / 4;
        loop {
            let mut behind = Vec::new();
            // Somebody may join meanwhile.
            for node in self.known.staying_nodes() {
                let directory = self.known.directory();
                let known = directory.members.nodes.get(&node);
                let votes = known.is_some_and(|known| known.role.votes());
                let identity = self.identity_of(node, deadline).await;
                if !identity.is_ok_and(|identity| is_so(votes, &identity)) {
                    behind.push(node);
                }
            }
            if behind.is_empty() {
                return Ok(());
            }
            if Instant::now() + PAUSE >= deadline {
                return Err(are_behind(&behind));
            }
            sleep(PAUSE).await;
        }
    }

    async fn identity_of(&self, node: NodeId, deadline: Instant) -> Result<Identity, Failure> {
        if node == self.node {
            return Identity::load(self);
        }
        let asked = self
            .peers
            .ask(node, &Call::Identity, deadline.min(Instant::now() + ANSWER));
        match asked.await? {
            CallReply::Identity(identity) => Ok(identity),
            _ => Err(Why::Nonsense.into()),
        }
    }
}

/// Whether a node could go on if all others had certificates of this authority. Those that vote need its key as well.
fn is_ready(votes: bool, identity: &Identity, authority: &String) -> bool {
    identity.trusted.contains(authority) && (!votes || identity.signs_for.contains(authority))
}

fn are_behind(nodes: &[NodeId]) -> Failure {
    let nodes: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    let detail = format!(
        "these nodes do not answer, or have no certificate of the new authority yet: {}. Start them and try again, or \
         remove them with `coracle members remove`",
        nodes.join(", ")
    );
    Failure::not_applied(Code::Conflict, detail)
}
