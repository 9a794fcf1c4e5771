//! The outgoing side of one peer: its lanes, and the task that keeps it connected.
//!
//! A *lane* is one ordered QUIC stream of Raft messages to a peer.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use coracle_proto::{Envelope, NodeId};
use quinn::Connection;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use crate::address::Address;
use crate::config::TransportOptions;
use crate::dial::{DialedConnection, dial};
use crate::failure::PeerFailure;
use crate::handler::Refusal;
use crate::hello::PeerHello;
use crate::lane::{Dropped, Lane, LaneQueue};
use crate::limits::{APPEND_LANES, MIN_BACKOFF};
use crate::peer_stats::PeerCounters;
use crate::quic::{self, close};
use crate::release::Introduction;
use crate::shared::Shared;
use crate::tls::ALPN_RAFT;
use crate::writer;

/// The state of the connection to a peer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerState {
    /// The connected address, or else the preferred IP address. Port 0 means that only host names are known.
    pub addr: SocketAddr,
    /// Whether the outgoing connection is established.
    pub connected: bool,
    /// The negotiated wire version, while connected.
    pub version: Option<u16>,
    /// The engine epochs that the peer last advertised.
    pub epochs: Vec<u32>,
    /// The peer's release information. Set only while connected, because the peer may restart with another release.
    pub introduction: Option<Introduction>,
    /// Why the last attempt failed or the last connection ended, if there was one.
    pub last_error: Option<PeerFailure>,
}

#[derive(Debug)]
pub(crate) struct Peer {
    node: NodeId,
    control: LaneQueue,
    append: [LaneQueue; APPEND_LANES as usize],
    link: Mutex<Link>,
    pub(crate) counters: PeerCounters,
    /// Interrupts the backoff between connection attempts.
    wake: Notify,
    /// The peer's addresses, in order of preference.
    addresses: watch::Sender<Vec<Address>>,
    stop: watch::Sender<bool>,
}

#[derive(Debug)]
struct Link {
    up: Option<(Connection, PeerHello)>,
    epochs: Vec<u32>,
    last_error: Option<PeerFailure>,
}

impl Peer {
    pub(crate) fn new(node: NodeId, addresses: Vec<Address>, limits: &TransportOptions) -> Self {
        Self {
            node,
            control: LaneQueue::control(limits.control_queue_bytes),
            append: std::array::from_fn(|_| LaneQueue::append(limits.append_queue_bytes)),
            link: Mutex::new(Link {
                up: None,
                epochs: Vec::new(),
                last_error: None,
            }),
            counters: PeerCounters::default(),
            wake: Notify::new(),
            addresses: watch::Sender::new(addresses),
            stop: watch::Sender::new(false),
        }
    }

    pub(crate) fn push(&self, lane: Lane, envelopes: Vec<Envelope>) -> Result<(), Dropped> {
        let pushed = self.queue(lane).push(envelopes);
        if let Err(dropped) = &pushed {
            self.counters.dropped(lane, dropped.count);
        }
        pushed
    }

    pub(crate) fn queue(&self, lane: Lane) -> &LaneQueue {
        match lane {
            Lane::Control => &self.control,
            Lane::Append(lane) => &self.append[usize::from(lane % APPEND_LANES)],
        }
    }

    /// Returns the addresses to dial for an additional connection.
    pub(crate) fn dial_addresses(&self) -> Vec<Address> {
        match self.connection() {
            Some(up) => vec![up.remote_address().into()],
            None => self.addresses.borrow().clone(),
        }
    }

    /// Returns the outgoing connection, if it is established.
    pub(crate) fn connection(&self) -> Option<Connection> {
        self.link().up.as_ref().map(|(up, _)| up.clone())
    }

    pub(crate) fn state(&self) -> PeerState {
        let known = self.dial_addresses().iter().find_map(Address::socket);
        let link = self.link();
        PeerState {
            addr: known.unwrap_or((Ipv4Addr::UNSPECIFIED, 0).into()),
            connected: link.up.is_some(),
            version: link.up.as_ref().map(|(_, peer)| peer.version),
            epochs: link.epochs.clone(),
            introduction: (link.up.as_ref()).and_then(|(_, peer)| peer.hello.introduction.clone()),
            last_error: link.last_error.clone(),
        }
    }

    pub(crate) fn set_addresses(&self, addresses: Vec<Address>) {
        self.addresses.send_if_modified(|known| {
            let differs = *known != addresses;
            *known = addresses;
            differs
        });
    }

    /// Waits until `address` is removed from the peer's addresses.
    async fn wait_for_address_removal(&self, address: &Address) {
        let mut addresses = self.addresses.subscribe();
        // This cannot fail, because the channel's sender lives as long as `self`.
        let _ = addresses.wait_for(|all| !all.contains(address)).await;
    }

    /// Handles an incoming connection from the peer. Closes the outgoing connection if the peer has restarted, and
    /// redials immediately if needed.
    pub(crate) fn on_incoming_connection(&self, peer: &PeerHello) {
        let mut link = self.link();
        link.epochs.clone_from(&peer.hello.epochs);
        match &link.up {
            Some((_, known)) if known.hello.incarnation == peer.hello.incarnation => return,
            Some((up, _)) => quic::close_connection(up, close::STALE, "peer was restarted"),
            None => {}
        }
        drop(link);
        self.wake.notify_one();
    }

    /// Ends the task and the connection, without flushing.
    pub(crate) fn abort_connection(&self, refusal: Refusal) {
        if let Some(up) = self.connection() {
            quic::reject_connection(&up, self.node, refusal);
        }
        self.stop();
    }

    /// Ends the task, after what is queued has been flushed.
    pub(crate) fn stop(&self) {
        self.stop.send_replace(true);
    }

    fn set_up(&self, connection: &Connection, peer: PeerHello) {
        let mut link = self.link();
        link.epochs.clone_from(&peer.hello.epochs);
        link.up = Some((connection.clone(), peer));
        drop(link);
        for lane in lanes() {
            self.queue(lane).connected();
        }
    }

    fn set_down(&self, why: PeerFailure) {
        let mut link = self.link();
        link.up = None;
        if link.last_error.as_ref() != Some(&why) {
            let addr = self.addresses.borrow().first().map(Address::to_string);
            tracing::warn!(peer = %self.node, addr = %addr.unwrap_or_default(), "not connected: {why}");
            link.last_error = Some(why);
        }
    }

    fn link(&self) -> MutexGuard<'_, Link> {
        self.link.lock().expect("the mutex is not poisoned")
    }
}

/// All lanes to a peer.
pub(crate) fn lanes() -> impl Iterator<Item = Lane> {
    std::iter::once(Lane::Control).chain((0..APPEND_LANES).map(Lane::Append))
}

/// Keeps the peer connected until it is stopped.
pub(crate) async fn run(shared: Arc<Shared>, peer: Arc<Peer>) {
    let mut stop = peer.stop.subscribe();
    let mut backoff = MIN_BACKOFF;
    let mut connected_before = false;
    let mut addresses = peer.addresses.subscribe();
    while !*stop.borrow() {
        let known = addresses.borrow_and_update().clone();
        let attempt = tokio::select! {
            attempt = dial(&shared, peer.node, known, ALPN_RAFT) => attempt,
            _ = addresses.changed() => continue,
            _ = stop.wait_for(|stop| *stop) => break,
        };
        match attempt {
            Ok(dialled) => {
                shared.counters.connections_made.increment();
                peer.counters.connections_made.increment();
                if std::mem::replace(&mut connected_before, true) {
                    shared.counters.reconnects.increment();
                    peer.counters.reconnects.increment();
                }
                let began = Instant::now();
                serve(&shared, &peer, dialled, &mut stop).await;
                if began.elapsed() > shared.limits.max_backoff {
                    backoff = MIN_BACKOFF;
                }
            }
            Err(failure) => {
                peer.counters.handshake_failed(&failure);
                peer.set_down(failure);
            }
        }
        tokio::select! {
            () = tokio::time::sleep(jittered(&shared, backoff)) => {}
            () = peer.wake.notified() => {}
            _ = addresses.changed() => {}
            _ = stop.wait_for(|stop| *stop) => break,
        }
        backoff = (backoff * 2).min(shared.limits.max_backoff);
    }
}

/// Runs one established connection until it closes.
async fn serve(
    shared: &Arc<Shared>,
    peer: &Arc<Peer>,
    dialled: DialedConnection,
    stop: &mut watch::Receiver<bool>,
) {
    let DialedConnection {
        connection,
        greeted,
        address,
    } = dialled;
    let connection = &connection;
    tracing::info!(peer = %peer.node, addr = %connection.remote_address(), "connected");
    let hello = greeted.hello.clone();
    peer.set_up(connection, greeted);
    let zone = hello
        .introduction
        .as_ref()
        .and_then(|introduction| introduction.zone.clone());
    shared.handler.peer_zone(peer.node, zone);
    shared.handler.peer_up(peer.node);
    let writers = writer::spawn_all(shared, peer, connection, stop);
    let why = tokio::select! {
        why = connection.closed() => why.into(),
        mismatch = shared.close_on_missing_feature(connection, &hello) => mismatch.into(),
        () = peer.wait_for_address_removal(&address) => {
            quic::close_connection(connection, close::STALE, "the peer's address changed");
            PeerFailure::network("the peer's address changed")
        }
        () = writer::flushed(writers) => {
            quic::close_connection(connection, close::SHUTDOWN, "shutting down");
            PeerFailure::network("stopped")
        }
    };
    peer.counters.lost(&why);
    peer.counters.ended(connection);
    // Mark the peer as down first, so that nothing is queued for the closed connection.
    peer.set_down(why);
    for lane in lanes() {
        peer.queue(lane).disconnected();
    }
    shared.handler.peer_down(peer.node);
}

/// Returns a random 50% to 100% of `backoff`, so that nodes do not reconnect in lockstep.
fn jittered(shared: &Shared, backoff: Duration) -> Duration {
    // If no randomness is available, omit the jitter.
    let random = shared.tls().random().unwrap_or(u64::MAX) as u32;
    backoff / 2 + (backoff / 2).mul_f64(f64::from(random) / f64::from(u32::MAX))
}
