//! Adopts the [cluster version](coracle_driver::version), by itself or on request, and lets an operator delay that.
//!
//! A delay must survive a downgrade, so it cannot be an entry of the directory. Each node records it in a file that
//! earlier releases ignore, and one such member is enough to prevent the automatic adoption.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use coracle_client::{ClusterVersionInfo, Code};
use coracle_driver::Disk;
use coracle_driver::directory::DirectoryCommand;
use coracle_driver::features::{Feature, FeatureSupport};
use coracle_driver::version::{ADOPT_AFTER, ClusterVersion, Readiness, time_until_adoption};
use coracle_proto::{GroupId, NodeId};
use futures_util::future::join_all;
use tokio::sync::Mutex;
use tokio::time::Instant;
use tracing::{debug, info};

use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::features::Features;
use crate::server::peers::Peers;
use crate::server::router::Router;
use crate::server::rpc::{Failure, request};

/// The file in the data directory whose presence delays the adoption.
const DELAY_FILE: &str = "cluster-version-delayed";

/// The interval between two automatic attempts.
const ATTEMPT_PAUSE: Duration = Duration::from_secs(10);

/// The time in which an attempt must ask the members and propose the adoption.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);

/// The timeout of a question to a member.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Adopts or delays the newest cluster version.
#[derive(Debug)]
pub(crate) struct Adoption {
    node: NodeId,
    cluster: Arc<ClusterView>,
    peers: Arc<Peers>,
    router: Arc<Router>,
    features: Arc<Features>,
    disk: Arc<dyn Disk>,
    started: Instant,
    /// Until this time, an attempt may rely on this node's answer that nothing delays the adoption.
    promised_until: Mutex<Instant>,
}

impl Adoption {
    pub(crate) fn new(parts: &Components, features: &Arc<Features>) -> Arc<Self> {
        let started = Instant::now();
        Arc::new(Self {
            node: parts.node,
            cluster: Arc::clone(&parts.cluster),
            peers: Arc::clone(&parts.peers),
            router: Arc::clone(&parts.router),
            features: Arc::clone(features),
            disk: Arc::clone(&parts.artifacts.room.disk),
            started,
            promised_until: Mutex::new(started),
        })
    }

    /// Adopts the version as soon as this node leads the directory and all members are ready.
    pub(crate) async fn run(self: Arc<Self>) {
        tokio::time::sleep_until(self.started + ADOPT_AFTER).await;
        while !self.is_adopted() {
            if self.cluster.leaders.get(GroupId::SYSTEM) == Some(self.node)
                && let Err(failure) = self.attempt().await
            {
                debug!(%failure, "cannot adopt the cluster version yet");
            }
            tokio::time::sleep(ATTEMPT_PAUSE).await;
        }
    }

    async fn attempt(&self) -> Result<(), Failure> {
        let (deadline, census) = (Instant::now() + ATTEMPT_TIMEOUT, self.census());
        let members = self.ask(&census, false, deadline).await;
        if time_until_adoption(&members) == Some(Duration::ZERO)
            && Instant::now() < deadline
            && let Ok(command) = census.first_use(Feature::Version5)
        {
            self.router.prepare(command, deadline).await?;
            info!(version = %ClusterVersion::NEWEST, "adopted the cluster version: nodes can no longer be downgraded");
        }
        Ok(())
    }

    /// Adopts the version now, even if it was delayed.
    pub(crate) async fn adopt(&self, deadline: Instant) -> Result<ClusterVersionInfo, Failure> {
        self.features
            .use_feature_soon(Feature::Version5, deadline)
            .await?;
        Ok(self.describe(&BTreeMap::new()))
    }

    /// Delays the automatic adoption on this node and on all members that it can reach.
    pub(crate) async fn delay(&self, deadline: Instant) -> Result<ClusterVersionInfo, Failure> {
        self.answer(true).await?;
        let members = self.ask(&self.census(), true, deadline).await;
        // An attempt that began before the delay may still succeed, so report only after it has ended. Its entry may
        // not be committed yet, which only a later entry settles. This one changes nothing, and 0.4 can read it.
        let promised_until = *self.promised_until.lock().await;
        tokio::time::sleep_until(promised_until).await;
        let group = GroupId::SYSTEM;
        self.router
            .prepare(DirectoryCommand::DropFsm { group }, deadline)
            .await
            .map_err(Failure::in_doubt)?;
        if self.is_adopted() {
            let message = format!(
                "the cluster has already adopted version {}: to return to an earlier release, restore a backup \
                 that was taken before the adoption",
                ClusterVersion::NEWEST
            );
            return Err(Failure::not_applied(Code::Conflict, message));
        }
        Ok(self.describe(&members))
    }

    /// Returns the cluster's version, and what its adoption waits for. Works without a leader.
    pub(crate) async fn report(&self, deadline: Instant) -> ClusterVersionInfo {
        match self.is_adopted() {
            true => self.describe(&BTreeMap::new()),
            false => self.describe(&self.ask(&self.census(), false, deadline).await),
        }
    }

    /// Returns this node's readiness. With `delays`, it first records the delay.
    pub(crate) async fn answer(&self, delays: bool) -> Result<Readiness, Failure> {
        let mut promised_until = self.promised_until.lock().await;
        let is_delayed = self
            .is_delayed(delays && !self.is_adopted())
            .map_err(|error| {
                let message = format!("cannot access {DELAY_FILE} in the data directory: {error}");
                Failure::not_applied(Code::Unavailable, message)
            })?;
        if is_delayed {
            return Ok(Readiness::Delayed);
        }
        let uptime = self.started.elapsed();
        if uptime >= ADOPT_AFTER {
            *promised_until = Instant::now() + ATTEMPT_TIMEOUT;
        }
        Ok(Readiness::Running(uptime))
    }

    fn is_delayed(&self, creates: bool) -> io::Result<bool> {
        match self.disk.open(Path::new(DELAY_FILE), creates) {
            Ok(_) if creates => self.disk.sync_dir(Path::new("")).map(|()| true),
            Ok(_) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound && !creates => Ok(false),
            Err(error) => Err(error),
        }
    }

    async fn ask(
        &self,
        census: &FeatureSupport,
        delays: bool,
        deadline: Instant,
    ) -> BTreeMap<NodeId, Readiness> {
        let deadline = deadline.min(Instant::now() + ANSWER_TIMEOUT);
        let answers = census.nodes().map(|node| async move {
            let answer = self.ask_one(node, delays, deadline).await;
            (node, answer.unwrap_or(Readiness::Unreachable))
        });
        join_all(answers).await.into_iter().collect()
    }

    async fn ask_one(&self, node: NodeId, delays: bool, deadline: Instant) -> Option<Readiness> {
        if node == self.node {
            return self.answer(delays).await.ok();
        }
        if !self
            .peers
            .introduction(node)?
            .features
            .contains(Feature::Version5.name())
        {
            return Some(Readiness::Older);
        }
        let question = request::AskReadiness { delays };
        let answer = self.peers.request(node, question, deadline).await.ok()?;
        serde_json::from_str(&answer.0).ok()
    }

    fn describe(&self, members: &BTreeMap<NodeId, Readiness>) -> ClusterVersionInfo {
        let nodes = |wanted: Readiness| {
            let found = members
                .iter()
                .filter(|(_, readiness)| **readiness == wanted);
            found.map(|(node, _)| node.0).collect()
        };
        let version = match self.is_adopted() {
            true => ClusterVersion::NEWEST,
            false => ClusterVersion::V0_4,
        };
        let mut info = ClusterVersionInfo::default();
        (info.version, info.newest) = (version.to_string(), ClusterVersion::NEWEST.to_string());
        info.adoption_in_ms = time_until_adoption(members).map(|time| time.as_millis() as u64);
        info.older = nodes(Readiness::Older);
        info.unreachable = nodes(Readiness::Unreachable);
        info.delayed = nodes(Readiness::Delayed);
        info
    }

    fn census(&self) -> FeatureSupport {
        self.features.census(&self.cluster.directory(), &[])
    }

    fn is_adopted(&self) -> bool {
        self.cluster.directory().uses(Feature::Version5)
    }
}
