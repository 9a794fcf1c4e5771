//! Handles messages and requests from peers.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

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

use crate::server::consensus::Inbox;
use crate::server::known::Known;
use crate::server::library::Library;
use crate::server::library::plugins::PluginError;
use crate::server::library::transfers::{SnapshotSource, blocking};
use crate::server::observe::survey::tell;
use crate::server::owners::Owners;
use crate::server::parts::Parts;
use crate::server::placement::rollback_data::{give_entries, give_state};
use crate::server::rpc::bulk::{Bulk, LinkedLengths};
use crate::server::rpc::reply::{CallReply, Certificate, Unwilling};
use crate::server::rpc::wire::encode_result;
use crate::server::rpc::{Call, Failure, Reply as _, Request, Why, request};

/// The timeout for handling a peer's call. The peer's own deadline is usually earlier.
const CALL_TIMEOUT: Duration = Duration::from_secs(120);

/// Receives what peers send.
#[derive(Debug)]
pub(crate) struct Responder {
    inbox: Inbox,
    known: Arc<Known>,
    /// The node's services. Set after construction, because they depend on the transport.
    owners: OnceLock<Weak<Owners>>,
    /// The runtime for client requests, including forwarded ones.
    clients: tokio::runtime::Handle,
}

impl Responder {
    pub(crate) fn new(inbox: Inbox, known: Arc<Known>) -> Arc<Self> {
        Arc::new(Self {
            inbox,
            known,
            owners: OnceLock::new(),
            clients: tokio::runtime::Handle::current(),
        })
    }

    /// Starts serving requests. Later calls have no effect.
    pub(crate) fn serve_with(&self, owners: &Arc<Owners>) {
        self.owners.get_or_init(|| Arc::downgrade(owners));
    }

    fn owners(&self) -> Option<Arc<Owners>> {
        self.owners.get()?.upgrade()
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
        self.known.events.publish_node_event(Happening::PeerUp { peer: node.0 });
        self.inbox.push(Event::PeerUp(node));
        self.known.changes.notify();
    }

    fn peer_down(&self, node: NodeId) {
        info!(peer = %node, "connection lost");
        self.known.events.publish_node_event(Happening::PeerDown { peer: node.0 });
        self.inbox.push(Event::PeerDown(node));
    }

    fn accepts(&self, node: NodeId) -> Result<(), Refusal> {
        let directory = self.known.latest_directory();
        let system = self.known.workers.get(GroupId::SYSTEM);
        match system.is_some_and(|system| has_left(node, &directory, &system)) {
            true => Err(Refusal::Removed),
            false => Ok(()),
        }
    }

    fn join(&self, request: Bytes, exporter: [u8; 32], outdated: bool) -> BoxFuture<Bytes> {
        let owners = self.owners();
        Box::pin(async move {
            let Some(owners) = owners else {
                return Bytes::new();
            };
            let stopped = owners.parts.alarm.stopped();
            tokio::select! {
                answer = owners.joins.answer(request, exporter, outdated) => answer,
                () = stopped => Bytes::new(),
            }
        })
    }

    fn request(&self, from: NodeId, body: Bytes) -> BoxFuture<Bytes> {
        let owners = self.owners();
        let mut task = tokio::task::JoinSet::new();
        let answer = async move {
            let result = match (owners, Call::decode(&body)) {
                (Some(owners), Ok(call)) => {
                    let stopped = owners.parts.alarm.stopped();
                    tokio::select! {
                        result = execute(&owners, from, call) => result,
                        () = stopped => Err(Why::Stopped.into()),
                    }
                }
                (None, _) => Err(Why::Stopping.into()),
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
            answer.unwrap_or_else(|| encode_result(&Err(Why::Stopped.into())))
        })
    }

    fn bulk(
        &self,
        from: NodeId,
        header: Bytes,
        reader: BulkReader,
    ) -> BoxFuture<Result<Bytes, String>> {
        let owners = self.owners();
        Box::pin(async move {
            let owners = owners.ok_or("the node is stopping")?;
            match Bulk::decode(&header)? {
                Bulk::Snapshot(offer) => {
                    let offer = (offer, LinkedLengths::behind::<Bulk>(&header));
                    let stopped = owners.parts.alarm.stopped();
                    tokio::select! {
                        result = owners.parts.transfers.receive(from, offer, reader) => {
                            result.map_err(|error| error.to_string())
                        }
                        () = stopped => Err("the node is stopping".to_owned()),
                    }
                }
                Bulk::Plugin { .. }
                | Bulk::Newest { .. }
                | Bulk::Image { .. }
                | Bulk::RollbackState { .. }
                | Bulk::RollbackEntries { .. } => Err("this kind of data must be fetched, and cannot be pushed".to_owned()),
            }
        })
    }

    fn bulk_fetch(
        &self,
        _from: NodeId,
        header: Bytes,
    ) -> BoxFuture<Result<Box<dyn BulkSource>, String>> {
        let owners = self.owners();
        Box::pin(async move {
            let owners = owners.ok_or("the node is stopping")?;
            match Bulk::decode(&header)? {
                Bulk::Newest { group, at_least } => {
                    let given = owners.parts.transfers.give(GroupId(group), at_least).await;
                    given.map_err(|error| error.to_string())
                }
                Bulk::Plugin { digest } => {
                    give_plugin(Arc::clone(&owners.parts.library), digest).await
                }
                Bulk::Image { digest } => {
                    blocking(move || give_image(&owners.parts.library, digest)).await
                }
                Bulk::RollbackState { group, upgrade } => {
                    blocking(move || give_state(&owners.parts, GroupId(group), upgrade)).await
                }
                Bulk::RollbackEntries {
                    group,
                    upgrade,
                    first,
                } => {
                    blocking(move || give_entries(&owners.parts, GroupId(group), upgrade, first))
                        .await
                }
                Bulk::Snapshot(_) => Err("a snapshot offer must be pushed, and cannot be fetched".to_owned()),
            }
        })
    }
}

/// Dispatches a peer's request to its service. Fails with `NotLeader` if another node must handle it.
async fn execute(owners: &Owners, from: NodeId, call: Call) -> Result<CallReply, Failure> {
    /// Like `match`, and each arm has to give the reply of its request.
    macro_rules! reply {
        ($($name:ident($request:pat) => $reply:expr,)*) => {
            match call {
                $(Call::$name($request) => <request::$name as Request>::Reply::into_wire($reply),)*
            }
        };
    }
    let (parts, deadline) = (&owners.parts, Instant::now() + CALL_TIMEOUT);
    Ok(reply! {
        Apply(request) => owners.commands.apply_here(request, deadline).await?,
        Try(request) => owners.commands.try_here(request, deadline).await?,
        Events(request) => owners.feeds.read_at_leader(request, deadline).await?,
        Describe(request) => owners.methods.describe_here(request, deadline).await?,
        Run(request) => owners.commands.run_here(request, deadline).await?,
        OpenSession(request) => owners.commands.open_here(request, deadline).await?,
        Query(request) => owners.queries.query_here(request, deadline).await?,
        Inspect(request) => owners.inspector.inspect_here(request, deadline).await?,
        ReadPoint(request) => parts.replicas.read_point_here(request, deadline).await?,
        Directory(request) => parts.replicas.encoded_here(request, deadline).await?,

        CreateFsm(request) => owners.creator.create_one(request, (0, false), deadline).await?,
        CreateFsmAbove(request) => owners.creator.create_one(request.fsm, (request.base, false), deadline).await?,
        CreateFsmForRestore(request) => {
            owners.creator.create_one(request.fsm, (request.base, true), deadline).await?
        },
        CreateFsms(request) => owners.creator.create(request, deadline).await?,
        LastIndexes(request) => tell(&owners.creator.last_indexes_here(&request.names)),
        Started(request) => owners.starts.started_here(&request.groups, deadline).await,
        RemoveFsm(request) => owners.lifecycle.remove_here(request, deadline).await?,
        Upgrade(request) => owners.upgrades.upgrade_here(request, deadline).await?,
        SetLimits(request) => owners.upgrades.limit_here(request, deadline).await?,
        Checkpoint(request) => owners.checkpoints.checkpoint_here(request.group, deadline).await?,
        Export(request) => owners.checkpoints.export_here(request.group, deadline).await?,
        Restore(request) => owners.restores.restore_here(request, deadline).await?,
        UpgradeBy(request) => owners.upgrades.upgrade_here_by(request, deadline).await?,
        RestoreBy(request) => owners.restores.restore_here_by(request, deadline).await?,
        CancelRestore(request) => owners.cancellations.cancel_here(request, deadline).await?,
        PlanCreation(request) => owners.creator.plan(request, deadline).await?,
        RemoveRetired(request) => owners.cancellations.remove_here(request, deadline).await?,
        RollBack(request) => owners.rollbacks.roll_back_here(request, deadline).await?,
        UpgradeStatus(asked) => owners.upgrade_tracker.status_here(asked, deadline).await?,
        CancelUpgrade(asked) => owners.migrations.cancel_here(asked, deadline).await?,
        OwnsUpload(asked) => parts.library.check_upload_owner_here(asked).await?,
        CheckRoom(asked) => parts.library.room.check_copy(asked.bytes, 0)?,
        Keeps(request) => parts.library.kept.get(request.group, request.upgrade).map(|_| request.upgrade),
        TryWay(request) => owners.trials.try_here(from, request).await,
        Recall(request) => owners.commands.recall_here(request, deadline).await?,
        LastIndex(request) => Some(parts.library.removed_fsms.last_index(&request.name)),
        StageImage(request) => parts.library.image_here(request.image, &[request.from]).await.map(drop)?,
        Stage(request) => owners.catalog.stage_here(request, deadline).await?,
        Staging(request) => owners.catalog.staged_here(&request.plugin),

        Deliver(request) => owners.couriers.carrier.deliver_here(request, deadline).await?,
        ProposeLink(request) => owners.couriers.carrier.propose_here(request, deadline).await?,
        PauseWrites(asked) => parts.replicas.pause_writes_here(asked, deadline).await?,
        PauseCourier(request) => owners.couriers.pause_here(request, deadline).await?,
        LinkEnds(request) => owners.link_reader.ends_here(request, deadline).await?,

        Member(request) => owners.members.change_here(request, deadline).await?,
        Join(request) => owners.joins.admit_here(request, deadline).await?,
        Moved(request) => moved(parts, from, &request.quic)?,

        Identity(_) => owners.certificates.identity()?,
        AuthorityKey(_) => owners.certificates.share_authority(from)?,
        Certify(request) => Certificate(owners.certificates.certify(from, &request.csr)?),
        CertifyClient(request) => owners.certificates.certify_client_here(&request.csr)?,
        ReplaceAuthority(_) => owners.rotation.replace_authority_here(deadline).await?,
        FinishAuthority(request) => owners.rotation.finish_authority_here(request.force, deadline).await?,

        Skip(request) => owners.skips.skip_here(request, deadline).await?,
        Survivor(request) => tell(&owners.recoveries.survivor_here(request.group).await?),
        IsStuck(request) => owners.skips.hold(request, deadline).await?,
        Testify(request) => owners.divergence.testify(&request.at),
        Rule(request) => owners.divergence.rule_here(request.group, request.ruling, deadline).await?,

        Clock(_) => parts.known.time.with(Timekeeper::tell),
        AcceptClock(request) => owners.rewinds.accept_here(request.back_only),
        Rewind(request) => owners.rewinds.rewind_here(request, deadline).await?,

        Transfer(request) => owners.leaderships.transfer_here(request.group, request.to, deadline).await?,
        Draining(_) => Unwilling(parts.fitness.is_unwilling()),
        Leading(_) => tell(&owners.leaderships.leading_here()),
        Load(_) => tell(&owners.load.report()),
        Health(_) => owners.monitor.tell_health(),
        Timings(request) => tell(&owners.slow.timings_here(&request.entries)),
        SlowRecords(request) => tell(&owners.slow.list_here(&request)),
        Counters(request) => tell(&owners.statistics.count_here(&request)),
        Resources(_) => tell(&owners.gauges.read_here().await),
        Configure(request) => owners.configurator.configure_here(&request.set).await?,
    })
}

/// Notes a peer's new address. The peer's certificate authenticates the change, and the directory is updated later.
fn moved(parts: &Parts, node: NodeId, quic: &str) -> Result<(), Failure> {
    let address = quic.parse().map_err(|_| {
        let detail = format!("{quic:?} is not an address");
        Failure::not_applied(Code::BadRequest, detail)
    })?;
    parts.peers.note_told(node, address);
    parts.known.changes.notify();
    Ok(())
}

async fn give_plugin(library: Arc<Library>, digest: Digest) -> Result<Box<dyn BulkSource>, String> {
    let plugins = Arc::clone(&library.plugins);
    let read = move || Ok::<_, PluginError>((plugins.is_stored(&digest), plugins.stored(digest)?));
    match blocking(read).await? {
        (_, Some(bytes)) => Ok(Box::new(BytesSource::new(bytes))),
        (false, None) => Err(format!("plugin {digest} is not here")),
        (true, None) => {
            // Refetch the corrupt file. If this fails, the next local use retries.
            tokio::spawn(async move { library.plugin_file(digest).await.map(drop) });
            Err(format!("the file of plugin {digest} was damaged here"))
        }
    }
}

fn give_image(library: &Library, digest: Digest) -> Result<Box<dyn BulkSource>, SnapshotError> {
    let image = library.files.image(&digest)?;
    let reader = library.files.open_image(&digest)?;
    Ok(Box::new(SnapshotSource::new(reader, image.last, digest)))
}
