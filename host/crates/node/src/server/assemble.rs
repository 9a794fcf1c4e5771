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
use crate::server::backups::runner::Runner;
use crate::server::clock::Clock;
use crate::server::consensus::event_trace::EventTrace;
use crate::server::consensus::fitness::Fitness;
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
use crate::server::known::Known;
use crate::server::library::arrivals::Arrivals;
use crate::server::library::machines::Sandboxes;
use crate::server::library::plugins::{self, Plugins};
use crate::server::library::transfers::Transfers;
use crate::server::library::{Library, Shelf};
use crate::server::owners::Owners;
use crate::server::parts::Parts;
use crate::server::peers::Peers;
use crate::server::placement::rollback_data::RollbackCopier;
use crate::server::replicas::Replicas;
use crate::server::reserve::{self, ReservingDisk, room_for_rows};
use crate::server::responder::Responder;
use crate::server::router::Router;
use crate::server::row_store::{ROWS, RowStore};
use crate::server::security::admin_request::AdminRequests;
use crate::server::settings::file::SettingsFile;
use crate::server::settings::required::RequiredFeatures;
use crate::server::settings::{LogControl, Settings, node_config};
use crate::server::steward::Poller;
use crate::server::steward::address_book::BookKeeper;
use crate::server::steward::reclaimer::Reclaimer;
use crate::server::steward::scrubber::Scrubber;
use crate::server::steward::wishes::Executor;
use crate::server::storage::{Storage, fill_random, sound_floor};
use crate::server::surroundings;

/// The number of election timeouts after which a silent peer is reported as down. Quiescent groups rely on this report.
const DETECTION_TIMEOUTS: u32 = 2;

/// The capacity of the queue of snapshot file requests. Each group has only a few at a time.
const MAX_TRANSFERS: usize = 1 << 16;

/// The capacity of the queue of replicas that a leader has contacted but that are not hosted yet. Dropped notices are
/// repeated.
const MAX_STRANGERS: usize = 4096;

/// A running node.
pub(super) struct Running {
    pub(super) owners: Arc<Owners>,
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
    book: BookKeeper,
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
    let outside = ReservingDisk::over(Arc::clone(&disk), reader.low_water_mark());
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
    let shelf = Shelf {
        disk: outside,
        plugins,
        files,
        log: reader.clone(),
    };
    let owners = owners(settings, http, transport, directory, shelf, metrics)?;
    let parts = &owners.parts;

    let (transfers, transferred) = mpsc::channel(MAX_TRANSFERS);
    let (strangers, met) = mpsc::channel(MAX_STRANGERS);
    let groups = recovered.groups.iter();
    let dispatch = Dispatch {
        inherited: groups.map(|(id, recovered)| (*id, recovered.initial.last)).collect(),
        reports: Reports::to(
            (&parts.inbox, &parts.alarm),
            &parts.known,
            &parts.settings,
            &parts.metrics,
            &parts.library,
            &parts.fsms,
            recovered.groups.keys().copied(),
        )?,
        fsms: Arc::clone(&parts.fsms),
        engine: Arc::clone(&parts.library.plugins.engine),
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
            let floor = sound_floor(&parts.library.files, *group, &recovered.floor);
            dispatch.start_worker(*group, &floor);
        }
    }
    parts.inbox.push(Event::Comparing(true));
    let (node, zone) = (parts.node, parts.settings.file.zone.clone());
    parts.inbox.push(Event::Zone { node, zone });
    let system = recovered.groups.get(&GroupId::SYSTEM);
    if system.is_none() && !parts.settings.file.joined {
        owners.features.note_founding()?;
        parts.inbox.push(host_system_group(parts));
    }
    let forced = crate::recover::forced_until(&parts.settings.file.data_dir);
    let mark: Index = system.map_or(0, |system| system.applied).max(forced);
    #[cfg(feature = "failpoints")]
    let store = super::failpoints::FailingLog(store);
    let (inbox, metrics) = (parts.inbox.clone(), Arc::clone(&parts.metrics));
    let (fitness, alarm) = (Arc::clone(&parts.fitness), parts.alarm.clone());
    let log = LogWriter::start(
        store,
        Arc::clone(&parts.backlog),
        inbox,
        fitness,
        metrics,
        alarm,
    )?;
    let consensus = consensus(parts, &recovered, reader, dispatch)?;
    let mut tasks = tasks(&owners);
    tasks.push(tokio::spawn(Arc::clone(&parts.transfers).run(transferred)));
    let executor = Executor::new(
        parts,
        &owners.features,
        &owners.certificates,
        &owners.restores,
        &owners.couriers,
    );
    let steward = Poller::new(parts, &owners.certificates, &executor);
    tasks.push(tokio::spawn(steward.run(mark, book, required, met)));
    Ok(Running {
        owners,
        log,
        consensus,
        tasks,
    })
}

/// Constructs the components and services, and starts listening for peers.
fn owners(
    settings: Settings,
    http: SocketAddr,
    mut transport: TransportConfig,
    directory: DirectoryHandle,
    shelf: Shelf,
    metrics: Arc<Metrics>,
) -> anyhow::Result<Arc<Owners>> {
    let config = &settings.file;
    let size = |n: u64| usize::try_from(n).unwrap_or(usize::MAX);
    let node = NodeId(config.node);
    let (alarm, inbox) = (Alarm::new(), Inbox::new(node));
    let known = Arc::new(Known::new(config, directory.clone(), Arc::clone(&metrics)));
    transport.limits.calendar = known.time.calendar();
    let responder = Responder::new(inbox.clone(), Arc::clone(&known));
    let transport = {
        let runtime = super::peers::runtime()?;
        let _within = runtime.enter();
        Transport::start(transport, Arc::<Responder>::clone(&responder))?
    };
    transport.set_bulk_rate(settings.get().snapshot.rate_bytes);
    let hooks = Hooks::new(vec![http, transport.local_addr()]);
    let peers = Arc::new(Peers::new(node, transport, directory));
    let files = shelf.files.clone();
    let library = Library::open(
        config,
        shelf,
        Arc::clone(&peers),
        Arc::clone(&known),
        &metrics,
    )?;
    let fsms = Arc::new(Fsms::new(&alarm));
    let checks = Checks::new(
        Arc::clone(&fsms),
        Arc::clone(&known),
        &library,
        Arc::clone(&metrics),
    );
    let replicas = Replicas::new(
        node,
        Arc::clone(&known),
        inbox.clone(),
        Arc::clone(&metrics),
    );
    let router = Router::new(
        node,
        Arc::clone(&known),
        Arc::clone(&peers),
        Arc::clone(&replicas),
        Arc::clone(&metrics),
    );
    let parts = Parts {
        node,
        replicas,
        router,
        fsms,
        checks: Arc::new(checks),
        transfers: Arc::new(Transfers {
            room: library.room.clone(),
            files,
            peers: Arc::clone(&peers),
            inbox: inbox.clone(),
            known: Arc::clone(&known),
            metrics: Arc::clone(&metrics),
            older: size(config.snapshot.keep.saturating_sub(1)),
            offers: Mutex::new(BTreeMap::new()),
            healings: Mutex::default(),
            arrivals: Arrivals::default(),
        }),
        library: Arc::new(library),
        backlog: Arc::new(Backlog::new()),
        fitness: Arc::new(Fitness::new(inbox.clone())),
        settings: Arc::new(settings),
        known,
        inbox,
        peers,
        metrics,
        alarm,
    };
    let owners = Owners::new(parts, hooks);
    responder.serve_with(&owners);
    Ok(owners)
}

/// Spawns the background tasks.
fn tasks(owners: &Owners) -> Vec<JoinHandle<()>> {
    let parts = &owners.parts;
    let (known, settings) = (Arc::clone(&parts.known), Arc::clone(&parts.settings));
    vec![
        tokio::spawn(Arc::clone(&parts.fsms).sweep(known, settings)),
        tokio::spawn(Arc::clone(&parts.checks).watch(parts.settings.check_interval())),
        tokio::spawn(reserve::follow_settings(
            parts.library.log.low_water_mark(),
            parts.settings.watch(),
        )),
        tokio::spawn(Reclaimer::new(parts, &owners.checkpoints).run()),
        tokio::spawn(Scrubber::new(parts, &owners.checkpoints).run()),
        tokio::spawn(Reservations::new(parts, &owners.revisions).run()),
        tokio::spawn(Arc::clone(&owners.skips).release_holds()),
        tokio::spawn(StorageReporter::new(parts).run()),
        tokio::spawn(Retention::new(parts, &owners.revisions).run()),
        tokio::spawn(Arc::clone(&owners.backfills).run()),
        tokio::spawn(Probations::new(parts, &owners.revisions, &owners.rollbacks).run()),
        tokio::spawn(Arc::clone(&owners.tokens).learn_access()),
        tokio::spawn(Arc::clone(&owners.tokenless).watch_tokenless()),
        tokio::spawn(Arc::clone(&owners.certificates).keep()),
        tokio::spawn(Arc::clone(&owners.audit).follow()),
        tokio::spawn(Arc::clone(&owners.slow).keep()),
        tokio::spawn(Arc::clone(&owners.divergence).compare_chains()),
        tokio::spawn(Arc::clone(&owners.clocks).compare_clocks()),
        tokio::spawn(Arc::clone(&owners.leaderships).look_for_successors()),
        tokio::spawn(Arc::clone(&owners.spreader).spread_after_absence()),
        tokio::spawn(Arc::clone(&owners.spreader).hand_over_while_compiling()),
        tokio::spawn(
            Runner::new(parts, &owners.features, &owners.inventories, &owners.states).run(),
        ),
        tokio::spawn(AdminRequests::new(parts, &owners.certificates).watch()),
        tokio::spawn(Arc::clone(&owners.couriers).run()),
        tokio::spawn(Arc::clone(&owners.mover).run()),
        tokio::spawn(RollbackCopier::new(parts).run()),
        tokio::spawn(Watcher::new(parts).run()),
        tokio::spawn(Arc::clone(&owners.monitor).watch_log()),
        tokio::spawn(Arc::clone(&owners.monitor).watch_stuck()),
        tokio::spawn(Arc::clone(&owners.monitor).watch_progress()),
        tokio::spawn(Arc::clone(&owners.features).equip_new_cluster()),
    ]
}

/// Starts the consensus thread.
fn consensus(
    parts: &Parts,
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
        time: Arc::clone(&parts.known.time),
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
    let memory = surroundings::memory(config);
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
    let room = room_for_rows(disk, ROWS.as_ref(), mark);
    let rows = RowStore::emptied(folder.clone(), config.store, room)
        .with_context(|| format!("cannot empty the scratch directory {}", folder.display()))?;
    tokio::spawn(Arc::clone(&rows).count_cache(new.share()));
    let new = Arc::new(new.with_store(rows));
    surroundings::report(&new);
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
    let identity = Credentials::from_pem(&read(&tls.cert)?, &read(&tls.key)?)
        .with_context(|| format!("cannot load the certificate {} or its key", tls.cert.display()))?;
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
    transport
        .check()
        .with_context(|| format!("cannot use {} with {}", tls.cert.display(), tls.ca.display()))?;
    Ok(transport)
}

fn host_system_group(parts: &Parts) -> Event {
    Event::Host {
        group: GroupId::SYSTEM,
        born: 0,
        configuration: Configuration::initial(parts.known.nodes.founders().iter().copied()),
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
