//! Constructs a node: its components, the log and consensus threads, and the background tasks.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context as _;
use coracle_driver::directory::DirectoryHandle;
use coracle_driver::features::Feature;
use coracle_driver::fsm::WorkerContext;
use coracle_driver::{Disk, Entropy, Event, Node, Outbox, Recovered, ReplicaKind};
use coracle_log::{LowWaterMark, Reader};
use coracle_proto::{Configuration, GroupId, Index, NodeId};
use coracle_runtime::{Engine, EngineOptions};
use coracle_transport::identity::Credentials;
use coracle_transport::{Config as TransportConfig, Introduction, Transport};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::config::Config;
use crate::metrics::Metrics;
use crate::migration::saved;
use crate::server::alarm::Alarm;
use crate::server::artifacts::inbound::InboundTransfers;
use crate::server::artifacts::machines::Sandboxes;
use crate::server::artifacts::plugins::{self, Plugins};
use crate::server::artifacts::transfers::Transfers;
use crate::server::artifacts::{ArtifactStorage, ArtifactStore};
use crate::server::backups::runner::Runner;
use crate::server::clock::Clock;
use crate::server::cluster::ClusterView;
use crate::server::components::Components;
use crate::server::consensus::eligibility::LeaderEligibility;
use crate::server::consensus::event_trace::EventTrace;
use crate::server::consensus::log_writer::{Backlog, LogWriter};
use crate::server::consensus::turns::Polled;
use crate::server::consensus::{Consensus, Inbox};
use crate::server::deploy::probations::Probations;
use crate::server::deploy::reservations::Reservations;
use crate::server::deploy::retention::Retention;
use crate::server::deploy::storage_usage::StorageReporter;
use crate::server::dispatch::Dispatch;
use crate::server::epochs::epochs;
use crate::server::fsms::Fsms;
use crate::server::fsms::checks::Checks;
use crate::server::fsms::workers::Reports;
use crate::server::health::watch::Watcher;
use crate::server::hooks::Hooks;
use crate::server::peers::Peers;
use crate::server::placement::rollback_data::RollbackCopier;
use crate::server::reconciler::Poller;
use crate::server::reconciler::actions::Executor;
use crate::server::reconciler::address_book::AddressBookUpdater;
use crate::server::reconciler::reclaimer::Reclaimer;
use crate::server::reconciler::scrubber::Scrubber;
use crate::server::replicas::Replicas;
use crate::server::reserve::{self, ReservingDisk, space_for_rows};
use crate::server::responder::Responder;
use crate::server::router::Router;
use crate::server::row_store::{ROWS, RowStore};
use crate::server::security::admin_request::AdminRequests;
use crate::server::services::Services;
use crate::server::settings::file::SettingsFile;
use crate::server::settings::required::RequiredFeatures;
use crate::server::settings::{LogControl, Settings, node_config};
use crate::server::storage::{Storage, fill_random, sound_floor};
use crate::server::system_limits;

/// The number of election timeouts after which a silent peer is reported as down. Quiescent groups rely on this report.
const DETECTION_TIMEOUTS: u32 = 2;

/// The capacity of the queue of snapshot file requests. Each group has only a few at a time.
const MAX_TRANSFERS: usize = 1 << 16;

/// The capacity of the queue of replicas that a leader has contacted but that are not hosted yet. Dropped notices are
/// repeated.
const MAX_STRANGERS: usize = 4096;

/// A running node.
pub(super) struct Running {
    pub(super) services: Arc<Services>,
    pub(super) log: LogWriter,
    pub(super) consensus: Consensus,
    pub(super) tasks: Vec<JoinHandle<()>>,
}

/// Opens the node's data, then starts the components, the threads and the background tasks, in that order.
pub(super) fn assemble(
    config: Config,
    http: SocketAddr,
    transport: TransportConfig,
    storage: Storage,
    book: AddressBookUpdater,
    metrics: Arc<Metrics>,
    log_control: LogControl,
) -> anyhow::Result<Running> {
    let Storage {
        disk,
        store,
        reader,
        recovered,
        files,
    } = storage;
    let outside = ReservingDisk::wrap(Arc::clone(&disk), reader.low_water_mark());
    let engine = engine(&config, &disk, reader.low_water_mark())?;
    let directory = DirectoryHandle::default();
    let plugins = Plugins::open(
        engine,
        Arc::clone(&outside),
        directory.clone(),
        Arc::clone(&metrics),
    )?;
    let plugins = Arc::new(plugins);
    let sandboxes = Sandboxes::new(Arc::clone(&plugins), Arc::clone(&metrics));
    let kept = SettingsFile::open(disk)?;
    let required = RequiredFeatures::open(Arc::clone(&kept))?;
    let settings = Settings::open(config, kept, log_control)?;
    let context = WorkerContext {
        log: Arc::new(reader.clone()),
        snapshots: saved::for_workers(files.clone()),
        machines: sandboxes.clone().for_workers(),
        directory: directory.clone(),
        options: settings.worker_options(),
    };
    let shelf = ArtifactStorage {
        disk: outside,
        plugins,
        files,
        log: reader.clone(),
    };
    let services = services(settings, http, transport, directory, shelf, metrics)?;
    let parts = &services.parts;

    let (transfers, transferred) = mpsc::channel(MAX_TRANSFERS);
    let (strangers, unknown_peers) = mpsc::channel(MAX_STRANGERS);
    let groups = recovered.groups.iter();
    let dispatch = Dispatch {
        inherited: groups
            .map(|(id, recovered)| (*id, recovered.initial.last))
            .collect(),
        reports: Reports::connect(
            (&parts.inbox, &parts.alarm),
            &parts.cluster,
            &parts.settings,
            &parts.metrics,
            &parts.artifacts,
            &parts.fsms,
            recovered.groups.keys().copied(),
        )?,
        fsms: Arc::clone(&parts.fsms),
        engine: Arc::clone(&parts.artifacts.plugins.engine),
        peers: Arc::clone(&parts.peers),
        metrics: Arc::clone(&parts.metrics),
        backlog: Arc::clone(&parts.backlog),
        log: reader.clone(),
        context,
        sandboxes,
        transfers,
        strangers,
    };
    for (group, recovered) in &recovered.groups {
        if recovered.kind(parts.node) == ReplicaKind::Full {
            let floor = sound_floor(&parts.artifacts.files, *group, &recovered.floor);
            dispatch.start_worker(*group, &floor);
        }
    }
    parts.inbox.push(Event::Comparing(true));
    let (node, zone) = (parts.node, parts.settings.file.zone.clone());
    parts.inbox.push(Event::Zone { node, zone });
    let system = recovered.groups.get(&GroupId::SYSTEM);
    if system.is_none() && !parts.settings.file.joined {
        services.features.mark_new_cluster()?;
        parts.inbox.push(host_system_group(parts));
    }
    let forced = crate::recover::forced_until(&parts.settings.file.data_dir);
    let mark: Index = system.map_or(0, |system| system.applied).max(forced);
    #[cfg(feature = "failpoints")]
    let store = super::failpoints::FailingLog(store);
    let (inbox, metrics) = (parts.inbox.clone(), Arc::clone(&parts.metrics));
    let (eligibility, alarm) = (Arc::clone(&parts.eligibility), parts.alarm.clone());
    let log = LogWriter::start(
        store,
        Arc::clone(&parts.backlog),
        inbox,
        eligibility,
        metrics,
        alarm,
    )?;
    let consensus = consensus(parts, &recovered, reader, dispatch)?;
    let mut tasks = tasks(&services);
    tasks.push(tokio::spawn(Arc::clone(&parts.transfers).run(transferred)));
    let executor = Executor::new(
        parts,
        &services.features,
        &services.certificates,
        &services.restores,
        &services.relays,
    );
    let reconciler = Poller::new(parts, &services.certificates, &executor);
    tasks.push(tokio::spawn(reconciler.run(
        mark,
        book,
        required,
        unknown_peers,
    )));
    Ok(Running {
        services,
        log,
        consensus,
        tasks,
    })
}

/// Constructs the components and services, and starts listening for peers.
fn services(
    settings: Settings,
    http: SocketAddr,
    mut transport: TransportConfig,
    directory: DirectoryHandle,
    shelf: ArtifactStorage,
    metrics: Arc<Metrics>,
) -> anyhow::Result<Arc<Services>> {
    let config = &settings.file;
    let size = |n: u64| usize::try_from(n).unwrap_or(usize::MAX);
    let node = NodeId(config.node);
    let (alarm, inbox) = (Alarm::new(), Inbox::new(node));
    let cluster = Arc::new(ClusterView::new(
        config,
        directory.clone(),
        Arc::clone(&metrics),
    ));
    transport.limits.calendar = cluster.time.calendar();
    let responder = Responder::new(inbox.clone(), Arc::clone(&cluster));
    let transport = {
        let runtime = super::peers::runtime()?;
        let _within = runtime.enter();
        Transport::start(transport, Arc::<Responder>::clone(&responder))?
    };
    transport.set_bulk_rate(settings.get().snapshot.rate_bytes);
    let hooks = Hooks::new(vec![http, transport.local_addr()]);
    let peers = Arc::new(Peers::new(node, transport, directory));
    let files = shelf.files.clone();
    let artifacts = ArtifactStore::open(
        config,
        shelf,
        Arc::clone(&peers),
        Arc::clone(&cluster),
        &metrics,
    )?;
    let fsms = Arc::new(Fsms::new(&alarm));
    let checks = Checks::new(
        Arc::clone(&fsms),
        Arc::clone(&cluster),
        &artifacts,
        Arc::clone(&metrics),
    );
    let replicas = Replicas::new(
        node,
        Arc::clone(&cluster),
        inbox.clone(),
        Arc::clone(&metrics),
    );
    let router = Router::new(
        node,
        Arc::clone(&cluster),
        Arc::clone(&peers),
        Arc::clone(&replicas),
        Arc::clone(&metrics),
    );
    let parts = Components {
        node,
        replicas,
        router,
        fsms,
        checks: Arc::new(checks),
        transfers: Arc::new(Transfers {
            room: artifacts.room.clone(),
            files,
            peers: Arc::clone(&peers),
            inbox: inbox.clone(),
            cluster: Arc::clone(&cluster),
            metrics: Arc::clone(&metrics),
            older: size(config.snapshot.keep.saturating_sub(1)),
            offers: Mutex::new(BTreeMap::new()),
            repairs: Mutex::default(),
            inbound: InboundTransfers::default(),
        }),
        artifacts: Arc::new(artifacts),
        backlog: Arc::new(Backlog::new()),
        eligibility: Arc::new(LeaderEligibility::new(inbox.clone())),
        settings: Arc::new(settings),
        cluster,
        inbox,
        peers,
        metrics,
        alarm,
    };
    let services = Services::new(parts, hooks);
    responder.serve_with(&services);
    Ok(services)
}

/// Spawns the background tasks.
fn tasks(services: &Services) -> Vec<JoinHandle<()>> {
    let parts = &services.parts;
    let (cluster, settings) = (Arc::clone(&parts.cluster), Arc::clone(&parts.settings));
    vec![
        tokio::spawn(Arc::clone(&parts.fsms).sweep(cluster, settings)),
        tokio::spawn(Arc::clone(&parts.checks).watch(parts.settings.check_interval())),
        tokio::spawn(reserve::follow_settings(
            parts.artifacts.log.low_water_mark(),
            parts.settings.watch(),
        )),
        tokio::spawn(Reclaimer::new(parts, &services.checkpoints).run()),
        tokio::spawn(Scrubber::new(parts, &services.checkpoints).run()),
        tokio::spawn(Reservations::new(parts, &services.revisions).run()),
        tokio::spawn(Arc::clone(&services.skips).release_holds()),
        tokio::spawn(StorageReporter::new(parts).run()),
        tokio::spawn(Retention::new(parts, &services.revisions).run()),
        tokio::spawn(Arc::clone(&services.backfills).run()),
        tokio::spawn(Probations::new(parts, &services.revisions, &services.rollbacks).run()),
        tokio::spawn(Arc::clone(&services.tokens).catch_up_on_tokens()),
        tokio::spawn(Arc::clone(&services.tokenless).watch_tokenless()),
        tokio::spawn(Arc::clone(&services.certificates).run_renewal()),
        tokio::spawn(Arc::clone(&services.audit).follow()),
        tokio::spawn(Arc::clone(&services.slow).run()),
        tokio::spawn(Arc::clone(&services.divergence).compare_chains()),
        tokio::spawn(Arc::clone(&services.clocks).compare_clocks()),
        tokio::spawn(Arc::clone(&services.leaderships).find_successors()),
        tokio::spawn(Arc::clone(&services.leaderships).drain_hooks_while_unfit()),
        tokio::spawn(Arc::clone(&services.balancer).rebalance_after_restart()),
        tokio::spawn(Arc::clone(&services.balancer).hand_over_while_compiling()),
        tokio::spawn(
            Runner::new(
                parts,
                &services.features,
                &services.inventories,
                &services.states,
            )
            .run(),
        ),
        tokio::spawn(AdminRequests::new(parts, &services.certificates).watch()),
        tokio::spawn(Arc::clone(&services.relays).run()),
        tokio::spawn(Arc::clone(&services.mover).run()),
        tokio::spawn(RollbackCopier::new(parts).run()),
        tokio::spawn(Watcher::new(parts).run()),
        tokio::spawn(Arc::clone(&services.monitor).watch_log()),
        tokio::spawn(Arc::clone(&services.monitor).watch_stuck()),
        tokio::spawn(Arc::clone(&services.monitor).watch_progress()),
        tokio::spawn(Arc::clone(&services.features).enable_new_cluster_features()),
        tokio::spawn(Arc::clone(&services.adoption).run()),
        tokio::spawn(Arc::clone(&parts.cluster.time.freezes).watch()),
    ]
}

/// Starts the consensus thread.
fn consensus(
    parts: &Components,
    recovered: &Recovered,
    log: Reader,
    mut dispatch: Dispatch,
) -> anyhow::Result<Consensus> {
    let config = node_config(&parts.settings.get());
    let trace = parts.settings.file.trace_events.as_ref();
    let trace = trace.map(|path| {
        let trace = EventTrace::open(path, &config, recovered);
        trace.with_context(|| format!("cannot write events to {}", path.display()))
    });
    let trace = trace.transpose()?;
    let clock = Clock::start();
    let mut seed = [0; 8];
    fill_random(&mut seed)?;
    let node = Node::new(
        config,
        recovered,
        Arc::new(log),
        Box::new(SystemEntropy::open()?),
        clock.now(),
        u64::from_le_bytes(seed),
    );
    let polled = Polled {
        node,
        clock,
        time: Arc::clone(&parts.cluster.time),
        metrics: Arc::clone(&parts.metrics),
        alarm: parts.alarm.clone(),
        trace,
        dispatch: Box::new(move |out: &mut Outbox| dispatch.run(out)),
    };
    let started = Consensus::start(polled, parts.inbox.clone())?;
    Ok(started)
}

/// Returns the process-wide engine. Nodes in one process share it, because a store must not mix engines.
fn engine(
    config: &Config,
    disk: &Arc<dyn Disk>,
    mark: LowWaterMark,
) -> anyhow::Result<Arc<Engine>> {
    static ENGINE: Mutex<Option<Arc<Engine>>> = Mutex::new(None);
    let mut engine = ENGINE.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(engine) = engine.as_ref() {
        return Ok(Arc::clone(engine));
    }
    let memory = system_limits::memory(config);
    let program = coracle_os::own_program().context("cannot locate the running executable")?;
    let options = EngineOptions {
        cache_reserve_bytes: config.storage.low_water_bytes,
        epochs: epochs(),
        guest_memory_bytes: memory.guests,
        memory_bytes: memory.with_compilers,
        unconfined: config.compiler.allow_without_seccomp,
        compiler: (!config.for_author).then_some(program),
        ..super::compiled::node_options(config)?
    };
    let new = Engine::new(options).context("cannot start the WebAssembly engine")?;
    let folder = config.data_dir.join(ROWS);
    let room = space_for_rows(disk, ROWS.as_ref(), mark);
    let rows = RowStore::emptied(folder.clone(), config.store, room)
        .with_context(|| format!("cannot empty the scratch directory {}", folder.display()))?;
    tokio::spawn(Arc::clone(&rows).count_cache(new.share()));
    let new = Arc::new(new.with_store(rows));
    system_limits::report(&new);
    new.retain(&plugins::stored(&**disk)?)?;
    *engine = Some(Arc::clone(&new));
    Ok(new)
}

/// Builds the transport configuration, and checks that the certificate, the CA and the settings describe the same node.
pub(super) fn transport_config(
    config: &Config,
    listen: SocketAddr,
) -> anyhow::Result<TransportConfig> {
    let read = |path: &std::path::Path| {
        crate::text::read(path).with_context(|| format!("cannot read {}", path.display()))
    };
    let tls = &config.tls;
    let identity =
        Credentials::from_pem(&read(&tls.cert)?, &read(&tls.key)?).with_context(|| {
            format!(
                "cannot load the certificate {} or its key",
                tls.cert.display()
            )
        })?;
    let transport = TransportConfig {
        node: NodeId(config.node),
        cluster: config.cluster.clone(),
        identity,
        trust: read(&tls.ca)?,
        listen,
        // Set once the data directory is open.
        peers: BTreeMap::new(),
        epochs: epochs().iter().map(|epoch| epoch.number).collect(),
        introduction: Introduction {
            release: crate::build::Build::current().release.to_owned(),
            features: Feature::names(),
            // Set once the data directory is open.
            migrated: false,
            zone: config.zone.clone(),
        },
        limits: coracle_transport::TransportOptions::detecting(
            config.raft.election_timeout() * DETECTION_TIMEOUTS,
        ),
    };
    transport.check().with_context(|| {
        format!(
            "cannot use {} with {}",
            tls.cert.display(),
            tls.ca.display()
        )
    })?;
    Ok(transport)
}

fn host_system_group(parts: &Components) -> Event {
    Event::Host {
        group: GroupId::SYSTEM,
        born: 0,
        configuration: Configuration::initial(parts.cluster.nodes.founders().iter().copied()),
        base: 0,
        create: None,
    }
}

/// The operating system's source of random bytes.
#[derive(Debug)]
struct SystemEntropy(std::fs::File);

impl SystemEntropy {
    fn open() -> anyhow::Result<Self> {
        std::fs::File::open("/dev/urandom")
            .map(Self)
            .context("cannot open /dev/urandom")
    }
}

impl Entropy for SystemEntropy {
    fn bytes(&mut self) -> [u8; 32] {
        use std::io::Read as _;
        let mut bytes = [0; 32];
        self.0
            .read_exact(&mut bytes)
            .expect("invariant: reading from an open /dev/urandom succeeds");
        bytes
    }
}
