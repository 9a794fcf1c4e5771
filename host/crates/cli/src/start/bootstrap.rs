//! `coracle start --peers`: creates or joins a cluster of the nodes that share a secret.

use std::path::Path;
use std::sync::Arc;

use coracle_driver::directory::MAX_CLUSTER_VOTERS;
use coracle_transport::Address;
use tokio::signal::unix::{SignalKind, signal};

use super::Start;
use crate::credentials::required_secret;
use crate::{Failure, console};
use coracle_node::bootstrap::{
    Answerer, BootstrapError, DEFAULT_PORT, Newcomer, PORT_DISTANCE, Settings, Standing,
};
use coracle_node::config::Config;
use coracle_node::init::CONFIGURATION;
use coracle_node::systemd;

pub(super) async fn run(start: &Start, announce: &str, folder: &Path) -> Result<(), Failure> {
    let secret = &required_secret()?;
    let (own, peers) = (&address(announce)?, &peers(&start.peers)?);
    let settings = start.settings.as_deref().map(Settings::new).transpose()?;
    let answerer = &Answerer::start(own, secret.clone()).await?;
    let file = folder.join(CONFIGURATION);
    let unreadable = |error| Failure::other(format!("cannot read {}: {error}", file.display()));
    if !file.try_exists().map_err(unreadable)? {
        if !peers.contains(own) {
            console::message(&format!(
                "warning: {own} is not among the peers, so it can only join them. If all peers lose their \
                 directories while this node is down or unreachable, they will create a second cluster: add it \
                 to CORACLE_PEERS on all nodes"
            ));
        }
        let newcomer = Newcomer {
            folder,
            own,
            peers,
            secret,
            answerer,
        };
        // As PID 1 in a container, the process receives only the signals for which it has a handler.
        let terminate = signal(SignalKind::terminate());
        let mut terminate = terminate
            .map_err(|error| Failure::other(format!("cannot install a signal handler: {error}")))?;
        tokio::select! {
            node = newcomer.settle(report_waiting) => console::message(&format!("{own} is n{} from now on", node?)),
            _ = terminate.recv() => return Ok(()),
            _ = tokio::signal::ctrl_c() => return Ok(()),
        }
    }
    if let Some(own_entry) = Config::load(&file)?
        .own_peer()
        .filter(|peer| peer.quic != *own)
    {
        let text = format!(
            "{} belongs to the node at {}, not {own}",
            file.display(),
            own_entry.quic
        );
        let hint = "correct CORACLE_ANNOUNCE, or to move the node, change `listen` and its entry in `peers` in \
             that file";
        return Err(Failure::usage(text).hint(hint));
    }
    let file = match settings {
        Some(settings) => settings.beside(&file)?,
        None => file,
    };
    let serves = |service| {
        answerer.set(Standing::Serving(Arc::downgrade(&service)));
        std::future::ready(())
    };
    start.serve(&file, serves).await
}

fn report_waiting(reasons: &str) {
    let line = format!("the node's directory is empty; waiting for the peers: {reasons}");
    console::message(&line);
    systemd::status(&line);
}

fn peers(given: &[String]) -> Result<Vec<Address>, Failure> {
    let mut peers = Vec::new();
    for text in given.iter().filter(|text| !text.is_empty()) {
        let peer = address(text)?;
        if peers.contains(&peer) {
            return Err(Failure::usage(format!("--peers names {peer} twice")));
        }
        peers.push(peer);
    }
    match peers.len() {
        1..=MAX_CLUSTER_VOTERS => Ok(peers),
        count => Err(Failure::usage(format!(
            "--peers takes 1 to {MAX_CLUSTER_VOTERS} nodes, not {count}"
        ))),
    }
}

fn address(text: &str) -> Result<Address, Failure> {
    let address =
        Address::parse_or(text, DEFAULT_PORT).map_err(|error| Failure::usage(error.to_string()))?;
    let last = u16::MAX - PORT_DISTANCE;
    match address.can_be_dialled() && address.port() <= last {
        true => Ok(address),
        false => Err(Failure::usage(format!(
            "other nodes cannot connect to {address}: expected a host name or address, and a port from 1 to {last}"
        ))),
    }
}

impl From<BootstrapError> for Failure {
    fn from(error: BootstrapError) -> Self {
        match error {
            BootstrapError::Found(error) => error.into(),
            BootstrapError::Join(error) => error.into(),
            BootstrapError::Listen { .. } | BootstrapError::Copy { .. } => {
                Self::other(error.to_string())
            }
            _ => Self::usage(error.to_string()),
        }
    }
}
