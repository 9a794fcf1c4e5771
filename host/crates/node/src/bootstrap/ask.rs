//! A node with an empty directory finds out whether to join a cluster or to found one.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use coracle_contract::printable;
use coracle_transport::Address;
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::{sleep, timeout};

use super::answer::{DECISION_TIMEOUT, GREETING_TIMEOUT};
use super::wire::{Answer, Channel, Question, Side, WireError};
use super::{Answerer, BootstrapError, ClusterSecret, Standing, bootstrap_address};
use crate::address::{listener_for, to_bind};
use crate::files::{HEARD_MEMBER, is_unused};
use crate::init::{self, Addresses};
use crate::join::{JoinFailure, Joiner, NodeFolder, Wanted};
use crate::ticket::Ticket;

/// The delay between rounds of requests. There is no retry limit.
const ROUND_PAUSE: Duration = Duration::from_secs(1);

/// How long to listen for a member of an existing cluster. Members dial each other at least every 1.5 s.
const LISTENING_TIME: Duration = Duration::from_secs(3);

/// A node that has no configuration yet.
#[derive(Debug)]
pub struct Newcomer<'a> {
    pub folder: &'a Path,
    pub own: &'a Address,
    /// The peer list shared by all nodes. An unlisted node can only join.
    pub peers: &'a [Address],
    pub secret: &'a ClusterSecret,
    pub answerer: &'a Answerer,
}

impl Newcomer<'_> {
    /// Joins or founds a cluster, and returns the node's id. Calls `waits` whenever the reasons for waiting change.
    pub async fn settle(&self, waits: impl Fn(&str)) -> Result<u64, BootstrapError> {
        let begun = self.folder.join("node.key").exists() && is_unused(&self.folder.join("data"));
        if !begun && !is_unused(self.folder) {
            return Err(BootstrapError::InUse(self.folder.into()));
        }
        let mut logged_reasons = Vec::new();
        loop {
            let mut reasons = Vec::new();
            if let Some(node) = self.round(&mut reasons).await? {
                let _absent = fs::remove_file(self.folder.join(HEARD_MEMBER));
                return Ok(node);
            }
            if reasons != logged_reasons {
                waits(&printable(&reasons.join("; ")));
                logged_reasons = reasons;
            }
            sleep(ROUND_PAUSE).await;
        }
    }

    /// Queries the peers sequentially. A concurrent request could remove this node just after it has joined.
    async fn round(&self, reasons: &mut Vec<String>) -> Result<Option<u64>, BootstrapError> {
        let first = self.peers.first().unwrap_or(self.own);
        for peer in self.peers.iter().filter(|peer| *peer != self.own) {
            if let Some(node) = self.try_peer(peer, first, reasons).await? {
                return Ok(Some(node));
            }
        }
        // An unresponsive peer may have the cluster's data.
        if !reasons.is_empty() {
            return Ok(None);
        }
        if first != self.own {
            reasons.push(format!(
                "{first} is the first peer, and must create the cluster"
            ));
            return Ok(None);
        }
        self.answerer.set(Standing::Empty(first.clone()));
        let file = self.folder.join(HEARD_MEMBER);
        let received = fs::read_to_string(&file).ok();
        let caller = match received.and_then(|text| text.trim().parse().ok()) {
            Some(received) => Some(received),
            None => self.caller().await?,
        };
        let Some(caller) = caller else {
            return self.found().map(Some);
        };
        reasons.push(format!(
            "{caller} is not in the peer list, but has contacted this node as a member of its cluster (if that \
             cluster no longer exists, delete {})",
            file.display()
        ));
        self.try_peer(&caller, first, reasons).await
    }

    /// Listens for a node that dials this address. It may be unlisted, because the cluster may have grown.
    async fn caller(&self) -> Result<Option<Address>, BootstrapError> {
        let address = listener_for(self.own);
        let socket = async { UdpSocket::bind(to_bind(&address).await?).await }.await;
        let socket = socket.map_err(|source| BootstrapError::Listen { address, source })?;
        let received = timeout(LISTENING_TIME, socket.peek_sender()).await;
        let canonical =
            |address: SocketAddr| SocketAddr::new(address.ip().to_canonical(), address.port());
        Ok(received
            .ok()
            .and_then(Result::ok)
            .map(|address| canonical(address).into()))
    }

    /// Tries to join through `peer`, or adds a reason to wait. An empty peer that agrees on `first` adds none.
    async fn try_peer(
        &self,
        peer: &Address,
        first: &Address,
        reasons: &mut Vec<String>,
    ) -> Result<Option<u64>, BootstrapError> {
        self.answerer.set(Standing::Empty(first.clone()));
        let reason = match self.ask(peer).await {
            Ok(Answer::Empty(their_first)) if their_first == first.to_string() => return Ok(None),
            // The peers disagree about who creates the cluster, so wait. Otherwise each might create its own.
            Ok(Answer::Empty(their_first)) => {
                format!(
                    "its list of peers begins with {their_first}, but this node's list begins with {first}"
                )
            }
            Ok(Answer::Ticket(ticket)) => match self.join(&ticket).await {
                Ok(node) => return Ok(Some(node)),
                Err(error @ (JoinFailure::Folder(_) | JoinFailure::Place(_))) => {
                    return Err(error.into());
                }
                Err(error) => error.to_string().replace("\n ", ""),
            },
            Ok(Answer::Starting) => "the node is starting".into(),
            Ok(Answer::Taken(node)) => {
                format!("n{node} also announces {} and is still running", self.own)
            }
            Ok(Answer::Removing(node)) => format!(
                "the cluster is removing n{node}, which previously had this \
                 node's address"
            ),
            Ok(Answer::Unavailable(cause)) => {
                format!("{cause} (if most nodes are lost, see `coracle recover`)")
            }
            Err(error) => error.to_string(),
        };
        reasons.push(format!("{}: {reason}", bootstrap_address(peer)));
        Ok(None)
    }

    async fn ask(&self, peer: &Address) -> Result<Answer, WireError> {
        let stream = connect(&bootstrap_address(peer)).await?;
        let quic = self.own.to_string();
        let exchange = timeout(2 * GREETING_TIMEOUT + DECISION_TIMEOUT, async {
            let channel = Channel::open(stream, self.secret, Side::Client).await?;
            // Remember this authenticated peer: it may now remove this node's old id, after which no member dials here.
            if !self.peers.contains(peer) {
                fs::create_dir_all(self.folder)?;
                fs::write(self.folder.join(HEARD_MEMBER), format!("{peer}\n"))?;
            }
            channel.ask(&Question { quic }).await
        });
        exchange.await.map_err(io::Error::from)?
    }

    async fn join(&self, ticket: &str) -> Result<u64, JoinFailure> {
        self.answerer.set(Standing::Starting);
        let ticket = ticket
            .parse::<Ticket>()
            .map_err(|error| JoinFailure::Answer(error.to_string()))?;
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

/// Connects to the first resolved address that accepts.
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
