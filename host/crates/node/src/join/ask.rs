//! The client side of the join protocol.

use std::net::SocketAddr;
use std::time::SystemTime;

use coracle_driver::features::Feature;
use coracle_transport::Address;
use coracle_transport::join::{self, JoinError};
use futures_util::future::join_all;

use super::folder::{FolderError, NodeFolder};
use super::place::{PlaceError, Wanted};
use super::wire::{Fields, Request, decode_answer};
use crate::address::LOOKUP_PAUSE;
use crate::ticket::Ticket;

/// Errors of joining.
#[derive(Debug, thiserror::Error)]
pub enum JoinFailure {
    #[error("the cluster rejected the join request: {0}")]
    Refused(String),
    #[error("could not join {cluster}:{}", list(.attempts))]
    NoAnswer {
        cluster: String,
        attempts: Vec<String>,
    },
    #[error(transparent)]
    Folder(#[from] FolderError),
    #[error("invalid response from the cluster: {0}")]
    Answer(String),
    #[error(transparent)]
    Place(#[from] PlaceError),
    #[deprecated(since = "0.3.0", note = "this error is now reported as `Place`")]
    #[error(
        "cannot listen on {address} for {what}: {reason}: choose another address with {option}"
    )]
    Listen {
        address: SocketAddr,
        what: &'static str,
        reason: String,
        option: &'static str,
    },
    #[deprecated(since = "0.3.0", note = "this error is now reported as `Place`")]
    #[error("no pair of free ports: choose them with --quic and --http")]
    Ports,
}

/// A node that wants to join.
#[derive(Debug, Clone)]
pub struct Joiner {
    pub ticket: Ticket,
    /// The new node's directory.
    pub folder: NodeFolder,
    /// The node's optional name.
    pub name: Option<String>,
    /// The node's optional zone, and its `raft.commit_zones`.
    pub zone: Option<(String, Option<u64>)>,
    /// The address options from the operator.
    pub wanted: Wanted,
}

impl Joiner {
    /// Tries the ticket's addresses in turn, writes the node's directory and returns the new node id. Calls `waits` if
    /// it has to wait for DNS.
    ///
    /// # Errors
    ///
    /// See [`JoinFailure`].
    pub async fn join(&self, waits: impl FnOnce(&str)) -> Result<u64, JoinFailure> {
        let cluster = self.find_cluster(waits).await?;
        let place = self.wanted.place(&cluster).await?;
        let key = self.folder.request()?;
        let fields = Fields {
            token: self.ticket.token,
            name: self.name.clone(),
            quic: place.quic.to_string(),
            http: place.http.to_string(),
            csr: key.csr().to_vec(),
            version: crate::build::Build::current().release.to_owned(),
            features: Some(Feature::names()),
        };
        let verifier = self.ticket.secret.verifier();
        let (mut attempts, mut outdated) = (Vec::new(), None);
        for address in &cluster {
            let attempt = join::dial(*address, self.ticket.pin, |exporter| {
                Request::prove(&fields, &verifier, &exporter)
                    .encode()
                    .into()
            });
            let answer = match attempt.await {
                Ok(bytes) => decode_answer(&bytes).map_err(JoinFailure::Answer)?,
                // The next node may already run the new release.
                Err(error @ JoinError::Outdated { .. }) => {
                    outdated = Some(error);
                    continue;
                }
                Err(error) => {
                    attempts.push(explain(&error));
                    continue;
                }
            };
            match answer {
                Err(refused) if refused.again => {
                    attempts.push(format!("{address}: {}", refused.message));
                }
                Err(refused) => return Err(JoinFailure::Refused(refused.message)),
                Ok(admission) => {
                    key.complete(&admission.certificate)
                        .map_err(|error| JoinFailure::Answer(error.to_string()))?;
                    self.folder
                        .lay_out(&admission, &place, self.zone.as_ref())?;
                    return Ok(admission.node);
                }
            }
        }
        if let Some(outdated) = outdated {
            return Err(JoinFailure::Refused(outdated.to_string()));
        }
        Err(JoinFailure::NoAnswer {
            cluster: self.ticket.cluster.clone(),
            attempts,
        })
    }

    /// Resolves the ticket's addresses, retrying until one resolves or the ticket expires. Reports the wait once.
    async fn find_cluster(&self, waits: impl FnOnce(&str)) -> Result<Vec<SocketAddr>, JoinFailure> {
        let mut waits = Some(waits);
        loop {
            let (mut found, mut attempts) = (Vec::new(), Vec::new());
            for looked_up in join_all(self.ticket.addresses.iter().map(Address::resolve)).await {
                match looked_up {
                    Ok(addresses) => found.extend(addresses),
                    Err(error) => attempts.push(error.to_string()),
                }
            }
            if !found.is_empty() {
                return Ok(found);
            }
            if self.ticket.check(SystemTime::now()).is_err() {
                let cluster = self.ticket.cluster.clone();
                return Err(JoinFailure::NoAnswer { cluster, attempts });
            }
            if let Some(waits) = waits.take() {
                waits(&list(&attempts));
            }
            tokio::time::sleep(LOOKUP_PAUSE).await;
        }
    }
}

/// The error of one address as text, with a remedy.
fn explain(error: &JoinError) -> String {
    let remedy = match error {
        JoinError::Unreachable { .. } => {
            "check that the node is running and that the firewall allows UDP traffic to it"
        }
        JoinError::WrongAuthority { .. } => {
            "the ticket belongs to another cluster: run `coracle ticket create` on a node of the cluster to join"
        }
        JoinError::Untrusted { .. } => "check the clocks of both machines",
        JoinError::Busy { .. }
        | JoinError::Outdated { .. }
        | JoinError::NotHere { .. }
        | JoinError::TooLarge { .. } => "",
        JoinError::Timeout { .. } | JoinError::Lost { .. } => {
            "run the same command again to resume joining"
        }
    };
    match remedy {
        "" => error.to_string(),
        remedy => format!("{error}; {remedy}"),
    }
}

fn list(attempts: &[String]) -> String {
    attempts.iter().map(|line| format!("\n  {line}")).collect()
}
