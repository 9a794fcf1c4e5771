//! A UDP relay that injects packet faults between nodes. It has one address per ordered pair of connecting and
//! accepting node. nftables redirects packets to the relay, transparently to the nodes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::net::UdpSocket;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::cluster::{QUIC_PORT, address};
use crate::failure::Failure;
use crate::network::{Network, relayed};
use crate::rng::Rng;
use crate::weather::Weather;

/// The counter name for relayed packets.
pub const CARRIED: &str = "packets carried";
/// The counter name for dropped packets.
pub const LOST: &str = "packets lost";
/// The counter name for delayed packets.
pub const LATE: &str = "packets late";
/// The counter name for reordered packets.
pub const OVERTAKEN: &str = "packets overtaken";
/// The counter name for duplicated packets.
pub const DOUBLED: &str = "packets doubled";
/// The counter name for packets with a flipped bit.
pub const DAMAGED: &str = "packets damaged";

/// Largest datagram that UDP has.
const DATAGRAM: usize = 65_536;

/// The maximum number of packets queued between two nodes. Further packets are dropped.
const MAX_WAITING: usize = 8_192;

/// The first random stream number reserved for node pairs.
const STREAM: u64 = 10_000;

/// The multiplier that combines two node ids into a stream number.
const NODES: u64 = 100;

/// A running relay, which stops when dropped.
#[derive(Debug)]
pub struct Relay {
    shared: Arc<Shared>,
    pairs: Vec<(u64, u64)>,
    tasks: Vec<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Shared {
    /// The network conditions by sender and receiver.
    weather: Mutex<BTreeMap<(u64, u64), Weather>>,
    counts: Counts,
}

/// Packet counters.
#[derive(Debug, Default)]
struct Counts {
    carried: AtomicU64,
    lost: AtomicU64,
    late: AtomicU64,
    overtaken: AtomicU64,
    doubled: AtomicU64,
    damaged: AtomicU64,
}

fn count(counter: &AtomicU64, yes: bool) {
    counter.fetch_add(u64::from(yes), Ordering::Relaxed);
}

impl Relay {
    /// Starts relaying between nodes 1 to `last`.
    ///
    /// # Errors
    /// If an address is taken or there is no `nft`.
    pub fn start(
        runtime: &Handle,
        network: &Network,
        seed: u64,
        last: u64,
    ) -> Result<Self, Failure> {
        let shared = Arc::new(Shared::default());
        let ids = 1..=last;
        let pairs: Vec<(u64, u64)> = ids
            .clone()
            .flat_map(|from| ids.clone().map(move |to| (from, to)))
            .filter(|(from, to)| from != to)
            .collect();
        let mut tasks = Vec::new();
        for (from, to) in &pairs {
            let line = Line {
                dialer: *from,
                dialed: *to,
                dialer_at: at(&address(*from))?,
                dialed_at: at(&address(*to))?,
                rng: Rng::new(seed, STREAM + from * NODES + to),
                shared: Arc::clone(&shared),
                waiting: BinaryHeap::new(),
                sequence: 0,
                newest: [0; 2],
                free: [Instant::now(); 2],
            };
            let own = at(&relayed(*from, *to))?;
            let socket = runtime.block_on(UdpSocket::bind(own));
            let socket = socket.map_err(|error| Failure::harness(format!("bind {own}"), error))?;
            tasks.push(runtime.spawn(line.carry(socket)));
        }
        network.redirect(&pairs, QUIC_PORT)?;
        Ok(Self {
            shared,
            pairs,
            tasks,
        })
    }

    /// The directed pairs of nodes.
    pub fn pairs(&self) -> &[(u64, u64)] {
        &self.pairs
    }

    /// Sets the network conditions for packets from `from` to `to`.
    pub fn set(&self, from: u64, to: u64, weather: Weather) {
        if let Ok(mut all) = self.shared.weather.lock() {
            all.insert((from, to), weather);
        }
    }

    /// Ends all packet faults.
    pub fn clear(&self) {
        if let Ok(mut all) = self.shared.weather.lock() {
            all.clear();
        }
    }

    /// Checks that traffic passes through the relay.
    ///
    /// # Errors
    /// If no packet was relayed.
    pub fn used(&self) -> Result<(), Failure> {
        match self.shared.counts.carried.load(Ordering::Relaxed) {
            0 => Err(Failure::harness("relay packets", "none has come this way")),
            _ => Ok(()),
        }
    }

    /// Returns the packet counters with their names.
    pub fn counts(&self) -> [(&'static str, u64); 6] {
        let counts = &self.shared.counts;
        [
            (CARRIED, &counts.carried),
            (LOST, &counts.lost),
            (LATE, &counts.late),
            (OVERTAKEN, &counts.overtaken),
            (DOUBLED, &counts.doubled),
            (DAMAGED, &counts.damaged),
        ]
        .map(|(name, counter)| (name, counter.load(Ordering::Relaxed)))
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
    }
}

fn at(address: &str) -> Result<SocketAddr, Failure> {
    let text = format!("{address}:{QUIC_PORT}");
    text.parse()
        .map_err(|error| Failure::harness(format!("read {text}"), error))
}

/// Both directions of the connections that one node dials to another.
struct Line {
    dialer: u64,
    dialed: u64,
    dialer_at: SocketAddr,
    dialed_at: SocketAddr,
    rng: Rng,
    shared: Arc<Shared>,
    /// Queued packets, earliest delivery first.
    waiting: BinaryHeap<Reverse<Packet>>,
    sequence: u64,
    /// The newest packet that each direction has delivered.
    newest: [u64; 2],
    /// The time at which each direction finishes transmitting its queued packets.
    free: [Instant; 2],
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Packet {
    due: Instant,
    /// Packets due at the same time keep their order.
    sequence: u64,
    out: bool,
    to: SocketAddr,
    bytes: Vec<u8>,
}

impl Line {
    async fn carry(mut self, socket: UdpSocket) {
        let mut buffer = vec![0; DATAGRAM];
        loop {
            let next = self.waiting.peek().map(|Reverse(packet)| packet.due);
            // The fallback is arbitrary, because the branch is disabled when no packet is queued.
            let due = next.unwrap_or_else(|| Instant::now() + Duration::from_secs(3600));
            tokio::select! {
                received = socket.recv_from(&mut buffer) => {
                    // Ignore errors caused by the closed socket of a dead node.
                    if let Ok((bytes, from)) = received {
                        self.take(from, buffer.get(..bytes).unwrap_or_default());
                    }
                }
                () = tokio::time::sleep_until(due), if next.is_some() => self.deliver(&socket).await,
            }
        }
    }

    fn take(&mut self, from: SocketAddr, bytes: &[u8]) {
        let out = from == self.dialer_at;
        if !out && from != self.dialed_at {
            return;
        }
        let (sender, meant, to) = if out {
            (self.dialer, self.dialed, self.dialed_at)
        } else {
            (self.dialed, self.dialer, self.dialer_at)
        };
        let weather = self.shared.weather.lock();
        let weather = weather.map_or_else(
            |_| Weather::default(),
            |all| all.get(&(sender, meant)).copied().unwrap_or_default(),
        );
        let now = Instant::now();
        let free = &mut self.free[usize::from(out)];
        let mut busy = free.saturating_duration_since(now);
        let arrivals = weather.arrivals(&mut self.rng, bytes.len(), &mut busy);
        *free = now + busy;
        if arrivals.is_empty() || self.waiting.len() >= MAX_WAITING {
            count(&self.shared.counts.lost, true);
            return;
        }
        let counts = &self.shared.counts;
        count(&counts.doubled, arrivals.len() > 1);
        for after in arrivals {
            self.sequence += 1;
            let mut bytes = bytes.to_vec();
            count(&counts.damaged, weather.damage(&mut self.rng, &mut bytes));
            count(&counts.late, !after.is_zero());
            self.waiting.push(Reverse(Packet {
                due: now + after,
                sequence: self.sequence,
                out,
                to,
                bytes,
            }));
        }
    }

    async fn deliver(&mut self, socket: &UdpSocket) {
        let now = Instant::now();
        while let Some(Reverse(packet)) = self.waiting.peek() {
            if packet.due > now {
                return;
            }
            let Some(Reverse(packet)) = self.waiting.pop() else {
                return;
            };
            // Sending is expected to fail while the node is down.
            let _sent = socket.send_to(&packet.bytes, packet.to).await;
            let newest = &mut self.newest[usize::from(packet.out)];
            count(&self.shared.counts.overtaken, packet.sequence < *newest);
            *newest = packet.sequence.max(*newest);
            count(&self.shared.counts.carried, true);
        }
    }
}
