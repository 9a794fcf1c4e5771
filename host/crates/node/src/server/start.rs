//! Starts and stops a node.

use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use coracle_client::EventFilter;
use coracle_driver::Disk;
use coracle_transport::Https;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tracing::{error, info, warn};

use crate::address;
use crate::api::{Service, http};
use crate::config::Config;
use crate::events::{Subscriber, TooMany};
use crate::metrics::Metrics;
use crate::server::assemble::{Running, assemble, transport_config};
use crate::server::configurator::Configurator;
use crate::server::consensus::Consensus;
use crate::server::consensus::log_writer::LogWriter;
use crate::server::couriers::FULL_DRAIN;
use crate::server::owners::Owners;
use crate::server::security::tokenless;
use crate::server::settings::LogControl;
use crate::server::steward::address_book::BookKeeper;
use crate::server::storage;
use crate::systemd;

/// For other nodes to take leaderships over, when the node stops. Each takes a few round trips.
const HANDOVER: Duration = Duration::from_secs(5);

/// Connections that wait to be accepted. With the usual 128, clients that come in a crowd lose a second or more.
const BACKLOG: u32 = 4096;

/// For requests in progress, when the node stops.
const DRAIN: Duration = Duration::from_secs(2);

/// For tasks to let go of a node that has stopped, and how often to look.
const RELEASE: Duration = Duration::from_secs(10);
const RELEASE_POLL: Duration = Duration::from_millis(2);

/// A running node. Dropping it leaves the node running until the process ends; stop it by
/// [`Handle::shutdown`] or [`Handle::kill`].
pub struct Handle {
    owners: Arc<Owners>,
    http: SocketAddr,
    log: LogWriter,
    consensus: Consensus,
    tasks: Vec<JoinHandle<()>>,
    stop_http: watch::Sender<bool>,
    serving: JoinHandle<()>,
    /// The data folder is locked for as long as anything holds on to it.
    disk: Weak<dyn Disk>,
}

/// Runs a node until SIGTERM or SIGINT, or until it fails. SIGHUP has it read its configuration again.
///
/// # Errors
/// What kept it from starting, or what stopped it.
pub async fn run(config: Config, log: LogControl) -> anyhow::Result<()> {
    run_with(config, log, |_| std::future::ready(())).await
}

/// Like [`run`], with something that runs beside the node for as long.
///
/// # Errors
/// What kept it from starting, or what stopped it.
pub async fn run_with<F>(
    config: Config,
    log: LogControl,
    beside: impl FnOnce(Arc<dyn Service>) -> F,
) -> anyhow::Result<()>
where
    F: Future<Output = ()> + Send + 'static,
{
    let mut terminate = signal(SignalKind::terminate())?;
    let hangup = signal(SignalKind::hangup())?;
    tokio::select! {
        () = address::wait_for([&config.listen.quic, &config.listen.http]) => {}
        _ = terminate.recv() => return Ok(()),
    }
    let node = start_with(config, log).await?;
    let alarm = node.owners.parts.alarm.clone();
    let beside = tokio::spawn(beside(node.service()));
    let failed = tokio::select! {
        () = reload_at(hangup, &node.owners.configurator) => None,
        () = systemd::attend(node.service()) => None,
        _ = terminate.recv() => None,
        _ = tokio::signal::ctrl_c() => None,
        reason = alarm.raised() => reason,
    };
    systemd::stopping();
    // It holds on to the node.
    beside.abort();
    match failed {
        None => {
            info!("stopping");
            node.shutdown().await;
            Ok(())
        }
        Some(reason) => {
            node.kill().await;
            Err(anyhow!(reason))
        }
    }
}

async fn reload_at(mut signal: Signal, configurator: &Arc<Configurator>) {
    while signal.recv().await.is_some() {
        let configurator = Arc::clone(configurator);
        // A panic in it was reported when it happened.
        let _ = tokio::task::spawn_blocking(move || configurator.reload()).await;
    }
}

/// Starts a node; it serves when this returns, though it may not know a leader yet.
///
/// # Errors
/// What kept it from starting: the data folder, the certificates, an address in use.
pub async fn start(config: Config) -> anyhow::Result<Handle> {
    start_with(config, LogControl::none()).await
}

async fn start_with(config: Config, log: LogControl) -> anyhow::Result<Handle> {
    let quic = address::to_bind(&config.listen.quic).await;
    let quic = quic.with_context(|| format!("cannot listen on {}", config.listen.quic))?;
    // Before anything is written: a node started under another's name must leave no trace.
    super::surroundings::check(&config)?;
    let mut transport = transport_config(&config, quic)?;
    let listener = address::listen(&config.listen.http, BACKLOG)
        .await
        .with_context(|| format!("cannot listen on {} for HTTP", config.listen.http))?;
    let http = listener.local_addr()?;
    let metrics = Arc::new(Metrics::new());
    let opened = {
        let (config, metrics) = (config.clone(), Arc::clone(&metrics));
        tokio::task::spawn_blocking(move || storage::open(&config, metrics)).await??
    };
    let book = BookKeeper::open(Arc::clone(&opened.disk), &config)?;
    transport.peers = book.peers();
    transport.introduction.migrated = tokenless::is_migrated(&*opened.disk)?;
    let disk = Arc::downgrade(&opened.disk);
    let Running {
        owners,
        log,
        consensus,
        tasks,
    } = assemble(config, http, transport, opened, book, metrics, log)?;
    let (config, calendar) = (
        &owners.parts.settings.file,
        owners.parts.known.time.calendar(),
    );
    let (authority, names) = (config.authority(), config.names());
    let https = Https::with_reader(authority, names, crate::text::read, calendar);
    let https = https.or_own(config.tls.cert.clone(), config.tls.key.clone());
    let (stop_http, mut stopped) = watch::channel(false);
    let service = Arc::<Owners>::clone(&owners);
    let limits = owners.parts.settings.http();
    let connections = *limits.borrow();
    let router = http::router(service, limits, Arc::clone(&owners.parts.metrics));
    let serving = tokio::spawn(http::serve(
        listener,
        router,
        connections,
        https,
        async move {
            // An error means that the handle is gone; then nobody asks to stop.
            if stopped.wait_for(|stop| *stop).await.is_err() {
                std::future::pending::<()>().await;
            }
        },
    ));
    info!(node = owners.parts.node.0, %http, %quic, "the node serves");
    Ok(Handle {
        owners,
        http,
        log,
        consensus,
        tasks,
        stop_http,
        serving,
        disk,
    })
}

impl Handle {
    /// Where its clients reach it.
    pub fn http_addr(&self) -> SocketAddr {
        self.http
    }

    /// The node as its clients see it, without HTTP.
    pub fn service(&self) -> Arc<dyn Service> {
        Arc::<Owners>::clone(&self.owners)
    }

    /// What happens on it, as a stream that never holds it up.
    ///
    /// # Errors
    /// If too many follow already, or the node stops.
    pub fn events(&self, filter: EventFilter) -> Result<Subscriber, TooMany> {
        self.owners.parts.known.events.subscribe(filter, None)
    }

    /// Stops it: leaderships go to other nodes, requests in progress get a moment, what is written
    /// is closed properly.
    pub async fn shutdown(mut self) {
        let deadline = tokio::time::Instant::now() + FULL_DRAIN;
        // The guards keep the hooks of sole replicas from sending again before the node stops.
        let (drained, _guards) = self
            .owners
            .leaderships
            .drain_node(true, HANDOVER, deadline)
            .await;
        info!(
            handed_over = drained.handed_over,
            kept = drained.still_leads.len(),
            "leaderships handed over"
        );
        self.owners.parts.known.events.close();
        self.owners.feeds.close();
        self.stop_http.send_replace(true);
        // Past the time, those who still wait are told that the outcome is unknown.
        let _ = tokio::time::timeout(DRAIN, &mut self.serving).await;
        // Calls of other nodes, for their clients.
        let _ = tokio::time::timeout(DRAIN, self.answered()).await;
        self.end(false).await;
    }

    async fn answered(&self) {
        while self.owners.parts.inbox.waiting() > 0 {
            tokio::time::sleep(RELEASE_POLL).await;
        }
    }

    /// Stops it as a crash does: nothing more is written or said.
    pub async fn kill(self) {
        self.end(true).await;
    }

    async fn end(mut self, abrupt: bool) {
        self.owners.parts.alarm.stop();
        self.owners.parts.known.events.close();
        self.owners.feeds.close();
        self.serving.abort();
        for task in &self.tasks {
            task.abort();
        }
        for task in self.tasks {
            // What it says is that it was aborted.
            let _ = task.await;
        }
        self.owners.parts.peers.transport.shutdown().await;
        let owners = self.owners;
        let stopped = tokio::task::spawn_blocking(move || {
            self.consensus.stop();
            if abrupt {
                self.log.abandon();
            } else {
                self.log.stop();
            }
            owners.parts.fsms.stop();
            owners.parts.inbox.abandon();
        });
        if let Err(error) = stopped.await {
            error!(%error, "stopping the node's threads panicked");
        }
        // Connections that were cut and a plugin that is being compiled end in their own time.
        let released = async {
            while self.disk.strong_count() > 0 {
                tokio::time::sleep(RELEASE_POLL).await;
            }
        };
        if tokio::time::timeout(RELEASE, released).await.is_err() {
            warn!("a task outlives its node and keeps the data folder locked");
        }
    }
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle")
            .field("node", &self.owners.parts.node)
            .field("http", &self.http)
            .finish_non_exhaustive()
    }
}
