//! Handles messages and requests from peers.

use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use coracle_client::{Code, Happening};
use coracle_contract::Digest;
use coracle_driver::steward::has_left;
use coracle_driver::timekeeper::Timekeeper;
use coracle_driver::{Event, SnapshotError, SnapshotStore as _};
use coracle_proto::{Envelope, GroupId, NodeId};
use coracle_transport::{BoxFuture, BulkReader, BulkSource, BytesSource, Handler, Refusal};
use tokio::time::Instant;
use tracing::{debug, info};

use crate::server::artifacts::ArtifactStore;
use crate::server::artifacts::plugins::PluginError;
use crate::server::artifacts::transfers::{SnapshotSource, blocking};
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::Inbox;
use crate::server::observe::survey::json_reply;
use crate::server::placement::rollback_data::{serve_entries, serve_state};
use crate::server::rpc::bulk::{Bulk, LinkedLengths};
use crate::server::rpc::reply::{CallReply, Certificate, Unwilling};
use crate::server::rpc::wire::encode_result;
use crate::server::rpc::{CALL_TIMEOUT, Call, Failure, FailureKind, Reply as _, Request, request};
use crate::server::services::Services;

/// Receives what peers send.
#[derive(Debug)]
pub(crate) struct Responder {
    inbox: Inbox,
    cluster: Arc<ClusterView>,
    /// The node's services. Set after construction, because they depend on the transport.
    services: OnceLock<Weak<Services>>,
    /// The runtime for client requests, including forwarded ones.
    clients: tokio::runtime::Handle,
}

impl Responder {
    pub(crate) fn new(inbox: Inbox, cluster: Arc<ClusterView>) -> Arc<Self> {
        Arc::new(Self {
            inbox,
            cluster,
            services: OnceLock::new(),
            clients: tokio::runtime::Handle::current(),
        })
    }

    /// Starts serving requests. Later calls have no effect.
    pub(crate) fn serve_with(&self, services: &Arc<Services>) {
        self.services.get_or_init(|| Arc::downgrade(services));
    }

    fn services(&self) -> Option<Arc<Services>> {
        self.services.get()?.upgrade()
    }
}

impl Handler for Responder {
    fn received(&self, from: NodeId, envelopes: Vec<Envelope>) {
        if !self.inbox.receive(envelopes) {
            debug!(%from, "messages dropped: the node is overloaded");
        }
    }

    fn peer_zone(&self, node: NodeId, zone: Option<String>) {
        self.inbox.push(Event::Zone { node, zone });
    }

    fn peer_up(&self, node: NodeId) {
        info!(peer = %node, "connected");
        self.cluster
            .events
            .publish_node_event(Happening::PeerUp { peer: node.0 });
        self.inbox.push(Event::PeerUp(node));
        self.cluster.changes.notify();
    }

    fn peer_down(&self, node: NodeId) {
        info!(peer = %node, "connection lost");
        self.cluster
            .events
            .publish_node_event(Happening::PeerDown { peer: node.0 });
        self.inbox.push(Event::PeerDown(node));
    }

    fn accepts(&self, node: NodeId) -> Result<(), Refusal> {
        let directory = self.cluster.latest_directory();
        let system = self.cluster.workers.get(GroupId::SYSTEM);
        match system.is_some_and(|system| has_left(node, &directory, &system)) {
            true => Err(Refusal::Removed),
            false => Ok(()),
        }
    }

    fn join(&self, request: Bytes, exporter: [u8; 32], outdated: bool) -> BoxFuture<Bytes> {
        let services = self.services();
        Box::pin(async move {
            let Some(services) = services else {
                return Bytes::new();
            };
            let stopped = services.parts.alarm.stopped();
            tokio::select! {
                answer = services.joins.answer(request, exporter, outdated) => answer,
                () = stopped => Bytes::new(),
            }
        })
    }

    fn request(&self, from: NodeId, body: Bytes) -> BoxFuture<Bytes> {
        let services = self.services();
        let mut task = tokio::task::JoinSet::new();
        let answer = async move {
            let result = match (services, Call::decode(&body)) {
                (Some(services), Ok(call)) => {
                    let stopped = services.parts.alarm.stopped();
                    tokio::select! {
                        result = execute(&services, from, call) => result,
                        () = stopped => Err(FailureKind::Stopped.into()),
                    }
                }
                (None, _) => Err(FailureKind::Stopping.into()),
                (_, Err(reason)) => {
                    let detail = format!("invalid request from {from}: {reason}");
                    Err(Failure::not_applied(Code::BadRequest, detail))
                }
            };
            encode_result(&result)
        };
        task.spawn_on(answer, &self.clients);
        Box::pin(async move {
            let answer = task.join_next().await.and_then(Result::ok);
            answer.unwrap_or_else(|| encode_result(&Err(FailureKind::Stopped.into())))
        })
    }

    fn bulk(
        &self,
        from: NodeId,
        header: Bytes,
        reader: BulkReader,
    ) -> BoxFuture<Result<Bytes, String>> {
        let services = self.services();
        Box::pin(async move {
            let services = services.ok_or("the node is stopping")?;
            match Bulk::decode(&header)? {
                Bulk::Snapshot(offer) => {
                    let offer = (offer, LinkedLengths::behind::<Bulk>(&header));
                    let stopped = services.parts.alarm.stopped();
                    tokio::select! {
                        result = services.parts.transfers.receive(from, offer, reader) => {
                            result.map_err(|error| error.to_string())
                        }
                        () = stopped => Err("the node is stopping".to_owned()),
                    }
                }
                Bulk::Plugin { .. }
                | Bulk::Newest { .. }
                | Bulk::Image { .. }
                | Bulk::RollbackState { .. }
                | Bulk::RollbackEntries { .. } => {
                    Err("this kind of data must be fetched, and cannot be pushed".to_owned())
                }
            }
        })
    }

    fn bulk_fetch(
        &self,
        _from: NodeId,
        header: Bytes,
    ) -> BoxFuture<Result<Box<dyn BulkSource>, String>> {
        let services = self.services();
        Box::pin(async move {
            let services = services.ok_or("the node is stopping")?;
            match Bulk::decode(&header)? {
                Bulk::Newest { group, at_least } => {
                    let given = services
                        .parts
                        .transfers
                        .serve_newest(GroupId(group), at_least)
                        .await;
                    given.map_err(|error| error.to_string())
                }
                Bulk::Plugin { digest } => {
                    serve_plugin(Arc::clone(&services.parts.artifacts), digest).await
                }
                Bulk::Image { digest } => {
                    blocking(move || serve_image(&services.parts.artifacts, digest)).await
                }
                Bulk::RollbackState { group, upgrade } => {
                    blocking(move || serve_state(&services.parts, GroupId(group), upgrade)).await
                }
                Bulk::RollbackEntries {
                    group,
                    upgrade,
                    first,
                } => {
                    blocking(move || serve_entries(&services.parts, GroupId(group), upgrade, first))
                        .await
                }
                Bulk::Snapshot(_) => {
                    Err("a snapshot offer must be pushed, and cannot be fetched".to_owned())
                }
            }
        })
    }
}

/// Dispatches a peer's request to its service. Fails with `NotLeader` if another node must handle it.
async fn execute(services: &Services, from: NodeId, call: Call) -> Result<CallReply, Failure> {
    /// Like `match`, and each arm has to give the reply of its request.
    macro_rules! reply {
        ($($name:ident($request:pat) => $reply:expr,)*) => {
            match call {
                $(Call::$name($request) => <request::$name as Request>::Reply::into_wire($reply),)*
            }
        };
    }
    let (parts, deadline) = (&services.parts, Instant::now() + CALL_TIMEOUT);
    Ok(reply! {
        Apply(request) => services.commands.apply_here(request, deadline).await?,
        Try(request) => services.commands.try_here(request, deadline).await?,
        Events(request) => services.feeds.read_at_leader(request, deadline).await?,
        Describe(request) => services.methods.describe_here(request, deadline).await?,
        Run(request) => services.commands.run_here(request, deadline).await?,
        OpenSession(request) => services.commands.open_here(request, deadline).await?,
        Query(request) => services.queries.query_here(request, deadline).await?,
        Inspect(request) => services.inspector.inspect_here(request, deadline).await?,
        ChangeFailedWork(request) => services.failed_work.change_here(request, deadline).await?,
        ReadPoint(request) => parts.replicas.read_point_here(request, deadline).await?,
        Directory(request) => parts.replicas.encoded_here(request, deadline).await?,

        CreateFsm(request) => services.creator.create_one(request, (0, false), deadline).await?,
        CreateFsmAbove(request) => services.creator.create_one(request.fsm, (request.base, false), deadline).await?,
        CreateFsmForRestore(request) => {
            services.creator.create_one(request.fsm, (request.base, true), deadline).await?
        },
        CreateFsms(request) => services.creator.create(request, deadline).await?,
        LastIndexes(request) => json_reply(&services.creator.last_indexes_here(&request.names)),
        Started(request) => services.starts.started_here(&request.groups, deadline).await,
        RemoveFsm(request) => services.lifecycle.remove_here(request, deadline).await?,
        Upgrade(request) => services.upgrades.upgrade_here(request, deadline).await?,
        SetLimits(request) => services.upgrades.limit_here(request, deadline).await?,
        SetPaused(request) => services.pauses.set_here(request, deadline).await?,
        Checkpoint(request) => services.checkpoints.checkpoint_here(request.group, deadline).await?,
        Export(request) => services.checkpoints.export_here(request.group, deadline).await?,
        Restore(request) => services.restores.restore_here(request, deadline).await?,
        UpgradeBy(request) => services.upgrades.upgrade_here_by(request, deadline).await?,
        UpgradeDroppingTimers(request) => services.upgrades.upgrade_dropping_timers_here(request, deadline).await?,
        RestoreBy(request) => services.restores.restore_here_by(request, deadline).await?,
        CancelRestore(request) => services.cancellations.cancel_here(request, deadline).await?,
        PlanCreation(request) => services.creator.plan(request, deadline).await?,
        RemoveRetired(request) => services.cancellations.remove_here(request, deadline).await?,
        RollBack(request) => services.rollbacks.roll_back_here(request, deadline).await?,
        UpgradeStatus(asked) => services.upgrade_tracker.status_here(asked, deadline).await?,
        CancelUpgrade(asked) => services.migrations.cancel_here(asked, deadline).await?,
        OwnsUpload(asked) => parts.artifacts.check_upload_owner_here(asked).await?,
        CheckRoom(asked) => parts.artifacts.room.check_copy(asked.bytes, 0)?,
        Keeps(request) => parts.artifacts.kept.get(request.group, request.upgrade).map(|_| request.upgrade),
        TryWay(request) => services.trials.try_here(from, request).await,
        Recall(request) => services.commands.recall_here(request, deadline).await?,
        LastIndex(request) => Some(parts.artifacts.removed_fsms.last_index(&request.name)),
        StageImage(request) => parts.artifacts.image_here(request.image, &[request.from]).await.map(drop)?,
        Stage(request) => services.catalog.stage_here(request, deadline).await?,
        Staging(request) => services.catalog.staged_here(&request.plugin),

        Deliver(request) => services.relays.executor.deliver_here(request, deadline).await?,
        ProposeLink(request) => services.relays.executor.propose_here(request, deadline).await?,
        PauseWrites(asked) => parts.replicas.pause_writes_here(asked, deadline).await?,
        PauseCourier(request) => services.relays.pause_here(request, deadline).await?,
        LinkEnds(request) => services.link_reader.ends_here(request, deadline).await?,

        Member(request) => services.members.change_here(request, deadline).await?,
        Join(request) => services.joins.admit_here(request, deadline).await?,
        Moved(request) => record_peer_address(parts, from, &request.quic)?,

        Identity(_) => services.certificates.identity()?,
        AuthorityKey(_) => services.certificates.share_authority(from)?,
        Certify(request) => Certificate(services.certificates.certify(from, &request.csr)?),
        CertifyClient(request) => services.certificates.certify_client_here(&request.csr)?,
        ReplaceAuthority(_) => services.rotation.replace_authority_here(deadline).await?,
        FinishAuthority(request) => services.rotation.finish_authority_here(request.force, deadline).await?,

        Skip(request) => services.skips.skip_here(request, deadline).await?,
        Survivor(request) => json_reply(&services.recoveries.survivor_here(request.group, deadline).await?),
        IsStuck(request) => services.skips.hold(request, deadline).await?,
        Testify(request) => services.divergence.report_chains(&request.at),
        Rule(request) => services.divergence.apply_verdict_here(request.group, request.ruling, deadline).await?,

        Clock(_) => parts.cluster.time.with(Timekeeper::tell),
        AcceptClock(request) => services.rewinds.accept_here(request.back_only),
        Rewind(request) => services.rewinds.rewind_here(request, deadline).await?,

        Transfer(request) => services.leaderships.transfer_here(request.group, request.to, deadline).await?,
        AskReadiness(asked) => json_reply(&services.adoption.answer(asked.delays).await?),
        Draining(_) => Unwilling(parts.eligibility.is_unwilling()),
        Leading(_) => json_reply(&services.leaderships.leading_here()),
        Load(_) => json_reply(&services.load.report()),
        Health(_) => services.monitor.report_for_peer(),
        Timings(request) => json_reply(&services.slow.timings_here(&request.entries)),
        SlowRecords(request) => json_reply(&services.slow.list_here(&request)),
        Counters(request) => json_reply(&services.statistics.count_here(&request)),
        Resources(_) => json_reply(&services.resource_monitor.read_here().await),
        Configure(request) => services.configurator.configure_here(&request.set).await?,
    })
}

/// Notes a peer's new address. The peer's certificate authenticates the change, and the directory is updated later.
fn record_peer_address(parts: &Components, node: NodeId, quic: &str) -> Result<(), Failure> {
    let address = quic.parse().map_err(|_| {
        let detail = format!("{quic:?} is not an address");
        Failure::not_applied(Code::BadRequest, detail)
    })?;
    parts.peers.record_announced_address(node, address);
    parts.cluster.changes.notify();
    Ok(())
}

async fn serve_plugin(
    artifacts: Arc<ArtifactStore>,
    digest: Digest,
) -> Result<Box<dyn BulkSource>, String> {
    let plugins = Arc::clone(&artifacts.plugins);
    let read = move || Ok::<_, PluginError>((plugins.is_stored(&digest), plugins.stored(digest)?));
    match blocking(read).await? {
        (_, Some(bytes)) => Ok(Box::new(BytesSource::new(bytes))),
        (false, None) => Err(format!("plugin {digest} is not here")),
        (true, None) => {
            // Refetch the corrupt file. If this fails, the next local use retries.
            tokio::spawn(async move { artifacts.plugin_file(digest).await.map(drop) });
            Err(format!("the file of plugin {digest} was damaged here"))
        }
    }
}

fn serve_image(
    artifacts: &ArtifactStore,
    digest: Digest,
) -> Result<Box<dyn BulkSource>, SnapshotError> {
    let image = artifacts.files.image(&digest)?;
    let reader = artifacts.files.open_image(&digest)?;
    Ok(Box::new(SnapshotSource::new(reader, image.last, digest)))
}
