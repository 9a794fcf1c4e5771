//! Carries out what clients, peers and the steward ask of this node.
//!
//! What a call does stands in `forward` (here, or at the leader), `execute`, `reads`, `create`, `activate`, `admit`,
//! `leadership` and `configure`. They ask the parts of the node, which know nothing of calls.

pub(super) mod access;
pub(super) mod activate;
mod addresses;
pub(super) mod admit;
pub(super) mod authority;
pub(super) mod call;
mod clocks;
pub(super) mod configure;
pub(super) mod create;
mod divergence;
pub(super) mod execute;
pub(super) mod failure;
mod features;
pub(super) mod forward;
pub(super) mod leadership;
pub(super) mod member_list;
pub(super) mod members;
pub(super) mod reads;
mod restore;
mod rewind;
pub(super) mod scrape;
pub(super) mod service;
mod sessions;
pub(super) mod skip;
pub(super) mod snapshots;
pub(super) mod spread;
mod staging;
pub(super) mod status;
pub(super) mod tenants;
pub(super) mod tokenless;
mod unfit;
mod verify;
mod zones;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock};

use coracle_driver::directory::DirectoryHandle;
use coracle_proto::NodeId;
use coracle_transport::{Config as TransportConfig, Transport};

use self::activate::Turns;
use self::tokenless::Tokenless;
use super::alarm::Alarm;
use super::consensus::Inbox;
use super::fitness::Fitness;
use super::fsms::Fsms;
use super::fsms::checks::Checks;
use super::known::Known;
use super::library::transfers::Transfers;
use super::library::{Library, Shelf};
use super::peers::Peers;
use super::peers::handler::PeerHandler;
use super::settings::Settings;
use crate::metrics::Metrics;

#[derive(Debug)]
pub(super) struct Calls {
    pub(super) node: NodeId,
    /// The directory, who leads, and how the fsms are that run here.
    pub(super) known: Arc<Known>,
    /// The way to the thread that decides.
    pub(super) inbox: Inbox,
    /// The state machines that run here.
    pub(super) fsms: Arc<Fsms>,
    /// Whether their states come back.
    pub(super) checks: Arc<Checks>,
    pub(super) peers: Arc<Peers>,
    /// Plugins and images.
    pub(super) library: Library,
    /// Snapshots on their way between nodes.
    pub(super) transfers: Arc<Transfers>,
    pub(super) settings: Arc<Settings>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) alarm: Alarm,
    /// Whether the node gives its leaderships up.
    pub(super) draining: AtomicBool,
    /// Whether it must not lead, and why.
    pub(super) fitness: Arc<Fitness>,
    pub(super) turns: Mutex<Turns>,
    /// Whether programs on this machine get in without a token.
    pub(super) tokenless: Tokenless,
}

impl Calls {
    /// Puts the parts together and begins to listen to peers.
    pub(super) fn start(
        settings: Settings,
        mut transport: TransportConfig,
        directory: DirectoryHandle,
        shelf: Shelf,
        metrics: Arc<Metrics>,
    ) -> anyhow::Result<Arc<Self>> {
        let config = &settings.file;
        let size = |n: u64| usize::try_from(n).unwrap_or(usize::MAX);
        let node = NodeId(config.node);
        let (alarm, inbox) = (Alarm::new(), Inbox::new(node));
        let known = Arc::new(Known::new(config, directory.clone(), Arc::clone(&metrics)));
        transport.limits.calendar = known.time.calendar();
        let tokenless = Tokenless::new(config);
        let handler = Arc::new(PeerHandler {
            inbox: inbox.clone(),
            known: Arc::clone(&known),
            calls: OnceLock::new(),
            clients: tokio::runtime::Handle::current(),
        });
        let transport = {
            let runtime = super::peers::runtime()?;
            let _within = runtime.enter();
            Transport::start(transport, Arc::<PeerHandler>::clone(&handler))?
        };
        transport.set_bulk_rate(settings.get().snapshot.rate_bytes);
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
        let calls = Arc::new(Self {
            node,
            fsms,
            checks: Arc::new(checks),
            library,
            transfers: Arc::new(Transfers {
                files,
                peers: Arc::clone(&peers),
                inbox: inbox.clone(),
                known: Arc::clone(&known),
                metrics: Arc::clone(&metrics),
                older: size(config.snapshot.keep.saturating_sub(1)),
                offers: Mutex::new(BTreeMap::new()),
            }),
            draining: AtomicBool::new(false),
            fitness: Arc::new(Fitness::new(inbox.clone())),
            turns: Mutex::default(),
            settings: Arc::new(settings),
            tokenless,
            known,
            inbox,
            peers,
            metrics,
            alarm,
        });
        // It is set here only.
        let _ = handler.calls.set(Arc::downgrade(&calls));
        Ok(calls)
    }
}
