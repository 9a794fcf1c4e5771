//! Forms a cluster from a peer list and a secret (docs/internals/design.md, "Bootstrap with a shared secret").
//!
//! Every running node answers bootstrap requests on a dedicated port. A node with an empty directory queries its peers,
//! and joins with a ticket from any member. If all nodes are empty, the first in the list founds the cluster.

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
pub(crate) use settings::EFFECTIVE_FILE;
pub use settings::Settings;

use crate::config::ConfigError;
use crate::init::InitError;
use crate::join::JoinFailure;

/// The default peer port. The client port is one higher.
pub const DEFAULT_PORT: u16 = 7400;

/// The offset of the bootstrap port from the peer port.
pub const PORT_DISTANCE: u16 = 2;

/// A permanent bootstrap failure.
#[derive(Debug, thiserror::Error)]
pub enum BootstrapError {
    #[error("cannot listen on {address} for bootstrap requests from new nodes: {source}")]
    Listen { address: Address, source: io::Error },
    #[error("{} contains data but no coracle.toml: restore that file, or choose an empty directory", .0.display())]
    InUse(PathBuf),
    #[error("the settings are not valid TOML: {0}")]
    Toml(String),
    #[error(
        "the settings cannot override `{0}`, which is part of the node's identity: remove that key"
    )]
    Identity(&'static str),
    #[error("invalid settings: {0}")]
    Settings(#[source] ConfigError),
    #[error("cannot write a copy of {} with the settings applied: {source}", path.display())]
    Copy { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Found(#[from] InitError),
    #[error(transparent)]
    Join(#[from] JoinFailure),
}

/// Returns the TCP bootstrap address of the node that announces `quic`.
fn bootstrap_address(quic: &Address) -> Address {
    quic.with_port(quic.port().saturating_add(PORT_DISTANCE))
}
