//! The shared components from which services are built. Each service keeps only those that it uses.

use std::sync::Arc;

use coracle_proto::NodeId;

use crate::metrics::Metrics;
use crate::server::alarm::Alarm;
use crate::server::consensus::Inbox;
use crate::server::consensus::fitness::Fitness;
use crate::server::consensus::log_writer::Backlog;
use crate::server::fsms::Fsms;
use crate::server::fsms::checks::Checks;
use crate::server::known::Known;
use crate::server::library::Library;
use crate::server::library::transfers::Transfers;
use crate::server::peers::Peers;
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::settings::Settings;

#[derive(Debug)]
pub(crate) struct Parts {
    pub(crate) node: NodeId,
    pub(crate) known: Arc<Known>,
    pub(crate) inbox: Inbox,
    pub(crate) peers: Arc<Peers>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) router: Arc<Router>,
    pub(crate) fsms: Arc<Fsms>,
    pub(crate) checks: Arc<Checks>,
    pub(crate) library: Arc<Library>,
    pub(crate) transfers: Arc<Transfers>,
    pub(crate) backlog: Arc<Backlog>,
    pub(crate) fitness: Arc<Fitness>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) alarm: Alarm,
}
