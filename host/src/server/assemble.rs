//! Puts a node together: its parts, the threads that write and decide, and the tasks beside them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context as _;
use coracle_driver::directory::DirectoryHandle;
use coracle_driver::features::Feature;
use coracle_driver::fsm::WorkerContext;
use coracle_driver::{Disk, Entropy, Event, Node, Outbox, Recovered, ReplicaKind};
use coracle_log::Reader;
use coracle_proto::{Configuration, GroupId, Index, NodeId};
use coracle_runtime::{Engine, EngineOptions};
use coracle_transport::Config as TransportConfig;
use coracle_transport::Introduction;
use coracle_transport::identity::Credentials;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tracing::info;

use super::Calls;
use super::audit;
use super::clock::Clock;
use super::consensus::Consensus;
use super::consensus::dispatch::Dispatch;
use super::consensus::event_trace::EventTrace;
use super::consensus::log_writer::LogWriter;
use super::fsms::machines::{Sandboxes, epochs};
use super::fsms::workers::Reports;
use super::identity;
use super::library::Shelf;
use super::library::plugins::{self, Plugins};
use super::queue::Queue;
use super::reserve::ReservingDisk;
use super::settings::{LogControl, Settings, node_config};
use super::steward;
use super::steward::address_book::BookKeeper;
use super::storage::{self, Storage, fill_random};
use super::surroundings;
use crate::config::Config;
use crate::metrics::Metrics;
use crate::migration::saved;

/// A peer that is gone without a word is reported after so many election timeouts: groups that
/// have gone quiet rely on it.
const DETECTION_TIMEOUTS: u32 = 2;

/// Wishes about snapshot files that may wait; each group has a few at most.
const MAX_TRANSFERS: usize = 1 << 16;

/// Replicas that leaders speak to and that are not hosted yet; they are told again.
const MAX_STRANGERS: usize = 4096;

/// Folder of compiled plugins.
const COMPILED: &str = "compiled";

/// A node that runs.
pub(super) struct Running {
    pub(super) calls: Arc<Calls>,
    pub(super) log: LogWriter,
    pub(super) consensus: Consensus,
    pub(super) tasks: Vec<JoinHandle<()>>,
}

/// Opens what the node has, starts the parts, then the threads that feed them, then the tasks beside
/// them.
pub(super) fn assemble(
    config: Config,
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
    let outside = ReservingDisk::over(Arc::clone(&disk), config.storage.low_water_bytes);
    let engine = engine(&config, &*disk)?;
    let directory = DirectoryHandle::default();
    let plugins = Plugins::open(
        engine,
        Arc::clone(&outside),
        directory.clone(),
        Arc::clone(&metrics),
    )?;
    let plugins = Arc::new(plugins);
    let sandboxes = Sandboxes::new(Arc::clone(&plugins), Arc::clone(&metrics));
    let settings = Settings::open(config, disk, log_control)?;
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
    let calls = Calls::start(settings, transport, directory, shelf, metrics)?;

    let (transfers, transferred) = mpsc::channel(MAX_TRANSFERS);
    let (strangers, met) = mpsc::channel(MAX_STRANGERS);
    let writes = Arc::new(Queue::new());
    let dispatch = Dispatch {
        reports: Reports::to(&calls, recovered.groups.keys().copied())?,
        fsms: Arc::clone(&calls.fsms),
        engine: Arc::clone(&calls.library.plugins.engine),
        peers: Arc::clone(&calls.peers),
        metrics: Arc::clone(&calls.metrics),
        writes: Arc::clone(&writes),
        log: reader.clone(),
        context,
        sandboxes,
        transfers,
        strangers,
    };
    for (group, recovered) in &recovered.groups {
        if recovered.kind(calls.node) == ReplicaKind::Full {
            dispatch.start_worker(*group, &recovered.floor);
        }
    }
    calls.inbox.push(Event::Comparing(true));
    let (node, zone) = (calls.node, calls.settings.file.zone.clone());
    calls.inbox.push(Event::Zone { node, zone });
    let system = recovered.groups.get(&GroupId::SYSTEM);
    if system.is_none() && !calls.settings.file.joined {
        calls.inbox.push(host_system_group(&calls));
    }
    let forced = crate::recover::forced_until(&calls.settings.file.data_dir);
    let mark: Index = system.map_or(0, |system| system.applied).max(forced);
    #[cfg(feature = "failpoints")]
    let store = super::failpoints::FailingLog(store);
    let (inbox, metrics) = (calls.inbox.clone(), Arc::clone(&calls.metrics));
    let (fitness, alarm) = (Arc::clone(&calls.fitness), calls.alarm.clone());
    let log = LogWriter::start(store, writes, inbox, fitness, metrics, alarm)?;
    let consensus = consensus(&calls, &recovered, reader, dispatch)?;
    let tasks = vec![
        tokio::spawn(Arc::clone(&calls.transfers).run(transferred)),
        tokio::spawn(
            Arc::clone(&calls.fsms).sweep(Arc::clone(&calls.known), Arc::clone(&calls.settings)),
        ),
        tokio::spawn(Arc::clone(&calls.checks).watch(calls.settings.check_interval())),
        tokio::spawn(Arc::clone(&calls).learn_access()),
        tokio::spawn(Arc::clone(&calls).watch_tokenless()),
        tokio::spawn(Arc::clone(&calls).compare_chains()),
        tokio::spawn(Arc::clone(&calls).look_for_successors()),
        tokio::spawn(Arc::clone(&calls).compare_clocks()),
        tokio::spawn(identity::keep(Arc::clone(&calls))),
        tokio::spawn(super::admin_request::watch(Arc::clone(&calls))),
        tokio::spawn(super::health::watch::run(Arc::clone(&calls))),
        tokio::spawn(Arc::clone(&calls).spread_after_absence()),
        tokio::spawn(Arc::clone(&calls).hand_over_while_compiling()),
        tokio::spawn(audit::follow(
            Arc::clone(&calls.known),
            calls.settings.file.data_dir.clone(),
        )),
        tokio::spawn(steward::run(Arc::clone(&calls), mark, book, met)),
    ];
    Ok(Running {
        calls,
        log,
        consensus,
        tasks,
    })
}

/// Starts the thread that decides.
fn consensus(
    calls: &Calls,
    recovered: &Recovered,
    log: Reader,
    mut dispatch: Dispatch,
) -> anyhow::Result<Consensus> {
    let config = node_config(&calls.settings.get());
    let trace = calls.settings.file.trace_events.as_ref();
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
    let (inbox, metrics) = (calls.inbox.clone(), Arc::clone(&calls.metrics));
    let dispatch = move |out: &mut Outbox| dispatch.run(out);
    let alarm = calls.alarm.clone();
    let clocks = (clock, Arc::clone(&calls.known.time));
    let started = Consensus::start(node, clocks, inbox, metrics, alarm, trace, dispatch)?;
    Ok(started)
}

/// One engine per process: the engines of several nodes must not meet in one store.
fn engine(config: &Config, disk: &dyn Disk) -> anyhow::Result<Arc<Engine>> {
    static ENGINE: Mutex<Option<Arc<Engine>>> = Mutex::new(None);
    let mut engine = ENGINE.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(engine) = engine.as_ref() {
        return Ok(Arc::clone(engine));
    }
    let (compiled, secret) = compiled(config)?;
    let memory = surroundings::memory(config);
    let options = EngineOptions {
        cache: Some(compiled),
        cache_reserve_bytes: config.storage.low_water_bytes,
        node_secret: secret,
        epochs: epochs(),
        guest_memory_bytes: memory.guests,
        memory_bytes: memory.with_compilers,
        unconfined: config.compiler.allow_without_seccomp,
        // Also if the file was replaced since, by a newer release.
        compiler: (!config.for_author).then(|| "/proc/self/exe".into()),
        remember: config.for_author,
        ..EngineOptions::default()
    };
    let new = Arc::new(Engine::new(options).context("cannot start the WebAssembly engine")?);
    surroundings::report(&new);
    new.retain(&plugins::stored(disk)?)?;
    *engine = Some(Arc::clone(&new));
    Ok(new)
}

/// The folder of compiled code, and the secret that proves who has compiled it.
fn compiled(config: &Config) -> anyhow::Result<(PathBuf, [u8; 32])> {
    if let Some(shared) = &config.compiled_dir {
        // It may be another user's, or not exist where the node's folder was carried to.
        match storage::shared_secret(shared) {
            Ok(secret) => return Ok((shared.clone(), secret)),
            Err(error) => info!("compiled plugins are with the data: {error:#}"),
        }
    }
    let own = config.data_dir.join(COMPILED);
    let secret = storage::compiler_secret(&own)?;
    Ok((own, secret))
}

/// What the transport needs, checked: certificate, authority and settings speak of one node.
pub(super) fn transport_config(
    config: &Config,
    listen: SocketAddr,
) -> anyhow::Result<TransportConfig> {
    let read = |path: &std::path::Path| {
        crate::text::read(path).with_context(|| format!("cannot read {}", path.display()))
    };
    let tls = &config.tls;
    let identity = Credentials::from_pem(&read(&tls.cert)?, &read(&tls.key)?)
        .with_context(|| format!("{} and its key", tls.cert.display()))?;
    let transport = TransportConfig {
        node: NodeId(config.node),
        cluster: config.cluster.clone(),
        identity,
        trust: read(&tls.ca)?,
        listen,
        // Known once the data folder is open.
        peers: BTreeMap::new(),
        epochs: epochs().iter().map(|epoch| epoch.number).collect(),
        introduction: Introduction {
            release: crate::RELEASE.to_owned(),
            features: Feature::names(),
            // Known once the data folder is open.
            migrated: false,
            zone: config.zone.clone(),
        },
        limits: coracle_transport::TransportOptions::detecting(
            config.raft.election_timeout() * DETECTION_TIMEOUTS,
        ),
    };
    transport
        .check()
        .with_context(|| format!("{} with {}", tls.cert.display(), tls.ca.display()))?;
    Ok(transport)
}

fn host_system_group(calls: &Calls) -> Event {
    Event::Host {
        group: GroupId::SYSTEM,
        born: 0,
        configuration: Configuration::initial(calls.known.founders().iter().copied()),
        base: 0,
        create: None,
    }
}

/// Random bytes of the operating system.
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
            .expect("invariant: an open /dev/urandom always gives bytes");
        bytes
    }
}
