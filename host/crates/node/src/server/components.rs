//! The shared components from which services are built. Each service keeps only those that it uses.

use std::sync::Arc;

use coracle_proto::NodeId;

use crate::metrics::Metrics;
use crate::server::alarm::Alarm;
use crate::server::artifacts::ArtifactStore;
use crate::server::artifacts::transfers::Transfers;
use crate::server::cluster::ClusterView;
use crate::server::consensus::Inbox;
use crate::server::consensus::eligibility::LeaderEligibility;
use crate::server::consensus::log_writer::Backlog;
use crate::server::fsms::Fsms;
use crate::server::fsms::checks::Checks;
use crate::server::peers::Peers;
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::settings::Settings;

#[derive(Debug)]
pub(crate) struct Components {
    pub(crate) node: NodeId,
    pub(crate) cluster: Arc<ClusterView>,
    pub(crate) inbox: Inbox,
    pub(crate) peers: Arc<Peers>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) router: Arc<Router>,
    pub(crate) fsms: Arc<Fsms>,
    pub(crate) checks: Arc<Checks>,
    pub(crate) artifacts: Arc<ArtifactStore>,
    pub(crate) transfers: Arc<Transfers>,
    pub(crate) backlog: Arc<Backlog>,
    pub(crate) eligibility: Arc<LeaderEligibility>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) alarm: Alarm,
}
