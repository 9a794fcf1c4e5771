//! Reads the rows and timers of an fsm for operators, without calling the plugin (docs/operators/inspecting.md).
//!
//! The worker only hands out a copy of the rows, which takes constant time. Another thread reads the disk.

mod error;
mod pages;
mod table;
mod views;

use std::sync::Arc;

use coracle_client::{Code, RowPage};
use coracle_driver::features::Feature;
use coracle_driver::fsm::Worker;
use coracle_driver::shares::Work;
use coracle_proto::GroupId;
use serde::Serialize;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use self::error::InspectionError;
use self::views::{View, Views};
use crate::api::inspection::{Inspection, Scan, Source, cursor};
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::data::throttle::Throttle;
use crate::server::fsms::Fsms;
use crate::server::fsms::pool::processor_time;
use crate::server::peers::Peers;
use crate::server::replicas::Replicas;
use crate::server::router::Router;
use crate::server::rpc::reply::JsonReply;
use crate::server::rpc::{Failure, FailureKind, request};

#[derive(Debug)]
pub(crate) struct Inspector {
    cluster: Arc<ClusterView>,
    peers: Arc<Peers>,
    replicas: Arc<Replicas>,
    router: Arc<Router>,
    fsms: Arc<Fsms>,
    throttle: Arc<Throttle>,
    views: Arc<Views>,
}

impl Inspector {
    pub(crate) fn new(parts: &Components, throttle: &Arc<Throttle>) -> Arc<Self> {
        Arc::new(Self {
            cluster: Arc::clone(&parts.cluster),
            peers: Arc::clone(&parts.peers),
            replicas: Arc::clone(&parts.replicas),
            router: Arc::clone(&parts.router),
            fsms: Arc::clone(&parts.fsms),
            throttle: Arc::clone(throttle),
            views: Arc::default(),
        })
    }

    /// Returns the reply as JSON, from the fsm's leader or from the node that keeps the requested view.
    pub(crate) async fn inspect(
        &self,
        fsm: &str,
        inspection: Inspection,
        deadline: Instant,
    ) -> Result<String, Failure> {
        let group = self.router.group_of(fsm, deadline).await?;
        let source = match &inspection {
            Inspection::Rows(scan) => scan.source,
            _ => Source::Latest,
        };
        let request = request::Inspect { group, inspection };
        let here = |request| self.inspect_here(request, deadline);
        let JsonReply(json) = match source {
            Source::View { node, .. } if node == self.cluster.node => here(request).await?,
            Source::View { node, .. } if self.peers.reaches(node) => {
                self.peers.request(node, request, deadline).await?
            }
            Source::View { node, .. } => return Err(InspectionError::ViewUnreachable(node).into()),
            Source::Latest | Source::NewView => {
                let reply = self.router.at_leader(request, deadline, here).await;
                reply.map_err(|failure| self.explain_old_leader(group, failure))?
            }
        };
        Ok(json)
    }

    /// Replaces the "malformed request" error from a leader of an earlier release with a clearer one.
    fn explain_old_leader(&self, group: GroupId, failure: Failure) -> Failure {
        if failure.code() == Code::BadRequest
            && let Some(leader) = self.router.last_leader(group)
            && let Some(introduction) = self.peers.introduction(leader)
            && !introduction
                .features
                .contains(Feature::SchemaChanges.name())
        {
            return InspectionError::OldLeader(leader).into();
        }
        failure
    }

    /// Serves an inspection locally. This node must lead the fsm, unless the request names a view.
    pub(crate) async fn inspect_here(
        &self,
        request::Inspect { group, inspection }: request::Inspect,
        deadline: Instant,
    ) -> Result<JsonReply, Failure> {
        match inspection {
            Inspection::Tables => {
                let mut view = self.latest(group, deadline).await?;
                self.reply(group, move || pages::tables(&mut view.rows))
                    .await
            }
            Inspection::Row { table, key } => {
                let mut view = self.latest(group, deadline).await?;
                self.reply(group, move || pages::row(&mut view.rows, &table, &key))
                    .await
            }
            Inspection::Rows(scan) => self.scan(group, scan, deadline).await,
            Inspection::Timers { after, limit } => {
                self.admit_at_leader(group, deadline).await?;
                let (cluster, limit) = (Arc::clone(&self.cluster), usize::from(limit));
                // The additional timer shows whether another page follows.
                let list = move |worker: &Worker| {
                    charged(&cluster, group, || worker.timers(after, limit + 1))
                };
                let timers = self.fsms.visit(group, false, list, deadline).await?;
                let timers = timers.ok_or(InspectionError::NotRunning)?;
                self.reply(group, move || Ok(pages::timers(&timers, limit)))
                    .await
            }
            Inspection::FailedWork {
                selection,
                after,
                limit,
            } => {
                self.admit_at_leader(group, deadline).await?;
                let (cluster, limit) = (Arc::clone(&self.cluster), usize::from(limit));
                let list = move |worker: &Worker| {
                    charged(&cluster, group, || {
                        worker.failed_work(&selection, after, limit + 1)
                    })
                };
                let listed = self.fsms.visit(group, false, list, deadline).await?;
                let listed = listed.ok_or(InspectionError::NotRunning)?;
                self.reply(group, move || Ok(pages::failed_work(listed, limit)))
                    .await
            }
        }
    }

    async fn scan(
        &self,
        group: GroupId,
        scan: Scan,
        deadline: Instant,
    ) -> Result<JsonReply, Failure> {
        let mut view = match scan.source {
            Source::Latest | Source::NewView => self.latest(group, deadline).await?,
            Source::View { id, .. } => {
                // This comes first so that the view does not expire while its tenant is throttled.
                let view = self.views.get(group, id, Instant::now())?;
                self.admit(group, deadline).await?;
                view
            }
        };
        let (cluster, views) = (Arc::clone(&self.cluster), Arc::clone(&self.views));
        let read = move || -> Result<RowPage, InspectionError> {
            let mut page = pages::rows(&mut view.rows, &scan)?;
            page.index = view.index;
            let id = match (scan.source, page.next.is_some()) {
                (Source::NewView, true) => Some(views.open(&cluster, view)?),
                (Source::View { id, .. }, true) => Some(id),
                (Source::View { id, .. }, false) => {
                    views.finish(id);
                    None
                }
                (Source::NewView, false) | (Source::Latest, _) => None,
            };
            page.view = id.map(|id| cursor([cluster.node.0, id]));
            Ok(page)
        };
        self.reply(group, read).await
    }

    /// Returns rows that include every acknowledged write. A sleeping fsm wakes up for this.
    async fn latest(&self, group: GroupId, deadline: Instant) -> Result<View, Failure> {
        self.admit_at_leader(group, deadline).await?;
        let found = self.fsms.visit(group, true, Worker::rows, deadline).await?;
        let (index, rows) = found.ok_or(InspectionError::NotRunning)?;
        Ok(View { group, index, rows })
    }

    async fn admit_at_leader(&self, group: GroupId, deadline: Instant) -> Result<(), Failure> {
        self.replicas.confirm_lead(group, deadline).await?;
        self.replicas.check_serving(group)?;
        self.admit(group, deadline).await
    }

    /// Waits for the tenant's share, and counts the request like a query.
    async fn admit(&self, group: GroupId, deadline: Instant) -> Result<(), Failure> {
        let work = Work {
            group,
            count: 1,
            log_bytes: None,
        };
        self.throttle.wait(work, deadline).await?;
        self.cluster.usage.charge(group, (1, 0));
        Ok(())
    }

    /// Builds and encodes a reply on a thread that may wait for the disk.
    async fn reply<T: Serialize>(
        &self,
        group: GroupId,
        read: impl FnOnce() -> Result<T, InspectionError> + Send + 'static,
    ) -> Result<JsonReply, Failure> {
        let cluster = Arc::clone(&self.cluster);
        let encode =
            |reply: T| serde_json::to_string(&reply).expect("invariant: the value is serializable");
        let json = spawn_blocking(move || charged(&cluster, group, || read().map(encode)));
        Ok(JsonReply(json.await.map_err(|_| FailureKind::Stopping)??))
    }
}

/// Charges the fsm's tenant one unit of fuel for each nanosecond of processor time, as for other work of the host.
fn charged<T>(cluster: &ClusterView, group: GroupId, work: impl FnOnce() -> T) -> T {
    let before = processor_time();
    let result = work();
    let nanos = processor_time().saturating_sub(before).as_nanos();
    cluster
        .usage
        .charge(group, (0, u64::try_from(nanos).unwrap_or(u64::MAX)));
    result
}
