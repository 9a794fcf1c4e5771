//! Nodes that have only each other's names and one secret become a cluster (docs/design.md, "A cluster from one secret").
//!
//! Each node answers the others on a port of its own for as long as it runs. One with an empty folder asks them. It joins
//! with the ticket of whoever is a member; and if all are empty, the first of the list founds a cluster.

mod answer;
mod ask;
mod secret;
mod settings;
pub(crate) mod wire;

use std::io;
use std::path::PathBuf;

use coracle_transport::Address;

pub use answer::{Answerer, Standing};
pub use ask::Newcomer;
pub use secret::ClusterSecret;
pub use settings::Settings;

use crate::config::ConfigError;
use crate::init::InitError;
use crate::join::JoinFailure;

/// The port for other nodes, unless one is given. Clients have the next one.
pub const DEFAULT_PORT: u16 = 7400;

/// How far the port for questions is above that.
pub const PORT_DISTANCE: u16 = 2;

/// What no waiting mends.
#[derive(Debug, thiserror::Error)]
pub enum BootstrapError {
    #[error("cannot listen on {address}, where nodes with an empty folder ask: {source}")]
    Listen { address: Address, source: io::Error },
    #[error("{} holds data but no coracle.toml: bring that file back, or choose an empty folder", .0.display())]
    InUse(PathBuf),
    #[error("the settings are not TOML: {0}")]
    Toml(String),
    #[error("the settings name `{0}`, which says who the node is: leave it out")]
    Identity(&'static str),
    #[error("the settings are not taken: {0}")]
    Settings(#[source] ConfigError),
    #[error("cannot make a copy of {} with the settings: {source}", path.display())]
    Copy { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Found(#[from] InitError),
    #[error(transparent)]
    Join(#[from] JoinFailure),
}

/// Where the node that announces this takes questions, over TCP.
fn asked_at(quic: &Address) -> Address {
    quic.with_port(quic.port().saturating_add(PORT_DISTANCE))
}
