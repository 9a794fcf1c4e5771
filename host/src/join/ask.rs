//! The new node's side of joining: it asks the cluster of its ticket to be let in.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, UdpSocket};

use coracle_driver::features::Feature;
use coracle_transport::join::{self, JoinError};

use super::folder::{FolderError, NodeFolder};
use super::wire::{Fields, Request, decode_answer};
use crate::ticket::Ticket;

/// Number of ports that are tried if none was given.
const FIRST_PORT: u16 = 7400;
const LAST_PORT: u16 = 7498;

/// Errors of joining.
#[derive(Debug, thiserror::Error)]
pub enum JoinFailure {
    #[error("the cluster does not let this node in: {0}")]
    Refused(String),
    #[error("could not join {cluster}:{}", list(.attempts))]
    NoAnswer {
        cluster: String,
        attempts: Vec<String>,
    },
    #[error(transparent)]
    Folder(#[from] FolderError),
    #[error("the cluster's answer is of no use: {0}")]
    Answer(String),
    #[error("cannot listen on {address} for {what}: {reason}: choose another with {option}")]
    Listen {
        address: SocketAddr,
        what: &'static str,
        reason: String,
        option: &'static str,
    },
    #[error(
        "no pair of free ports between {FIRST_PORT} and {LAST_PORT}: choose them with --quic and \
         --http"
    )]
    Ports,
}

/// A node that wants to join.
#[derive(Debug, Clone)]
pub struct Joiner {
    pub ticket: Ticket,
    /// The folder in which it will live.
    pub folder: NodeFolder,
    /// Its name, if it shall have one.
    pub name: Option<String>,
    /// Its address for other nodes. Unless given: this machine's address on the way to the cluster,
    /// and a free port.
    pub quic: Option<SocketAddr>,
    /// Its address for clients. Unless given: the port after that of QUIC, on loopback.
    pub http: Option<SocketAddr>,
}

impl Joiner {
    /// Joins: asks the addresses of the ticket one after the other, and lays out the folder. Answers the
    /// id of the new node.
    ///
    /// # Errors
    ///
    /// See [`JoinFailure`].
    pub async fn join(&self) -> Result<u64, JoinFailure> {
        // A node that is let in and cannot serve would be a member all the same.
        let (quic, http) = self.addresses()?;
        check(quic, http)?;
        let key = self.folder.request()?;
        let fields = Fields {
            token: self.ticket.token,
            name: self.name.clone(),
            quic: quic.to_string(),
            http: http.to_string(),
            csr: key.csr().to_vec(),
            version: crate::RELEASE.to_owned(),
            features: Some(Feature::names()),
        };
        let verifier = self.ticket.secret.verifier();
        let (mut attempts, mut outdated) = (Vec::new(), None);
        for address in &self.ticket.addresses {
            let asked = join::dial(*address, self.ticket.pin, |exporter| {
                Request::prove(&fields, &verifier, &exporter)
                    .encode()
                    .into()
            });
            let answer = match asked.await {
                Ok(bytes) => decode_answer(&bytes).map_err(JoinFailure::Answer)?,
                // The next may have been started with the new release.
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
                    self.folder.lay_out(&admission, (quic, http))?;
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

    fn addresses(&self) -> Result<(SocketAddr, SocketAddr), JoinFailure> {
        let ip = self
            .ticket
            .addresses
            .iter()
            .find_map(|address| route_to(*address))
            .unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
        let quic = match self.quic {
            Some(quic) => quic,
            None => (FIRST_PORT..=LAST_PORT)
                .step_by(2)
                .map(|port| SocketAddr::new(ip, port))
                .find(|quic| is_free(*quic, self.http.unwrap_or_else(|| beside(*quic))))
                .ok_or(JoinFailure::Ports)?,
        };
        Ok((quic, self.http.unwrap_or_else(|| beside(quic))))
    }
}

/// Refuses HTTP addresses that other machines could reach.
fn beside(quic: SocketAddr) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, quic.port().saturating_add(1)).into()
}

fn check(quic: SocketAddr, http: SocketAddr) -> Result<(), JoinFailure> {
    let failure = |address, what, option| {
        move |reason: String| JoinFailure::Listen {
            address,
            what,
            reason,
            option,
        }
    };
    let clients = failure(http, "clients", "--http");
    if let Err(error) = UdpSocket::bind(quic) {
        return Err(failure(quic, "peers", "--quic")(error.to_string()));
    }
    match TcpListener::bind(http) {
        Ok(_) => Ok(()),
        Err(error) => Err(clients(error.to_string())),
    }
}

fn is_free(quic: SocketAddr, http: SocketAddr) -> bool {
    UdpSocket::bind(quic).is_ok() && TcpListener::bind(http).is_ok()
}

/// This machine's address on the way to another. Nothing is sent.
fn route_to(address: SocketAddr) -> Option<IpAddr> {
    let any = match address {
        SocketAddr::V4(_) => "0.0.0.0:0",
        SocketAddr::V6(_) => "[::]:0",
    };
    let socket = UdpSocket::bind(any).ok()?;
    socket.connect(address).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// The error of one address as text, with a remedy.
fn explain(error: &JoinError) -> String {
    let remedy = match error {
        JoinError::Unreachable { .. } => {
            "is that node up, and does a firewall let UDP through to it?"
        }
        JoinError::WrongAuthority { .. } => {
            "the ticket is of another cluster: make one on a node of the cluster to join, with \
             `coracle token create join`"
        }
        JoinError::Untrusted { .. } => "check the clocks of both machines",
        JoinError::Busy { .. }
        | JoinError::Outdated { .. }
        | JoinError::NotHere { .. }
        | JoinError::TooLarge { .. } => "",
        JoinError::Timeout { .. } | JoinError::Lost { .. } => {
            "run the same command again: it goes on where it was"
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
