//! A node with an empty folder finds out whether to join a cluster or to found one.

use std::io;
use std::path::Path;
use std::time::Duration;

use coracle_contract::printable;
use coracle_transport::Address;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::answer::{DECISION_TIMEOUT, GREETING_TIMEOUT};
use super::wire::{Answer, Channel, Question, Side, WireError};
use super::{Answerer, BootstrapError, ClusterSecret, Standing, asked_at};
use crate::address::listener_for;
use crate::files::is_unused;
use crate::init::{self, Addresses};
use crate::join::{JoinFailure, Joiner, NodeFolder, Wanted};
use crate::ticket::Ticket;

/// Between two rounds of questions. They go on until the node is stopped.
const ROUND_PAUSE: Duration = Duration::from_secs(1);

/// A node that has no configuration yet.
#[derive(Debug)]
pub struct Newcomer<'a> {
    pub folder: &'a Path,
    pub own: &'a Address,
    /// The same on all nodes. One that is not among them can only join.
    pub peers: &'a [Address],
    pub secret: &'a ClusterSecret,
    pub answerer: &'a Answerer,
}

impl Newcomer<'_> {
    /// Lays the folder out, and answers the node's id. `waits` is told whenever the reasons to wait change.
    pub async fn settle(&self, waits: impl Fn(&str)) -> Result<u64, BootstrapError> {
        let begun = self.folder.join("node.key").exists() && is_unused(&self.folder.join("data"));
        if !begun && !is_unused(self.folder) {
            return Err(BootstrapError::InUse(self.folder.into()));
        }
        let mut said = Vec::new();
        loop {
            let mut reasons = Vec::new();
            if let Some(node) = self.round(&mut reasons).await? {
                return Ok(node);
            }
            if reasons != said {
                waits(&printable(&reasons.join("; ")));
                said = reasons;
            }
            sleep(ROUND_PAUSE).await;
        }
    }

    /// One peer after the other: an answer that was still being made could remove this node when it has joined.
    async fn round(&self, reasons: &mut Vec<String>) -> Result<Option<u64>, BootstrapError> {
        let first = self.peers.first().unwrap_or(self.own);
        for peer in self.peers.iter().filter(|peer| *peer != self.own) {
            self.answerer.set(Standing::Empty(first.clone()));
            let reason = match self.ask(peer).await {
                Ok(Answer::Empty(its)) if its == first.to_string() => continue,
                // Both might found a cluster.
                Ok(Answer::Empty(its)) => {
                    format!("its list of peers begins with {its}, and this one with {first}")
                }
                Ok(Answer::Ticket(ticket)) => match self.join(&ticket).await {
                    Ok(node) => return Ok(Some(node)),
                    Err(error @ (JoinFailure::Folder(_) | JoinFailure::Place(_))) => {
                        return Err(error.into());
                    }
                    Err(error) => error.to_string().replace("\n ", ""),
                },
                Ok(Answer::Starting) => "it is starting".into(),
                Ok(Answer::Taken(node)) => {
                    format!("n{node} announces {} too, and still answers", self.own)
                }
                Ok(Answer::Removing(node)) => format!("it removes n{node}, whose folder was here"),
                Ok(Answer::Unavailable(why)) => {
                    format!("{why} (if most nodes are lost, see `coracle recover`)")
                }
                Err(error) => error.to_string(),
            };
            reasons.push(format!("{}: {reason}", asked_at(peer)));
        }
        // A peer that is silent may have the cluster's data.
        if reasons.is_empty() {
            if first == self.own {
                return self.found().map(Some);
            }
            reasons.push(format!("{first} is to found the cluster"));
        }
        Ok(None)
    }

    async fn ask(&self, peer: &Address) -> Result<Answer, WireError> {
        let stream = connect(&asked_at(peer)).await?;
        let quic = self.own.to_string();
        let asked = timeout(2 * GREETING_TIMEOUT + DECISION_TIMEOUT, async {
            let channel = Channel::open(stream, self.secret, Side::Asks).await?;
            channel.ask(&Question { quic }).await
        });
        asked.await.map_err(io::Error::from)?
    }

    async fn join(&self, ticket: &str) -> Result<u64, JoinFailure> {
        self.answerer.set(Standing::Starting);
        let ticket = ticket
            .parse::<Ticket>()
            .map_err(|it| JoinFailure::Answer(it.to_string()))?;
        let joiner = Joiner {
            folder: NodeFolder::open(self.folder, &ticket)?,
            ticket,
            name: None,
            zone: None,
            wanted: Wanted {
                announce: Some(self.own.to_string()),
                http: Some(listener_for(&self.http())),
                ..Wanted::default()
            },
        };
        joiner.join(|_| {}).await
    }

    fn http(&self) -> Address {
        self.own.with_port(self.own.port().saturating_add(1))
    }

    fn found(&self) -> Result<u64, BootstrapError> {
        self.answerer.set(Standing::Starting);
        let own = Addresses {
            quic: self.own.clone(),
            http: self.http(),
        };
        Ok(init::found_alone(
            self.folder,
            own,
            &self.secret.admin_token(),
        )?)
    }
}

/// To the first address of the name that answers.
async fn connect(address: &Address) -> io::Result<TcpStream> {
    let mut failure = io::ErrorKind::AddrNotAvailable.into();
    for found in address.resolve().await.map_err(io::Error::other)? {
        match timeout(GREETING_TIMEOUT, TcpStream::connect(found)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => failure = error,
            Err(late) => failure = late.into(),
        }
    }
    Err(failure)
}
