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
use crate::server::reconciler::address_book::AddressBookUpdater;
use crate::server::relays::FULL_DRAIN;
use crate::server::security::tokenless;
use crate::server::services::Services;
use crate::server::settings::LogControl;
use crate::server::storage;
use crate::systemd;

/// The timeout for leadership transfers at shutdown. Each takes a few round trips.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(5);

/// The listen backlog. With the usual 128, a burst of connections is delayed by a second or more.
const LISTEN_BACKLOG: u32 = 4096;

/// The grace period for in-flight requests at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The timeout and polling interval for tasks to release a stopped node.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A running node. Dropping it leaves the node running until the process ends; stop it by
/// [`Handle::shutdown`] or [`Handle::kill`].
pub struct Handle {
    services: Arc<Services>,
    http: SocketAddr,
    log: LogWriter,
    consensus: Consensus,
    tasks: Vec<JoinHandle<()>>,
    stop_http: watch::Sender<bool>,
    serving: JoinHandle<()>,
    /// The data directory, which stays locked while any strong reference exists.
    disk: Weak<dyn Disk>,
}

/// Runs a node until SIGTERM or SIGINT, or until it fails. SIGHUP reloads the configuration.
///
/// # Errors
/// Fails if the node cannot start, or stops with a fatal error.
pub async fn run(config: Config, log: LogControl) -> anyhow::Result<()> {
    run_with(config, log, |_| std::future::ready(())).await
}

/// Like [`run`], but also runs the task `beside` until the node stops.
///
/// # Errors
/// Fails if the node cannot start, or stops with a fatal error.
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
    let alarm = node.services.parts.alarm.clone();
    let beside = tokio::spawn(beside(node.service()));
    let failed = tokio::select! {
        () = reload_at(hangup, &node.services.configurator) => None,
        () = systemd::run_watchdog(node.service()) => None,
        _ = terminate.recv() => None,
        _ = tokio::signal::ctrl_c() => None,
        reason = alarm.raised() => reason,
    };
    systemd::stopping();
    // The task holds a reference to the node.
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
        // Any panic has already been reported.
        let _ = tokio::task::spawn_blocking(move || configurator.reload()).await;
    }
}

/// Starts a node. On return, the node accepts requests but may not know a leader yet.
///
/// # Errors
/// Fails if the data directory, the certificates or a listen address cannot be used.
pub async fn start(config: Config) -> anyhow::Result<Handle> {
    start_with(config, LogControl::none()).await
}

async fn start_with(config: Config, log: LogControl) -> anyhow::Result<Handle> {
    let quic = address::to_bind(&config.listen.quic).await;
    let quic = quic.with_context(|| format!("cannot listen on {}", config.listen.quic))?;
    // Check before any write, so that a node started with the wrong identity changes nothing.
    super::system_limits::check(&config)?;
    let mut transport = transport_config(&config, quic)?;
    let listener = address::listen(&config.listen.http, LISTEN_BACKLOG)
        .await
        .with_context(|| format!("cannot listen on {} for HTTP", config.listen.http))?;
    let http = listener.local_addr()?;
    let metrics = Arc::new(Metrics::new());
    let opened = {
        let (config, metrics) = (config.clone(), Arc::clone(&metrics));
        tokio::task::spawn_blocking(move || storage::open(&config, metrics)).await??
    };
    let book = AddressBookUpdater::open(Arc::clone(&opened.disk), &config)?;
    transport.peers = book.peers();
    transport.introduction.migrated = tokenless::is_migrated(&*opened.disk)?;
    let disk = Arc::downgrade(&opened.disk);
    let Running {
        services,
        log,
        consensus,
        tasks,
    } = assemble(config, http, transport, opened, book, metrics, log)?;
    let (config, calendar) = (
        &services.parts.settings.file,
        services.parts.cluster.time.calendar(),
    );
    let (authority, names) = (config.authority(), config.names());
    let https = Https::with_reader(authority, names, crate::text::read, calendar);
    let https = https.or_own(config.tls.cert.clone(), config.tls.key.clone());
    let (stop_http, mut stopped) = watch::channel(false);
    let service = Arc::<Services>::clone(&services);
    let limits = services.parts.settings.http();
    let connections = *limits.borrow();
    let router = http::router(service, limits, Arc::clone(&services.parts.metrics));
    let serving = tokio::spawn(http::serve(
        listener,
        router,
        connections,
        https,
        async move {
            // An error means that the handle was dropped, so keep serving.
            if stopped.wait_for(|stop| *stop).await.is_err() {
                std::future::pending::<()>().await;
            }
        },
    ));
    info!(node = services.parts.node.0, %http, %quic, "the node serves");
    Ok(Handle {
        services,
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
    /// Returns the address of the HTTP listener.
    pub fn http_addr(&self) -> SocketAddr {
        self.http
    }

    /// Returns the client API for in-process calls.
    pub fn service(&self) -> Arc<dyn Service> {
        Arc::<Services>::clone(&self.services)
    }

    /// Subscribes to the node's events. A slow subscriber never blocks the node.
    ///
    /// # Errors
    /// Fails if there are too many subscribers or the node is stopping.
    pub fn events(&self, filter: EventFilter) -> Result<Subscriber, TooMany> {
        self.services
            .parts
            .cluster
            .events
            .stream
            .subscribe(filter, None)
    }

    /// Stops the node gracefully: transfers leadership, drains in-flight requests and closes the log.
    pub async fn shutdown(mut self) {
        let deadline = tokio::time::Instant::now() + FULL_DRAIN;
        // The guards keep the hooks of sole replicas from sending again before the node stops.
        let (drained, _guards) = self
            .services
            .leaderships
            .drain_node(true, HANDOVER_TIMEOUT, deadline)
            .await;
        info!(
            handed_over = drained.handed_over,
            kept = drained.still_leads.len(),
            "leaderships handed over"
        );
        self.services.parts.cluster.events.stream.close();
        self.services.feeds.close();
        self.stop_http.send_replace(true);
        // Requests that outlast the timeout get an unknown outcome.
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, &mut self.serving).await;
        // Drain the requests that other nodes forwarded.
        let _ = tokio::time::timeout(DRAIN_TIMEOUT, self.wait_for_responses()).await;
        self.end(false).await;
    }

    async fn wait_for_responses(&self) {
        while self.services.parts.inbox.waiting() > 0 {
            tokio::time::sleep(RELEASE_POLL_INTERVAL).await;
        }
    }

    /// Stops the node as if it had crashed, without further writes or messages.
    pub async fn kill(self) {
        self.end(true).await;
    }

    async fn end(mut self, abrupt: bool) {
        self.services.parts.alarm.stop();
        self.services.parts.cluster.events.stream.close();
        self.services.feeds.close();
        self.serving.abort();
        for task in &self.tasks {
            task.abort();
        }
        for task in self.tasks {
            // The result only reports the cancellation.
            let _ = task.await;
        }
        self.services.parts.peers.transport.shutdown().await;
        let services = self.services;
        let stopped = tokio::task::spawn_blocking(move || {
            self.consensus.stop();
            if abrupt {
                self.log.abandon();
            } else {
                self.log.stop();
            }
            services.parts.fsms.stop();
            services.parts.inbox.abandon();
        });
        if let Err(error) = stopped.await {
            error!(%error, "a panic occurred while stopping the node's threads");
        }
        // Aborted connections and running compilations finish asynchronously.
        let released = async {
            while self.disk.strong_count() > 0 {
                tokio::time::sleep(RELEASE_POLL_INTERVAL).await;
            }
        };
        if tokio::time::timeout(RELEASE_TIMEOUT, released)
            .await
            .is_err()
        {
            warn!("a task is still running after shutdown, and keeps the data directory locked");
        }
    }
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle")
            .field("node", &self.services.parts.node)
            .field("http", &self.http)
            .finish_non_exhaustive()
    }
}
