//! Tracks open connections and their buffered bytes, and evicts slow clients.
//!
//! At the connection limit, the longest-idle connection is closed, preferring those without a request, so that idle
//! connections cannot lock other clients out. At the buffer limit, the connection with the largest product of bytes and
//! time is closed, even if its client still trickles data.
//!
//! Each HTTP/2 request is tracked separately, and evicting one closes its connection.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use tokio::sync::{Notify, Semaphore, SetOnce, watch};
use tokio::time::{Instant, sleep, sleep_until};

use super::lasting::Lasting;
use crate::api::{ApiError, Connected, Service};

/// The maximum bytes of incomplete requests and unread responses across all connections.
const HELD_BYTES: usize = 256 << 20;

/// How long a client may take to send the head of a request, and to begin the next one.
pub(crate) const HEAD_TIMEOUT: Duration = Duration::from_secs(30);

/// The idle timeout in the middle of a request or response. A response may pin a deleted file on disk.
const GONE: Duration = Duration::from_secs(120);

/// The interval between eviction attempts while a new connection waits.
const LOOK_AGAIN: Duration = Duration::from_millis(10);

/// The minimum idle time before eviction. A newer connection's request may simply not have been read yet.
const SILENCE_GRACE: Duration = Duration::from_millis(250);

/// The number of idle connections at which the grace period is dropped, so that a flood cannot delay other clients.
const FEW_SILENT: usize = 32;

/// The registry of open connections and multiplexed requests.
#[derive(Debug, Default)]
pub(crate) struct Clients {
    open: Mutex<(u64, BTreeMap<Key, Arc<State>>)>,
    held: AtomicUsize,
}

/// A connection id and a request id. Request id 0 denotes the connection itself.
type Key = (u64, u64);

/// A registered connection or multiplexed request. Dropping it removes the registration.
pub(crate) struct Client {
    clients: Arc<Clients>,
    key: Key,
    state: Arc<State>,
    /// The parent connection of a request, or `None` for a connection.
    connection: Option<Arc<Self>>,
    /// The tenant charged for the connection, taken from the most recent token.
    tenant: Mutex<Option<(String, Connected)>>,
    /// The connection's long-lived slot, while any request holds it.
    lasting: Mutex<Weak<Lasting>>,
    /// Whether its client has closed its side of the connection.
    hung_up: SetOnce<()>,
}

#[derive(Debug)]
struct State {
    now: Mutex<Now>,
    /// Notified to close the connection.
    leave: Arc<Notify>,
}

#[derive(Debug, Clone, Copy)]
struct Now {
    /// When the node began waiting for the client to send or read. `None` while the client waits for the node.
    silent: Option<Instant>,
    /// Whether a request is in progress.
    asked: bool,
    /// The number of multiplexed requests on the connection.
    requests: usize,
    /// Whether writes to the connection are blocked.
    stuck: bool,
    /// The bytes buffered for this client.
    held: usize,
    /// When `held` last became non-zero.
    since: Instant,
}

impl Now {
    /// Returns the buffered bytes multiplied by their age. Use the same `at` for all compared clients.
    fn weight(&self, at: Instant) -> u128 {
        self.held as u128 * at.duration_since(self.since).as_micros()
    }

    /// Returns when the idle timeout expires, if the client is idle.
    fn deadline(&self) -> Option<Instant> {
        let most = if self.asked { GONE } else { HEAD_TIMEOUT };
        Some(self.silent? + most)
    }
}

impl Clients {
    /// Registers a new connection.
    pub(crate) fn add(self: &Arc<Self>) -> Client {
        self.enter(None)
    }

    fn enter(self: &Arc<Self>, connection: Option<Arc<Client>>) -> Client {
        let since = Instant::now();
        let now = Now {
            silent: Some(since),
            asked: false,
            requests: 0,
            stuck: false,
            held: 0,
            since,
        };
        let leave = connection.as_ref().map(|it| Arc::clone(&it.state.leave));
        let state = Arc::new(State {
            now: Mutex::new(now),
            leave: leave.unwrap_or_default(),
        });
        let mut open = self.open();
        open.0 += 1;
        let key = match &connection {
            None => (open.0, 0),
            Some(connection) => (connection.key.0, open.0),
        };
        open.1.insert(key, Arc::clone(&state));
        Client {
            clients: Arc::clone(self),
            key,
            state,
            connection,
            tenant: Mutex::default(),
            lasting: Mutex::default(),
            hung_up: SetOnce::new(),
        }
    }

    /// Waits until a permit is free or a connection has been evicted. Polls, because a busy client can become idle at
    /// any time.
    pub(crate) async fn free_one_of(&self, places: &Semaphore) {
        while places.available_permits() == 0 && !self.end_most_silent(SILENCE_GRACE) {
            sleep(LOOK_AGAIN).await;
        }
    }

    /// Evicts the longest-idle connection. Returns false if there is no candidate.
    fn end_most_silent(&self, grace: Duration) -> bool {
        let silent = self
            .open()
            .1
            .values()
            .filter(|it| it.now().silent.is_some())
            .take(FEW_SILENT)
            .count();
        let is_spared = |since: &Instant| silent < FEW_SILENT && since.elapsed() < grace;
        self.end(|now| Some((!now.asked, Reverse(now.silent.filter(|it| !is_spared(it))?))))
    }

    /// Evicts the connection with the highest `blame`. Returns false if there is no candidate.
    fn end<T: Ord>(&self, blame: impl Fn(&Now) -> Option<T>) -> bool {
        let mut open = self.open();
        let blamed = open
            .1
            .iter()
            .filter_map(|(key, state)| Some((blame(&state.now())?, Reverse(*key))));
        let Some(state) = blamed.max().and_then(|(_, key)| open.1.remove(&key.0)) else {
            return false;
        };
        let held = std::mem::take(&mut state.now().held);
        self.held.fetch_sub(held, Ordering::Relaxed);
        state.leave.notify_one();
        true
    }

    fn make_room(&self) {
        let at = Instant::now();
        let blame = |now: &Now| (now.silent.is_some() && now.held > 0).then(|| now.weight(at));
        while self.held.load(Ordering::Relaxed) > HELD_BYTES && self.end(blame) {}
    }

    /// Returns the earliest idle deadline of a connection and its requests.
    fn deadline(&self, connection: u64) -> Option<Instant> {
        let open = self.open();
        let its = open.1.range((connection, 0)..=(connection, u64::MAX));
        its.filter_map(|(_, state)| state.now().deadline()).min()
    }

    fn open(&self) -> MutexGuard<'_, (u64, BTreeMap<Key, Arc<State>>)> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Client {
    /// Registers a multiplexed request. While requests exist, they track idleness instead of the connection.
    pub(crate) fn request(self: &Arc<Self>) -> Self {
        self.state.change(|now| now.requests += 1);
        self.clients.enter(Some(Arc::clone(self)))
    }

    /// Whether this is a request on a multiplexed connection.
    pub(crate) fn has_company(&self) -> bool {
        self.connection.is_some()
    }

    /// Charges the connection to `tenant`.
    ///
    /// # Errors
    /// Fails if the tenant has reached its connection quota.
    pub(crate) fn belongs_to(&self, tenant: &str, api: &dyn Service) -> Result<(), ApiError> {
        let connection = self.connection.as_deref().unwrap_or(self);
        let of = connection.tenant.lock();
        let mut of = of.unwrap_or_else(PoisonError::into_inner);
        if of.as_ref().is_none_or(|(known, _)| known != tenant) {
            *of = Some((tenant.to_owned(), api.connect(tenant)?));
        }
        Ok(())
    }

    /// Marks the connection as long-lived. Calls `add` only if no other request has already done so.
    pub(super) fn lasting(&self, add: impl FnOnce() -> Option<Lasting>) -> Option<Arc<Lasting>> {
        let connection = self.connection.as_deref().unwrap_or(self);
        let mut known = connection
            .lasting
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let lasting = known.upgrade().or_else(|| add().map(Arc::new))?;
        *known = Arc::downgrade(&lasting);
        Some(lasting)
    }

    /// Notes that the client has closed its side of the connection, and may be gone.
    pub(crate) fn hangs_up(&self) {
        let _again = self.hung_up.set(());
    }

    /// Waits until the client has closed its side of the connection.
    pub(crate) async fn hung_up(&self) {
        self.hung_up.wait().await;
    }

    /// Records the start of a request.
    pub(crate) fn asks(&self) {
        self.state.now().asked = true;
        self.waits();
    }

    /// Whether a request is in progress.
    pub(crate) fn has_asked(&self) -> bool {
        self.state.now().asked
    }

    /// Records the end of the response.
    pub(crate) fn is_answered(&self) {
        self.state.now().asked = false;
        self.is_waited_for();
    }

    /// Stops the idle timer, because the client is waiting for the node.
    pub(crate) fn waits(&self) {
        self.state.now().silent = None;
    }

    /// Starts the idle timer, unless it is already running.
    pub(crate) fn is_waited_for(&self) {
        self.state.now().silent.get_or_insert_with(Instant::now);
    }

    /// Records whether writes to the connection are blocked.
    pub(crate) fn is_stuck(&self, stuck: bool) {
        self.state.change(|now| now.stuck = stuck);
    }

    /// Charges buffered bytes to the client. This may evict connections.
    pub(crate) fn hold(&self, bytes: usize) {
        let mut now = self.state.now();
        if now.held == 0 {
            now.since = Instant::now();
        }
        now.held += bytes;
        drop(now);
        let before = self.clients.held.fetch_add(bytes, Ordering::Relaxed);
        if before + bytes > HELD_BYTES {
            self.clients.make_room();
        }
    }

    /// Releases bytes that were charged to the client.
    pub(crate) fn release(&self, bytes: usize) {
        let mut now = self.state.now();
        // An eviction has already released the connection's bytes.
        let bytes = bytes.min(now.held);
        now.held -= bytes;
        self.clients.held.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Completes when the connection is evicted or times out.
    pub(crate) async fn must_leave(&self) {
        tokio::select! {
            () = self.state.leave.notified() => {}
            () = self.is_gone() => {}
        }
    }

    async fn is_gone(&self) {
        loop {
            match self.clients.deadline(self.key.0) {
                None => sleep(HEAD_TIMEOUT).await,
                // The deadline moves earlier if the response completes in the meantime.
                Some(until) if until > Instant::now() => {
                    sleep_until(until.min(Instant::now() + HEAD_TIMEOUT)).await
                }
                Some(_) => return,
            }
        }
    }
}

impl State {
    /// Applies `change` and updates the idle timer. A connection is idle if it has no requests or is not reading.
    fn change(&self, change: impl FnOnce(&mut Now)) {
        let mut now = self.now();
        change(&mut now);
        match now.stuck || now.requests == 0 {
            true => now.silent = now.silent.or_else(|| Some(Instant::now())),
            false => now.silent = None,
        }
    }

    fn now(&self) -> MutexGuard<'_, Now> {
        self.now.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.clients.open().1.remove(&self.key);
        if let Some(connection) = &self.connection {
            connection.state.change(|now| now.requests -= 1);
        }
    }
}

/// The chunk size of responses. A chunk is handed over only after the previous one was consumed.
pub(crate) const PIECE_BYTES: usize = 64 << 10;

/// A guard for body bytes that are charged to a client.
pub(crate) struct Held {
    client: Arc<Client>,
    bytes: usize,
}

impl Held {
    pub(crate) fn new(client: &Arc<Client>, bytes: usize) -> Self {
        client.hold(bytes);
        Self {
            client: Arc::clone(client),
            bytes,
        }
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    pub(crate) fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.client.hold(bytes);
    }

    /// Splits off a guard for `bytes`, which can be released separately.
    pub(crate) fn split(&mut self, bytes: usize) -> Self {
        let own = bytes.min(self.bytes);
        self.bytes -= own;
        self.client.hold(bytes - own);
        let client = Arc::clone(&self.client);
        Self { client, bytes }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.client.release(self.bytes);
    }
}

/// Completes when the node begins to close its connections.
pub(crate) async fn closed(closing: &mut watch::Receiver<bool>) {
    while !*closing.borrow() && closing.changed().await.is_ok() {}
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_open(client: &Client) -> bool {
        client.clients.open().1.contains_key(&client.key)
    }

    #[test]
    fn the_client_that_has_been_silent_for_longest_makes_room() {
        let clients = Arc::new(Clients::default());
        let [first, second, third] = [(); 3].map(|()| clients.add());
        first.waits();
        clients.end_most_silent(Duration::ZERO);
        assert_eq!([&first, &second, &third].map(is_open), [true, false, true]);
        drop(third);
        clients.end_most_silent(Duration::ZERO);
        assert!(is_open(&first), "it waits for the node");
        first.is_waited_for();
        clients.end_most_silent(Duration::ZERO);
        assert!(!is_open(&first));
    }

    #[tokio::test]
    async fn a_client_that_falls_silent_makes_room_for_one_that_waits_already() {
        let (clients, places) = (Arc::new(Clients::default()), Semaphore::new(0));
        let client = clients.add();
        client.asks();
        let falls_silent = async { client.is_waited_for() };
        tokio::join!(biased; clients.free_one_of(&places), falls_silent);
        assert!(!is_open(&client));
    }

    #[test]
    fn the_time_that_it_takes_to_look_through_them_makes_nobody_more_silent() {
        let clients = Arc::new(Clients::default());
        let all: Vec<_> = (0..100).map(|_| clients.add()).collect();
        let since = Some(Instant::now());
        all.iter().for_each(|it| it.state.now().silent = since);
        clients.end_most_silent(Duration::ZERO);
        assert!(!is_open(&all[0]));
    }

    #[test]
    fn one_of_few_silent_clients_has_time_for_its_request_to_be_read() {
        let clients = Arc::new(Clients::default());
        let first = clients.add();
        assert!(!clients.end_most_silent(Duration::MAX));
        let _others = Vec::from_iter((1..FEW_SILENT).map(|_| clients.add()));
        assert!(clients.end_most_silent(Duration::MAX) && !is_open(&first));
    }

    #[test]
    fn who_takes_what_it_is_sent_is_not_silent() {
        let clients = Arc::new(Clients::default());
        let [takes, silent] = [(); 2].map(|()| clients.add());
        takes.waits();
        takes.is_waited_for();
        clients.end_most_silent(Duration::ZERO);
        assert_eq!([&takes, &silent].map(is_open), [true, false]);
    }

    #[test]
    fn what_is_held_beyond_the_limit_costs_the_silent_ones_that_hold_something() {
        let clients = Arc::new(Clients::default());
        let [idle, first, second, third] = [(); 4].map(|()| clients.add());
        for client in [&first, &second] {
            client.hold(HELD_BYTES / 2);
        }
        third.waits();
        third.hold(HELD_BYTES / 2 + 1);
        let all = [&idle, &first, &second, &third];
        assert_eq!(all.map(is_open), [true, false, false, true]);
        first.release(HELD_BYTES / 2);
        third.release(HELD_BYTES / 2 + 1);
        assert_eq!(clients.held.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn a_request_that_is_not_taken_ends_its_connection_however_busy_that_is() {
        let clients = Arc::new(Clients::default());
        let connection = Arc::new(clients.add());
        let deadline = || clients.deadline(connection.key.0);
        let (stalled, busy) = (connection.request(), connection.request());
        for request in [&stalled, &busy] {
            request.asks();
        }
        assert_eq!(deadline(), None, "the node has to answer");
        stalled.is_waited_for();
        let silent = stalled.state.now().silent;
        assert_eq!(deadline(), silent.map(|since| since + GONE));
        busy.waits();
        stalled.waits();
        assert_eq!(deadline(), None);
        connection.is_stuck(true);
        drop(connection.request());
        let silent = connection.state.now().silent;
        assert!(silent.is_some(), "further requests do not hide it");
        assert_eq!(deadline(), silent.map(|since| since + HEAD_TIMEOUT));
        connection.is_stuck(false);
        assert_eq!(deadline(), None);
        drop((stalled, busy));
        let silent = connection.state.now().silent;
        assert_eq!(deadline(), silent.map(|since| since + HEAD_TIMEOUT));
    }
}
